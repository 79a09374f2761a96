// watch FILE: prints the setting `value` after each reload.

using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Primitives;

IConfigurationRoot settings = new ConfigurationBuilder().AddJsonFile(args[0], optional: false, reloadOnChange: true).Build();
ChangeToken.OnChange(settings.GetReloadToken, () => Console.WriteLine(settings["value"]));
Console.WriteLine("watching");
Thread.Sleep(Timeout.Infinite);
