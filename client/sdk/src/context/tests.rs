use super::*;

fn folder_with(context: &str) -> (tempfile::TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    for name in ["ca.crt", "client.crt", "client.key"] {
        std::fs::write(folder.path().join(name), format!("PEM {name}")).unwrap();
    }
    let path = folder.path().join("context.toml");
    std::fs::write(&path, context).unwrap();
    (folder, path)
}

fn good() -> String {
    Context::file_text(
        "home",
        &["127.0.0.1:7101".to_owned()],
        "ca.crt",
        "client.crt",
        "client.key",
    )
}

#[test]
fn paths_are_relative_to_the_context_file() {
    let (_folder, path) = folder_with(&good());
    let context = Context::load(&path).unwrap();
    assert_eq!(context.cluster, "home");
    assert_eq!(context.key, b"PEM client.key");
}

#[test]
fn renewal_replaces_ca_and_certificate_and_keeps_the_key() {
    let (_folder, path) = folder_with(&good());
    Context::renew(&path, "another ca", "another cert").unwrap();
    let context = Context::load(&path).unwrap();
    assert_eq!(context.ca, b"another ca");
    assert_eq!(context.cert, b"another cert");
    assert_eq!(context.key, b"PEM client.key");
    assert_eq!(context.file, Some(path));
}

#[test]
fn renewal_keeps_the_other_certificates_of_a_bundle() {
    let ca_of = |organization: &str| {
        let mut parameters = rcgen::CertificateParams::default();
        let name = &mut parameters.distinguished_name;
        name.push(rcgen::DnType::OrganizationName, organization);
        let key = rcgen::KeyPair::generate().unwrap();
        parameters.self_signed(&key).unwrap().pem()
    };
    let (folder, path) = folder_with(&good());
    let [first, old, last, new] = ["corp", "home", "partner", "home"].map(ca_of);
    let bundle = format!("# Corp\n{first}{old}{last}");
    std::fs::write(folder.path().join("ca.crt"), bundle).unwrap();
    for _ in 0..2 {
        Context::renew(&path, &new, "another cert").unwrap();
        let ca = String::from_utf8(Context::load(&path).unwrap().ca).unwrap();
        assert_eq!(ca, format!("# Corp\n{first}{last}{new}"));
    }
}

#[test]
fn debug_output_omits_the_key() {
    let (_folder, path) = folder_with(&good());
    let shown = format!("{:?}", Context::load(&path).unwrap());
    assert!(
        !shown.contains("PEM") && !shown.contains("80, 69, 77"),
        "{shown}"
    );
}

#[test]
fn a_missing_key_file_is_named_with_its_field() {
    let (folder, path) = folder_with(&good());
    std::fs::remove_file(folder.path().join("client.key")).unwrap();
    let error = Context::load(&path).unwrap_err().to_string();
    assert!(error.contains("client.key as its key"), "{error}");
}

#[test]
fn the_error_for_a_missing_context_says_what_to_do() {
    let error = Context::load("/nowhere/context.toml").unwrap_err();
    assert!(error.to_string().contains("name another one"), "{error}");
}

#[test]
fn an_endpoint_without_a_port_is_rejected() {
    let (_folder, path) = folder_with(&good().replace("127.0.0.1:7101", "127.0.0.1"));
    let error = Context::load(&path).unwrap_err().to_string();
    assert!(error.contains("is not HOST:PORT"), "{error}");
}

#[test]
fn an_agent_context_allows_only_cluster_and_socket() {
    let (folder, path) = folder_with("cluster = \"home\"\nagent = \"agent.sock\"\n");
    let context = Context::load(&path).unwrap();
    assert_eq!(context.agent, Some(folder.path().join("agent.sock")));
    assert!(context.endpoints.is_empty() && context.key.is_empty());
    let error = Context::renew(&path, "ca", "cert").unwrap_err().to_string();
    assert!(error.contains("goes through an agent"), "{error}");

    let (_folder, path) = folder_with(&(good() + "agent = \"agent.sock\"\n"));
    let error = Context::load(&path).unwrap_err().to_string();
    assert!(error.contains("remove those, or `agent`"), "{error}");
    let (_folder, path) = folder_with("cluster = \"home\"\n");
    let error = Context::load(&path).unwrap_err().to_string();
    assert!(error.contains("`endpoints` is missing"), "{error}");
}

#[test]
fn an_unknown_field_is_rejected_by_name() {
    let (_folder, path) = folder_with(&(good() + "kay = \"x\"\n"));
    let error = Context::load(&path).unwrap_err().to_string();
    assert!(error.contains("kay"), "{error}");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "ci: needs root"]
fn a_context_that_others_can_change_cannot_name_files_of_root() {
    use std::{
        fs,
        os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink},
    };

    const USER: u32 = 65_534;
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    let set = |name: &str, owner, mode| {
        lchown(at(name), Some(owner), Some(USER)).unwrap();
        fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    let file = |name: &str, text: &str, owner, mode| {
        fs::write(at(name), text).unwrap();
        set(name, owner, mode);
        at(name)
    };
    let assert_refused = |result: Result<(), ContextError>| {
        let error = format!("{:?}", result.unwrap_err());
        assert!(error.contains("root does not"), "{error}");
    };
    for (name, owner) in [("", 0), ("root", 0), ("user", USER)] {
        fs::create_dir_all(at(name)).unwrap();
        set(name, owner, 0o755);
    }
    file("root/private", "root's", 0, 0o600);
    file("root/public", "root's", 0, 0o644);
    let (own, endpoints) = (file("user/own", "old", USER, 0o644), ["a:1".to_owned()]);
    for (name, owner, mode) in [
        ("user/context", USER, 0o644),
        ("user/context", 0, 0o644),
        ("root/context", USER, 0o644),
        ("root/context", 0, 0o664),
        ("root/context", 0, 0o666),
    ] {
        let context = |ca| {
            let text = Context::file_text("a", &endpoints, ca, &own, &own);
            file(name, &text, owner, mode)
        };
        assert_refused(Context::load(context("../root/private")).map(drop));
        let path = context("../root/public");
        Context::load(&path).unwrap();
        Context::set_endpoints(&path, &endpoints).unwrap();
        let after = path.metadata().unwrap();
        assert_eq!((after.uid(), after.mode() & 0o777), (owner, mode));
        assert_refused(Context::renew(&path, "new", "new"));
        assert_eq!(fs::read(&own).unwrap(), b"old");
    }
    set("root/context", 0, 0o644);
    let link = at("user/link");
    symlink(at("root/context"), &link).unwrap();
    assert_refused(Context::set_endpoints(link, &endpoints));
    Context::renew(at("root/context"), "new", "new").unwrap();
}
