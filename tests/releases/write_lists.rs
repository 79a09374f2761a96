//! Writes three embedded replicas with a list with secrets, and its cache, to a new folder. It is built as an example of a release:
//! see README.md.

use std::{env, error::Error, path::PathBuf, time::Duration};

use holdfast_server::{Embedded, client::Secret};
use serde_json::json;

#[derive(serde::Deserialize)]
struct Mail {
    #[serde(default)]
    accounts: Vec<Account>,
}

#[derive(serde::Deserialize)]
struct Account {
    user: String,
    password: Secret<String>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::args().nth(1).ok_or("usage: write_lists FOLDER")?);
    let start = |index: usize| {
        Embedded::new(folder.join(index.to_string()))
            .listen(ADDRESSES[index])
            .cluster(SECRET, ADDRESSES)
            .recovery_secret(RECOVERY_SECRET)
            .start()
    };
    let (first, second, third) = tokio::try_join!(start(0), start(1), start(2))?;
    let client = first.client().with_timeout(TIMEOUT);

    let mail = client.config::<Mail>("mail/").reveal("test");
    let mail = mail.allow_empty_start().without_reports().open().await?;
    let mut form = mail.form().await?;
    form.settings = json!({"accounts": [
        {"user": "ann", "password": "hunter2"},
        {"user": "bob", "password": "hunter3"},
    ]});
    mail.save(&form, "two accounts").await?;
    let account = &mail.load_full().accounts[1];
    assert!(account.user == "bob" && account.password.expose() == "hunter3");

    for node in [third, second, first] {
        node.shutdown().await;
    }
    Ok(())
}

const TIMEOUT: Duration = Duration::from_secs(60);
const ADDRESSES: [&str; 3] = ["127.0.0.42:7101", "127.0.0.42:7102", "127.0.0.42:7103"];
// Those of tests/embedding/tests/replicas/site.rs.
const SECRET: &str = "a secret of at least 32 characters, random in reality";
const RECOVERY_SECRET: &str = "# another secret of at least 32 characters";
