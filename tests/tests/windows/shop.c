/* A service that knows nothing of Holdfast, and uses the registry, files and certificates through Windows alone.
 *
 * `shop service` runs the service. At each start it appends its value Port to C:\starts, and it fails if Port is 0.
 * If C:\saves exists, it writes that value back when it stops.
 * It obeys the file C:\order, whose arguments are separated by tabs, and writes the result to C:\answer.
 * The same orders work as arguments, for a node on which the service is stopped. */

#include <windows.h>

#include <sddl.h>
#include <stdio.h>
#include <wincrypt.h>

static FILE *out;
static BYTE data[8192];
static DWORD size;

static void need(BOOL holds, const char *what) {
    if (!holds) {
        fprintf(out, "failed: %s, error %lu\n", what, GetLastError());
        fflush(out);
        ExitProcess(1);
    }
}

static void print_text(const WCHAR *text, const char *end) {
    char bytes[2048];
    need(WideCharToMultiByte(CP_UTF8, 0, text, -1, bytes, sizeof bytes, NULL, NULL), "convert");
    fprintf(out, "%s%s", bytes, end);
}

static void print_data(void) {
    for (DWORD at = 0; at < size; at++) fprintf(out, "%02X", data[at]);
    fputs("\n", out);
}

static void print_dacl(void) {
    char *text;
    need(ConvertSecurityDescriptorToStringSecurityDescriptorA(data, 1, DACL_SECURITY_INFORMATION, &text, NULL), "DACL");
    fprintf(out, "%s\n", text);
}

static void parse_data(const WCHAR *hex) {
    /* Windows would take a NUL after a text for a part of it. */
    memset(data, 0xff, sizeof data);
    for (size = 0; hex[2 * size]; size++) {
        WCHAR digits[] = {hex[2 * size], hex[2 * size + 1], 0};
        data[size] = (BYTE)wcstoul(digits, NULL, 16);
    }
}

/* A path that begins with `32:` is in the 32-bit view. */
static HKEY open_key(const WCHAR *path, BOOL creates) {
    BOOL is_32 = !wcsncmp(path, L"32:", 3);
    REGSAM rights = KEY_ALL_ACCESS | (is_32 ? KEY_WOW64_32KEY : 0);
    HKEY key = NULL;
    path += is_32 ? 3 : 0;
    if (creates)
        need(!RegCreateKeyExW(HKEY_LOCAL_MACHINE, path, 0, NULL, 0, rights, NULL, &key, NULL), "create a key");
    else
        RegOpenKeyExW(HKEY_LOCAL_MACHINE, path, 0, rights, &key);
    return key;
}

static void dump(const WCHAR *path) {
    HKEY key = open_key(path, FALSE);
    WCHAR name[256], below[1024];
    DWORD length, type;
    if (!key) return;
    print_text(path, "\n");
    for (DWORD at = 0; length = 256, size = sizeof data, !RegEnumValueW(key, at, name, &length, NULL, &type, data, &size); at++) {
        print_text(name, "");
        fprintf(out, "=%lu:", type);
        print_data();
    }
    for (DWORD at = 0; !RegEnumKeyW(key, at, name, 256); at++) {
        wsprintfW(below, L"%s\\%s", path, name);
        dump(below);
    }
    RegCloseKey(key);
}

static HCERTSTORE open_store(const WCHAR *name) {
    return CertOpenStore(CERT_STORE_PROV_SYSTEM_W, 0, 0, CERT_SYSTEM_STORE_LOCAL_MACHINE, name);
}

static PCCERT_CONTEXT find_certificate(const WCHAR *thumbprint) {
    parse_data(thumbprint);
    CRYPT_HASH_BLOB hash = {size, data};
    PCCERT_CONTEXT found = CertFindCertificateInStore(open_store(L"My"), X509_ASN_ENCODING, 0, CERT_FIND_SHA1_HASH, &hash, NULL);
    need(found != NULL, "find the certificate");
    return found;
}

