//! `kvctl console`, in headless Chromium and over plain HTTP.

mod administration;
mod advice;
mod apps;
pub(crate) mod browser;
mod buttons;
mod changes;
mod currency;
mod evidence;
mod forms;
mod help_desk;
mod http;
mod imports;
mod names;
mod overview;
mod parameters;
pub(crate) mod safe_defaults;
mod scale;
mod secrets;
mod served;
mod services;
mod sign_in;

use std::{fs, path::Path, process::Command, time::Duration};

use holdfast_client::Client;
use holdfast_tests::{
    harness::{Cluster, Folder, Process, binaries, program::kvctl, wait},
    operator::Operator,
    recovery,
};

use self::browser::Browser;

/// A running `kvctl console`.
struct Console {
    process: Process,
    /// Host and port.
    address: String,
    token: String,
    folder: Folder,
}

/// A cluster, its console, and a browser that has signed in.
struct Subject {
    browser: Browser,
    console: Console,
    client: Client,
    cluster: Cluster,
}

impl Console {
    fn start(context: &Path) -> Self {
        let folder = Folder::new().unwrap();
        let mut command = Command::new(binaries::kvctl());
        command
            .args(["console", "-o", "json", "--context"])
            .arg(context);
        command.env("BROWSER", "true").env("TMPDIR", folder.path());
        let process = Process::spawn(&mut command, &folder.join("console.log")).unwrap();
        let printed: serde_json::Value = until("the address of the console", || {
            serde_json::from_str(&fs::read_to_string(process.log()).ok()?).ok()
        });
        Self {
            process,
            address: printed["url"].as_str().unwrap().replace("http://", ""),
            token: printed["token"].as_str().unwrap().to_owned(),
            folder,
        }
    }

    /// The file that the console gives to the browser.
    fn sign_in_file(&self) -> std::path::PathBuf {
        until("the sign-in file", || {
            let mut files = fs::read_dir(self.folder.path())
                .unwrap()
                .map(|file| file.unwrap().path());
            files
                .find(|file| fs::read_to_string(file).is_ok_and(|text| text.ends_with("</script>")))
        })
    }
}

impl Subject {
    async fn start(nodes: usize) -> Self {
        Self::of(Cluster::of(nodes).await.unwrap()).await
    }

    async fn of(cluster: Cluster) -> Self {
        let browser = Browser::start();
        let client = cluster.client_waiting(TIMEOUT).await.unwrap();
        let console = Console::start(&cluster.context_file());
        browser.open(&format!("file://{}", console.sign_in_file().display()));
        browser.expect("h1", "Overview");
        Self {
            browser,
            console,
            client,
            cluster,
        }
    }

    async fn kvctl(&self, line: &str) -> String {
        let arguments: Vec<&str> = line.split(' ').collect();
        kvctl(&self.cluster.context_file(), &arguments)
            .await
            .success()
    }

    /// Signs the browser in at the console of a new identity, whose role has these options.
    async fn switch_to(&self, name: &str, rules: &str) -> Console {
        let admin = Operator::of(&self.cluster);
        admin.ok(&format!("role set {name} {rules}")).await;
        let person = admin
            .create(&format!("identity issue {name} --role {name}"))
            .await;
        let console = Console::start(&person.context);
        self.browser
            .open(&format!("file://{}", console.sign_in_file().display()));
        self.browser.expect(".identity", &format!("client/{name}"));
        console
    }

    async fn enable_secrets(&self) {
        let shares = self.cluster.folder().join("shares");
        recovery::set_up(&self.cluster.context_file(), &shares)
            .await
            .unwrap();
        self.kvctl("grant add admin revealer").await;
    }
}

fn until<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    try_until(what, condition).unwrap()
}

fn try_until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> anyhow::Result<T> {
    let waiting = wait::until(what, TIMEOUT, || std::future::ready(condition()));
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(waiting))
}

const TIMEOUT: Duration = Duration::from_secs(60);

/// Leaves any element or attribute that does not escape it.
pub(crate) const HTML: &str =
    "\"'></textarea></title><img id=injected src=x onerror=alert(1)>&amp;";
