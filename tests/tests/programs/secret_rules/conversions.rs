//! What becomes of the plain overrides of a key when it becomes a secret.

use holdfast_client::{ConfigSchema, HistoryOptions, Key, ReadOptions, Revision, Value};
use holdfast_tests::harness::wait;
use serde_json::json;

use super::{OVERRIDE, SETTING, Site, Stored, TIMEOUT, VALUE, interfaces::SecretWrite, key};

const TABLE: [(SecretWrite, Overrides); 8] = [
    (SecretWrite::SecretPut, Overrides::Encrypted),
    (SecretWrite::Import, Overrides::Encrypted),
    (SecretWrite::Console, Overrides::Encrypted),
    (SecretWrite::Txn, Overrides::Reported),
    (SecretWrite::Sdk, Overrides::Reported),
    (SecretWrite::Form, Overrides::Reported),
    (SecretWrite::Proposal, Overrides::Reported),
    (SecretWrite::Socket, Overrides::Reported),
];

#[derive(Clone, Copy, PartialEq)]
enum Overrides {
    /// In the same revision.
    Encrypted,
    /// They stay plain, and a finding names them.
    Reported,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_overrides_are_encrypted_with_their_key_or_reported() {
    let site = Site::start().await;
    for (write, overrides) in TABLE {
        let cell = Cell::plain(&site, &format!("{write:?}")).await;
        let written = write.run(&site, &site.admin, &cell.prefix).await;
        written.unwrap_or_else(|error| panic!("{write:?}: {error}"));
        let setting = cell.key(SETTING);
        assert_eq!(site.stored(&setting).await, Stored::Secret(VALUE.into()));
        if overrides == Overrides::Reported {
            cell.assert_overrides(Stored::Plain).await;
            cell.follow_finding().await;
        } else {
            for name in OVERRIDES {
                let revision = site.revision(&cell.key(name)).await;
                assert_eq!(revision, site.revision(&setting).await, "{write:?}: {name}");
            }
        }
        cell.assert_overrides(Stored::Secret).await;
        cell.assert_older_versions_are_concealed().await;
        for name in NEIGHBOURS {
            let key = cell.key(name);
            assert_eq!(
                site.stored(&key).await,
                Stored::Plain(value_of(name)),
                "{key}"
            );
        }
    }
    let is_gone = || async { site.admin.finding(FINDING).await.is_none().then_some(()) };
    let gone = wait::until("the end of the finding", TIMEOUT, is_gone);
    gone.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_written_if_an_override_cannot_be_encrypted() {
    let site = Site::start().await;
    let cell = Cell::plain(&site, "denied").await;
    let rules = format!(
        "--allow read,write:cells/ --deny write:{}",
        cell.key(OVERRIDE)
    );
    site.admin.ok(&format!("role set team {rules}")).await;
    let operator = site.admin.create("identity issue team --role team").await;
    for write in [SecretWrite::SecretPut, SecretWrite::Import] {
        let refused = write.run(&site, &operator, &cell.prefix).await;
        let error = refused.expect_err(&format!("{write:?} without the right"));
        assert!(error.contains("may not"), "{write:?}: {error}");
        let setting = site.stored(&cell.key(SETTING)).await;
        assert_eq!(setting, Stored::Plain(value_of(SETTING)));
        cell.assert_overrides(Stored::Plain).await;
    }

    // The key is a secret before the schema exists, so the schema can object only to the overrides.
    let cell = Cell::plain(&site, "schema").await;
    let secrets = site.client.secrets();
    secrets.put(cell.key(SETTING), "hidden").await.unwrap();
    let fields = json!({"type": "object", "properties": {SETTING: {"type": "string"}}});
    let mut schema = ConfigSchema::new(&cell.prefix, "web", "1", fields);
    schema.lenient = true;
    let published = (site.client).put(schema.key().unwrap(), Value::Json(schema.to_json()));
    published.await.unwrap();
    for write in [
        SecretWrite::SecretPut,
        SecretWrite::Import,
        SecretWrite::Console,
    ] {
        let refused = write.run(&site, &site.admin, &cell.prefix).await;
        let error = refused.expect_err(&format!("{write:?} against a schema"));
        assert!(error.contains("reads no secret"), "{write:?}: {error}");
        let setting = site.stored(&cell.key(SETTING)).await;
        assert_eq!(setting, Stored::Secret("hidden".into()));
        cell.assert_overrides(Stored::Plain).await;
    }
}

/// A setting with overrides and neighbours.
struct Cell<'a> {
    site: &'a Site,
    prefix: String,
    /// The revision of an older version of [`OVERRIDE`].
    older: Revision,
}

impl<'a> Cell<'a> {
    async fn plain(site: &'a Site, name: &str) -> Self {
        let (client, prefix) = (&site.client, format!("cells/{name}/"));
        let older = client.put(key(&prefix, OVERRIDE), "older").await.unwrap();
        for name in [SETTING].into_iter().chain(OVERRIDES).chain(NEIGHBOURS) {
            client
                .put(key(&prefix, name), value_of(name))
                .await
                .unwrap();
        }
        Self {
            site,
            prefix,
            older: older.revision,
        }
    }

    fn key(&self, name: &str) -> Key {
        key(&self.prefix, name)
    }

    async fn assert_overrides(&self, form: fn(String) -> Stored) {
        for name in OVERRIDES {
            let key = self.key(name);
            assert_eq!(self.site.stored(&key).await, form(value_of(name)), "{key}");
        }
    }

    async fn assert_older_versions_are_concealed(&self) {
        let (client, key) = (&self.site.client, self.key(OVERRIDE));
        let history = client.key_history(
            key.clone(),
            HistoryOptions {
                values: true,
                ..HistoryOptions::default()
            },
        );
        let versions = history.await.unwrap().versions;
        let are_secrets = Vec::from_iter(versions.iter().map(|it| it.entry.is_secret()));
        assert_eq!(are_secrets, [true; 3], "{key}");
        let options = ReadOptions {
            revision: Some(self.older),
            ..ReadOptions::default()
        };
        let older = client.get_with(key.clone(), options).await.unwrap();
        assert!(older.unwrap().entry.is_secret(), "{key}");
    }

    /// Waits until the finding names the overrides, and runs its command.
    async fn follow_finding(&self) {
        let admin = &self.site.admin;
        let names_overrides = || async {
            let text = admin.finding(FINDING).await?.to_string();
            let mut keys = OVERRIDES.iter().map(|name| self.key(name).to_string());
            keys.all(|key| text.contains(&key)).then_some(text)
        };
        let what = format!("the finding for {}", self.prefix);
        let finding = wait::until(&what, TIMEOUT, names_overrides).await.unwrap();
        let command = format!("kvctl secret put {}", self.key(SETTING));
        assert!(finding.contains(&command), "{finding}");
        let encrypted = SecretWrite::SecretPut.run(self.site, admin, &self.prefix);
        encrypted.await.unwrap();
    }
}

fn value_of(name: &str) -> String {
    format!("value of {}", name.replace(['@', ':'], " "))
}

const OVERRIDES: [&str; 2] = [OVERRIDE, "word@role:web"];
/// They begin like the setting, but are no overrides of it.
const NEIGHBOURS: [&str; 3] = ["word@web1", "word@web1@node:web1", "word_length"];
const FINDING: &str = "plain-override";