static HCRYPTPROV open_private_key(const WCHAR *thumbprint) {
    PCCERT_CONTEXT certificate = find_certificate(thumbprint);
    CRYPT_KEY_PROV_INFO *info = (CRYPT_KEY_PROV_INFO *)data;
    HCRYPTPROV provider;
    size = sizeof data;
    need(CertGetCertificateContextProperty(certificate, CERT_KEY_PROV_INFO_PROP_ID, data, &size), "find its key");
    need(info->dwFlags & CRYPT_MACHINE_KEYSET, "its key belongs to the machine");
    need(CryptAcquireContextW(&provider, info->pwszContainerName, info->pwszProvName, info->dwProvType, info->dwFlags), "open its key");
    return provider;
}

static void obey(WCHAR **word) {
    static HANDLE held;
    HCRYPTPROV provider;
    HCRYPTKEY key;
    if (!wcscmp(word[0], L"set")) { /* KEY NAME TYPE HEX */
        parse_data(word[4]);
        need(!RegSetValueExW(open_key(word[1], TRUE), word[2], 0, wcstoul(word[3], NULL, 10), data, size), "set");
    } else if (!wcscmp(word[0], L"unset")) { /* KEY NAME */
        need(!RegDeleteValueW(open_key(word[1], FALSE), word[2]), "unset");
    } else if (!wcscmp(word[0], L"remove")) { /* KEY SUBKEY */
        need(!RegDeleteTreeW(open_key(word[1], FALSE), word[2]), "remove");
    } else if (!wcscmp(word[0], L"dump")) { /* KEY */
        dump(word[1]);
    } else if (!wcscmp(word[0], L"protect")) { /* KEY SDDL */
        PSECURITY_DESCRIPTOR descriptor;
        need(ConvertStringSecurityDescriptorToSecurityDescriptorW(word[2], 1, &descriptor, NULL), "parse");
        need(!RegSetKeySecurity(open_key(word[1], TRUE), DACL_SECURITY_INFORMATION, descriptor), "protect");
    } else if (!wcscmp(word[0], L"dacl")) { /* KEY */
        size = sizeof data;
        need(!RegGetKeySecurity(open_key(word[1], FALSE), DACL_SECURITY_INFORMATION, data, &size), "dacl");
        print_dacl();
    } else if (!wcscmp(word[0], L"write")) { /* FILE TEXT */
        FILE *file = _wfopen(word[1], L"wb");
        need(file && fprintf(file, "%ls", word[2]) >= 0 && !fclose(file), "write");
    } else if (!wcscmp(word[0], L"keep")) { /* FILE: gets the standard input */
        FILE *file = _wfopen(word[1], L"wb");
        need(file && fwrite(data, 1, fread(data, 1, sizeof data, stdin), file) && !fclose(file), "keep");
    } else if (!wcscmp(word[0], L"hold")) { /* FILE */
        held = CreateFileW(word[1], GENERIC_READ, FILE_SHARE_READ, NULL, OPEN_EXISTING, 0, NULL);
        need(held != INVALID_HANDLE_VALUE, "hold");
    } else if (!wcscmp(word[0], L"release")) {
        CloseHandle(held);
    } else if (!wcscmp(word[0], L"certificates")) { /* STORE */
        HCERTSTORE store = open_store(word[1]);
        for (PCCERT_CONTEXT one = NULL; (one = CertEnumCertificatesInStore(store, one));) {
            size = sizeof data;
            need(CertGetCertificateContextProperty(one, CERT_SHA1_HASH_PROP_ID, data, &size), "thumbprint");
            print_data();
        }
    } else if (!wcscmp(word[0], L"forget")) { /* THUMBPRINT */
        PCCERT_CONTEXT certificate = find_certificate(word[1]);
        HCERTSTORE store = certificate->hCertStore;
        need(CertDeleteCertificateFromStore(certificate) && CertControlStore(store, 0, CERT_STORE_CTRL_COMMIT, NULL), "forget");
    } else if (!wcscmp(word[0], L"key-dacl")) { /* THUMBPRINT */
        provider = open_private_key(word[1]);
        size = sizeof data;
        need(CryptGetProvParam(provider, PP_KEYSET_SEC_DESCR, data, &size, DACL_SECURITY_INFORMATION), "key-dacl");
        print_dacl();
    } else if (!wcscmp(word[0], L"encrypt")) { /* THUMBPRINT HEX */
        CERT_PUBLIC_KEY_INFO *public_key = &find_certificate(word[1])->pCertInfo->SubjectPublicKeyInfo;
        need(CryptAcquireContextW(&provider, NULL, NULL, PROV_RSA_AES, CRYPT_VERIFYCONTEXT), "open a provider");
        need(CryptImportPublicKeyInfo(provider, X509_ASN_ENCODING, public_key, &key), "import");
        parse_data(word[2]);
        need(CryptEncrypt(key, 0, TRUE, 0, data, &size, sizeof data), "encrypt");
        print_data();
    } else if (!wcscmp(word[0], L"decrypt")) { /* THUMBPRINT HEX */
        provider = open_private_key(word[1]);
        need(CryptGetUserKey(provider, AT_KEYEXCHANGE, &key), "get the key");
        parse_data(word[2]);
        need(CryptDecrypt(key, 0, TRUE, 0, data, &size), "decrypt");
        print_data();
        CryptReleaseContext(provider, 0);
    } else if (!wcscmp(word[0], L"note")) { /* FILE VARIABLE [SECONDS]: appends its value, and then keeps running */
        FILE *file = _wfopen(word[1], L"ab");
        need(file && fprintf(file, "%ls\n", _wgetenv(word[2])) > 0 && !fclose(file), "note");
        Sleep(word[3] ? 1000 * wcstoul(word[3], NULL, 10) : 0);
    } else {
        need(FALSE, "know the order");
    }
}

