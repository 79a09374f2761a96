// What a .NET service does with certificates: create FILE, encrypt CERTIFICATE FILE, decrypt PKCS12 FILE.

using System.Security.Cryptography;
using System.Security.Cryptography.Pkcs;
using System.Security.Cryptography.X509Certificates;
using System.Text;

const string Password = "hunter22";

switch (args[0])
{
    case "create":
        CertificateRequest request = new("CN=data, DC=corp, DC=example", RSA.Create(2048), HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1);
        X509Certificate2 created = request.CreateSelfSigned(DateTimeOffset.Now.AddHours(-1), DateTimeOffset.Now.AddDays(99));
        File.WriteAllBytes(args[1], created.Export(X509ContentType.Pkcs12, Password));
        break;
    case "encrypt":
        EnvelopedCms written = new(new ContentInfo(Encoding.UTF8.GetBytes("from .NET")));
        written.Encrypt(new CmsRecipient(X509CertificateLoader.LoadCertificateFromFile(args[1])));
        File.WriteAllBytes(args[2], written.Encode());
        break;
    case "decrypt":
        EnvelopedCms read = new();
        read.Decode(File.ReadAllBytes(args[2]));
        read.Decrypt(X509CertificateLoader.LoadPkcs12CollectionFromFile(args[1], Password));
        Console.Write(Encoding.UTF8.GetString(read.ContentInfo.Content));
        break;
    default:
        throw new ArgumentException($"there is no command {args[0]}");
}
