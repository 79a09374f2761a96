// protect FOLDER [CIPHERTEXT]: protects a text with the keys in FOLDER, or opens a ciphertext.

using Microsoft.AspNetCore.DataProtection;

IDataProtector protector = DataProtectionProvider
    .Create(new DirectoryInfo(args[0]), options => options.SetApplicationName("shop"))
    .CreateProtector("cookies");
Console.Write(args.Length == 1 ? protector.Protect("a session") : protector.Unprotect(args[1]));