static void obey_file(void) {
    static char bytes[8192];
    static WCHAR line[8192];
    WCHAR *word[8] = {line}, **last = word;
    FILE *order = fopen("C:\\order", "rb");
    if (!order) return;
    bytes[fread(bytes, 1, sizeof bytes - 1, order)] = 0;
    fclose(order);
    DeleteFileW(L"C:\\order");
    MultiByteToWideChar(CP_UTF8, 0, bytes, -1, line, ARRAYSIZE(line));
    for (WCHAR *tab; (tab = wcschr(*last, '\t')); *++last = tab + 1) *tab = 0;
    out = fopen("C:\\answer.new", "wb");
    obey(word);
    fclose(out);
    MoveFileW(L"C:\\answer.new", L"C:\\answer");
}

static HANDLE stop;

static void WINAPI control(DWORD code) {
    if (code == SERVICE_CONTROL_STOP) SetEvent(stop);
}

static void WINAPI serve(DWORD count, WCHAR **arguments) {
    SERVICE_STATUS status = {SERVICE_WIN32_OWN_PROCESS, SERVICE_RUNNING, SERVICE_ACCEPT_STOP, 0, 0, 0, 0};
    DWORD port = 1, length = sizeof port;
    (void)count;
    stop = CreateEventW(NULL, TRUE, FALSE, NULL);
    SERVICE_STATUS_HANDLE handle = RegisterServiceCtrlHandlerW(arguments[0], control);
    SetServiceStatus(handle, &status);
    RegGetValueW(HKEY_LOCAL_MACHINE, L"SOFTWARE\\Shop\\Parameters", L"Port", RRF_RT_REG_DWORD, NULL, &port, &length);
    FILE *starts = fopen("C:\\starts", "ab");
    fprintf(starts, "%lu\n", port);
    fclose(starts);
    while (WaitForSingleObject(stop, 20) == WAIT_TIMEOUT && port) obey_file();
    if (GetFileAttributesW(L"C:\\saves") != INVALID_FILE_ATTRIBUTES)
        RegSetKeyValueW(HKEY_LOCAL_MACHINE, L"SOFTWARE\\Shop\\Parameters", L"Port", REG_DWORD, &port, sizeof port);
    /* Real services also fail a moment after they have said that they run. */
    Sleep(port ? 0 : 500);
    status.dwCurrentState = SERVICE_STOPPED;
    status.dwWin32ExitCode = port ? 0 : ERROR_BAD_CONFIGURATION;
    SetServiceStatus(handle, &status);
}

int wmain(int count, WCHAR **arguments) {
    static WCHAR name[] = L"ShopService";
    SERVICE_TABLE_ENTRYW services[] = {{name, serve}, {NULL, NULL}};
    out = stdout;
    need(count > 1, "get an order");
    if (!wcscmp(arguments[1], L"service")) return !StartServiceCtrlDispatcherW(services);
    obey(arguments + 1);
    return 0;
}
