//! A Wine prefix as a machine with Windows.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_tests::harness::{
    Cluster, Process,
    cluster::succeed,
    program::{self, ProgramOutput},
    reaper, wait,
};

use crate::TIMEOUT;

/// It has the programs in `C:\Tools`, the service `ShopService`, and the context of an administrator.
pub(crate) struct Node {
    pub(crate) name: &'static str,
    prefix: PathBuf,
}

impl Node {
    pub(crate) async fn new(cluster: &Cluster, name: &'static str) -> Self {
        let node = Self {
            name,
            prefix: cluster.folder().join(name),
        };
        fs::create_dir(&node.prefix).unwrap();
        reaper::at_end(&format!("WINEPREFIX={:?} wineserver -k", node.prefix));
        node.boot();
        node.copy_programs();
        node.copy_context(cluster);
        // After the first start, two service managers would run.
        node.boot();
        let program = r"C:\Tools\shop.exe service";
        let account = r"NT AUTHORITY\NetworkService";
        node.ok(&[
            "sc",
            "create",
            "ShopService",
            "binPath=",
            program,
            "obj=",
            account,
        ])
        .await;
        node
    }

    /// Ends all its processes, and starts its automatic services again.
    pub(crate) fn boot(&self) {
        self.shut_down();
        let mut server = self.command("wineserver");
        Process::spawn(server.arg("--persistent"), &self.log_file())
            .unwrap()
            .wait(TIMEOUT)
            .unwrap();
        // Services inherit this log, and Wine writes their events there.
        let mut boot = self.command("wine");
        boot.arg("wineboot").env("WINEDEBUG", "-all,+eventlog");
        Process::spawn(&mut boot, &self.log_file())
            .unwrap()
            .wait(4 * TIMEOUT)
            .unwrap();
    }

    fn shut_down(&self) {
        for option in ["--kill", "--wait"] {
            // Fails if it does not run.
            drop(self.command("wineserver").arg(option).status());
        }
    }

    fn copy_programs(&self) {
        fs::create_dir(self.path(r"C:\Tools")).unwrap();
        for name in ["kvctl.exe", "kvagent.exe"] {
            std::os::unix::fs::symlink(programs().join(name), self.path(r"C:\Tools").join(name))
                .unwrap();
        }
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/windows");
        for (source, option, result) in [
            ("shop.c", "-municode", r"C:\Tools\shop.exe"),
            (
                "random.c",
                "-shared",
                r"C:\windows\system32\bcryptprimitives.dll",
            ),
        ] {
            if !self.path(result).exists() {
                let mut compiler = Command::new("x86_64-w64-mingw32-gcc");
                compiler
                    .arg(sources.join(source))
                    .args([option, "-lcrypt32", "-o"]);
                succeed(compiler.arg(self.path(result))).unwrap();
            }
        }
    }

    fn copy_context(&self, cluster: &Cluster) {
        let file = cluster.context_file();
        let text = fs::read_to_string(&file).unwrap();
        let mut context: toml::Table = text.parse().unwrap();
        let folder = self.user_folder().join("AppData/Roaming/holdfast");
        fs::create_dir_all(&folder).unwrap();
        for (name, value) in &mut context {
            let named = value.as_str().map(|it| file.with_file_name("").join(it));
            if let Some(named) = named.filter(|it| it.is_file()) {
                fs::copy(named, folder.join(name)).unwrap();
                *value = name.as_str().into();
            }
        }
        fs::write(folder.join("context.toml"), context.to_string()).unwrap();
    }

    pub(crate) fn user_folder(&self) -> PathBuf {
        let users = fs::read_dir(self.path(r"C:\users")).unwrap().flatten();
        users
            .map(|it| it.path())
            .find(|it| !it.ends_with("Public"))
            .unwrap()
    }

