// read FILE...: prints what ConfigurationManager reads from each file, as pairs of names and a value, or null.

using System.Configuration;
using System.Text.Json;

Console.WriteLine(JsonSerializer.Serialize(args.Select(Read)));

static List<object[]>? Read(string path)
{
    try
    {
        var map = new ExeConfigurationFileMap { ExeConfigFilename = path };
        Configuration file = ConfigurationManager.OpenMappedExeConfiguration(map, ConfigurationUserLevel.None);
        var pairs = new List<object[]>();
        foreach (KeyValueConfigurationElement setting in file.AppSettings.Settings)
        {
            pairs.Add([setting.Key.Split(':').Prepend("appSettings"), setting.Value]);
        }
        foreach (ConnectionStringSettings connection in file.ConnectionStrings.ConnectionStrings)
        {
            // Not the one that every application inherits.
            if (connection.ElementInformation.IsPresent)
            {
                string[] above = ["connectionStrings", connection.Name];
                pairs.Add([above.Append("connectionString"), connection.ConnectionString]);
                pairs.Add([above.Append("providerName"), connection.ProviderName]);
            }
        }
        return pairs;
    }
    catch (ConfigurationErrorsException)
    {
        return null;
    }
}
