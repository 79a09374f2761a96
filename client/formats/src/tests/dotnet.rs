//! `web.config` and `app.config`.

use holdfast_proto::Value;

use super::{assert_parameters, parameters, text, warned};
use crate::{FileFormat, SettingsFile, WarningReason};

const WEB_CONFIG: &str = r#"<?xml version="1.0" encoding="utf-8"?>
<configuration>
  <appSettings file="local.config">
    <add key="old" value="1" />
    <clear />
    <add key="webpages:Enabled" value="false" />
    <add key="Title" value="first" />
    <add key="title" value="A &amp; B&#10;" />
  </appSettings>
  <location path="." inheritInChildApplications="false">
    <connectionStrings>
      <add name="Shop" connectionString="Server=db" providerName="Npgsql" />
    </connectionStrings>
  </location>
  <location path="admin"><appSettings><add key="other" value="1" /></appSettings></location>
  <system.web><compilation debug="true" /></system.web>
</configuration>"#;

fn file(prefix: &str) -> SettingsFile {
    let mut file = SettingsFile::new(FileFormat::Dotnet);
    file.prefix = prefix.to_owned();
    file
}

#[test]
fn both_sections_are_imported_and_the_rest_is_named() {
    let content = file("shop/").read(WEB_CONFIG.as_bytes()).unwrap();
    let file = "the file of <appSettings>, which needs an import of its own";
    let left_out = [file, "<clear>", "<location>", "<system.web>"];
    assert_eq!(warned(&content.warnings, WarningReason::LeftOut), left_out);
    assert_eq!(
        warned(&content.warnings, WarningReason::Ignored),
        ["appSettings/Title"]
    );
    assert_parameters(
        parameters(content.document),
        [
            ("appSettings/webpages/Enabled", Value::Boolean(false)),
            ("appSettings/title", text("A & B\n")),
            ("connectionStrings/Shop/connectionString", text("Server=db")),
            ("connectionStrings/Shop/providerName", text("Npgsql")),
        ],
    );
}

#[test]
fn a_prefix_that_ends_with_a_section_stands_for_a_config_source() {
    let file = file("shop/appSettings/");
    let entries = parameters(file.read(WEB_CONFIG.as_bytes()).unwrap().document);
    let written = file.write(&Vec::from_iter(entries)).unwrap();
    assert_eq!(
        String::from_utf8(written.bytes).unwrap(),
        "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<appSettings>\n  <add key=\"title\" value=\"A &amp; B&#10;\" />\n  \
         <add key=\"webpages:Enabled\" value=\"false\" />\n</appSettings>\n"
    );
}

#[test]
fn the_declared_code_page_applies() {
    let bytes = b"<?xml version='1.0' encoding='Windows-1252'?><appSettings><add key='a' value='\xfc'/></appSettings>";
    let content = file("").read(bytes).unwrap();
    assert_parameters(parameters(content.document), [("appSettings/a", text("ü"))]);
}

#[test]
fn entities_and_invalid_xml_are_refused_without_their_values() {
    let entity = "<!DOCTYPE a [<!ENTITY e SYSTEM \"hunter2.txt\">]>\n<appSettings><add key='a' value='&e;'/></appSettings>";
    for (text, expected) in [
        (
            entity,
            "line 1: cannot be read as dotnet: XML with <!DOCTYPE>",
        ),
        (
            "<appSettings>\n<add key='a' value='&hunter2;'/></appSettings>",
            "line 2",
        ),
        (
            "<appSettings>\n<add key='a' value='x'hunter2'/></appSettings>",
            "line 2",
        ),
        (
            "<configuration>\n<appSettings>",
            "before its elements are closed",
        ),
        ("<packages />", "only <configuration>"),
        ("hunter2 = 1", "not XML"),
    ] {
        let refused = file("").read(text.as_bytes()).unwrap_err().to_string();
        assert!(
            refused.contains(expected) && !refused.contains("hunter2"),
            "{refused}"
        );
    }
}

#[test]
fn what_dotnet_cannot_read_is_not_written() {
    for (key, value, expected) in [
        ("db/host", "h", "only the keys"),
        (
            "connectionStrings/a/providerName",
            "p",
            "no connectionString",
        ),
        ("appSettings/a", "\u{1}", "control characters"),
    ] {
        let refused = file("")
            .write(&[(key.to_owned(), text(value))])
            .unwrap_err()
            .to_string();
        assert!(
            refused.starts_with(key) && refused.contains(expected),
            "{refused}"
        );
    }
    let twins = ["appSettings/A", "appSettings/a"].map(|key| (key.to_owned(), text("x")));
    assert!(file("").write(&twins).is_err());
}