    /// A program of Linux, in the environment of this prefix.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command
            .env("WINEPREFIX", &self.prefix)
            .env("WINEDLLOVERRIDES", "mscoree,mshtml=")
            .env("WINEDEBUG", "-all")
            .env("WINEPATH", r"C:\Tools")
            .env("LC_ALL", "C.UTF-8")
            .env_remove("HOLDFAST_CONTEXT")
            .env_remove("DISPLAY");
        if self.path(r"C:\").exists() {
            command.current_dir(self.path(r"C:\"));
        }
        command
    }

    pub(crate) async fn run(&self, words: &[&str]) -> ProgramOutput {
        // Wine would otherwise search for the program by starting another.
        let own = format!(r"C:\Tools\{}.exe", words[0]);
        let program = if self.path(&own).exists() {
            &own
        } else {
            words[0]
        };
        let mut wine = tokio::process::Command::from(self.command("wine"));
        let mut output = program::run(wine.arg(program).args(&words[1..])).await;
        output.stdout = output.stdout.replace('\r', "");
        output
    }

    pub(crate) async fn ok(&self, words: &[&str]) -> String {
        self.run(words).await.success()
    }

    /// For a command whose arguments contain no spaces.
    pub(crate) async fn line(&self, line: &str) -> ProgramOutput {
        self.run(&Vec::from_iter(line.split(' '))).await
    }

    /// Gives the running service an order of `shop.c`.
    pub(crate) async fn order(&self, words: &[&str]) -> String {
        self.write(r"C:\order.new", &words.join("\t"));
        fs::rename(self.path(r"C:\order.new"), self.path(r"C:\order")).unwrap();
        let answer = self.path(r"C:\answer");
        let answered = wait::until_true("an answer", TIMEOUT, || answer.exists()).await;
        answered.unwrap_or_else(|error| {
            panic!("{error} to {words:?}: {}", self.read(r"C:\answer.new"))
        });
        let text = self.read(r"C:\answer");
        fs::remove_file(answer).unwrap();
        text
    }

    /// Starts or stops the service, as a failover cluster does.
    pub(crate) async fn set_active(&self, is_active: bool) {
        self.ok(&[
            "net",
            if is_active { "start" } else { "stop" },
            "ShopService",
        ])
        .await;
        self.until("the service to follow", async || {
            self.is_running("ShopService").await == is_active
        })
        .await;
    }

    pub(crate) async fn is_running(&self, service: &str) -> bool {
        self.run(&["sc", "query", service])
            .await
            .stdout
            .contains("RUNNING")
    }

    pub(crate) async fn until(&self, what: &str, is_so: impl AsyncFn() -> bool) {
        let waited = wait::until(what, TIMEOUT, || async { is_so().await.then_some(()) }).await;
        waited.unwrap_or_else(|error| panic!("{error} on {}:\n{}", self.name, self.events()));
    }

    /// The ids on Linux of its processes whose program has this name.
    pub(crate) fn processes(&self, name: &str) -> Vec<u32> {
        let prefix = format!("WINEPREFIX={}\0", self.prefix.display());
        let read =
            |id: &u32, file| fs::read_to_string(format!("/proc/{id}/{file}")).unwrap_or_default();
        let ids = fs::read_dir("/proc")
            .unwrap()
            .flatten()
            .flat_map(|it| it.file_name().to_string_lossy().parse());
        // Wine gives a process the name of its first thread, so `comm` is useless.
        let runs = |id: &u32| {
            read(id, "cmdline")
                .split('\0')
                .take(1)
                .any(|it| it.contains(name))
        };
        ids.filter(|id| runs(id) && read(id, "environ").contains(&prefix))
            .collect()
    }

    /// Where a path on its drive C is on Linux.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.prefix
            .join("drive_c")
            .join(path[3..].replace('\\', "/"))
    }

    /// Empty if the file does not exist.
    pub(crate) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.path(path)).unwrap_or_default()
    }

    pub(crate) fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    /// Wine keeps only this much of a DACL.
    pub(crate) fn is_private(&self, path: &str) -> bool {
        self.path(path).metadata().unwrap().permissions().mode() & 0o007 == 0
    }

    /// What its services have written to the event log.
    pub(crate) fn events(&self) -> String {
        let log = String::from_utf8_lossy(&fs::read(self.log_file()).unwrap()).into_owned();
        let texts = log
            .lines()
            .filter_map(|line| line.split_once("ReportEventW L"))
            .map(|(_, text)| text);
        Vec::from_iter(texts).join("\n")
    }

    fn log_file(&self) -> PathBuf {
        self.prefix.with_extension("log")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.shut_down();
        // Even a test that fails must not keep 700 MB of libraries.
        drop(fs::remove_dir_all(self.path(r"C:\windows")));
    }
}

/// The folder with `kvctl.exe` and `kvagent.exe`.
pub(crate) fn programs() -> PathBuf {
    let folder = std::env::var_os("HOLDFAST_WINDOWS_BIN_DIR");
    folder
        .expect("run these tests with `.ci/nightly windows`")
        .into()
}
