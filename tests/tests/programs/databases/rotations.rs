//! An SDK service and the service of an agent log in all the time, while their password is rotated.

use std::{collections::BTreeSet, fs, os::unix::process::ExitStatusExt as _, process::Command};

use holdfast_client::{Client, Config, Secret};
use holdfast_tests::{
    harness::{Agent, Cluster, ClusterOptions, Process, binaries, wait},
    operator::Operator,
    recovery,
};

use super::server::{FIRST_PASSWORD, Kind, MARIADB, POSTGRESQL, REDIS, Server, TIMEOUT};

const ROTATIONS: usize = 20;

/// The hook returns when the service has no attempt with the earlier login left.
const AGENT: &str = r#"
[[set]]
name = "shop"
folder = "shop"
prefixes = ["shop/"]
secrets = true
file = [{ path = "login", template = "login.j2" }]
hook.exec = ["flock", "@DIR@/lock", "cp", "@DIR@/shop/current/login", "@DIR@/loaded"]
"#;

const LOGIN: &str =
    "user={{ key('shop/db/user') }} password={{ secret('shop/db/password') | shell_quote }}";

/// Its arguments are the client and its request.
const SERVICE: &str = r#"
while sleep 0.05; do
    { flock 9; . ./loaded; if "$0" "$user" "$password" "$1" >/dev/null; then echo "$password" >>used; else echo "$user" >>failed; fi; } 9>lock
done
"#;

/// Runs the script, and kills kvctl at the point that the file `crash` names.
const PROGRAM: &str = r#"
crash() { if [ "$(cat crash)" = "$1" ]; then : >crash; kill -9 "$(cat pid)"; exit 1; fi; }
crash "before $1"; "$0" "$1" || exit; crash "after $1"
"#;

/// In the test, "waiting" is a kill as soon as the store has the new password.
const CRASHES: [&str; 5] = [
    "before set",
    "after set",
    "waiting",
    "before revoke",
    "after revoke",
];

#[derive(Clone, serde::Deserialize)]
struct Login {
    user: String,
    password: Secret<String>,
}

struct Shop {
    agent: Agent,
    client: Client,
    server: Server,
    cluster: Cluster,
    /// Further options of `kvctl secret rotate`.
    options: &'static [&'static str],
}

impl Shop {
    async fn start(kind: &'static Kind, options: &'static [&'static str]) -> Self {
        let server = Server::start(kind).await;
        let one_node = ClusterOptions {
            nodes: 1,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_with(one_node).await.unwrap();
        let client = cluster.client().await.unwrap();
        let operator = Operator::of(&cluster);
        recovery::set_up(&operator.context, &cluster.folder().join("shares"))
            .await
            .unwrap();
        operator.ok("put shop/db/user shop").await;
        client
            .secrets()
            .put("shop/db/password", FIRST_PASSWORD)
            .await
            .unwrap();
        let mut agent = Agent::new(&cluster, "agent", AGENT).unwrap();
        agent.write("login.j2", LOGIN).unwrap();
        agent.write("crash", "").unwrap();
        agent.start().unwrap();
        wait::until_true("the hook", TIMEOUT, || agent.join("loaded").exists())
            .await
            .unwrap();
        Self {
            agent,
            client,
            server,
            cluster,
            options,
        }
    }

    async fn login(&self) -> (String, String) {
        let user = Operator::of(&self.cluster)
            .ok("-o raw get shop/db/user")
            .await;
        (user.trim().to_owned(), self.password().await)
    }

    async fn password(&self) -> String {
        let revealed = self
            .client
            .secrets()
            .reveal("shop/db/password")
            .await
            .unwrap();
        String::from_utf8(revealed.secret.expose().to_vec()).unwrap()
    }

    fn begin_rotation(&self) -> Process {
        let mut command = Command::new("sh");
        command
            .current_dir(self.agent.join(""))
            .args(["-c", r#"echo $$ >pid; exec "$0" "$@""#])
            .arg(binaries::kvctl())
            .arg("--context")
            .arg(self.cluster.context_file())
            .args([
                "secret",
                "rotate",
                "shop/db/password",
                "--user-key",
                "shop/db/user",
            ])
            .args(self.options)
            .args(["--overlap", "1s", "--yes", "--", "sh", "-c", PROGRAM])
            .arg(self.server.path("rotate"));
        Process::spawn(&mut command, &self.agent.join("rotations")).unwrap()
    }

    /// Returns the exit code, as in a shell.
    async fn finish(&self, mut rotation: Process) -> i32 {
        let has_ended = wait::until_true("the end of kvctl", 2 * TIMEOUT, || {
            rotation.exited().is_some()
        });
        assert!(has_ended.await.is_ok(), "{}", self.agent.read("rotations"));
        let status = rotation.exited().unwrap();
        status
            .code()
            .unwrap_or_else(|| 128 + status.signal().unwrap())
    }

    async fn crash(&self, point: &str) {
        let before = self.password().await;
        self.agent.write("crash", point).unwrap();
        let mut rotation = self.begin_rotation();
        if point == "waiting" {
            let has_changed = || async { (self.password().await != before).then_some(()) };
            wait::until("the new password", TIMEOUT, has_changed)
                .await
                .unwrap();
            rotation.kill();
        }
        assert_eq!(
            self.finish(rotation).await,
            128 + 9,
            "{}",
            self.agent.read("rotations")
        );
    }

    /// Returns the passwords.
    async fn rotate_often(&self) -> BTreeSet<String> {
        let mut passwords = BTreeSet::new();
        for round in 0..ROTATIONS {
            let (old_user, old_password) = self.login().await;
            if round % 4 == 1 {
                self.crash(CRASHES[round / 4]).await;
            }
            let code = self.finish(self.begin_rotation()).await;
            assert_eq!(code, 0, "{}", self.agent.read("rotations"));
            assert!(
                !self.server.accepts(&old_user, &old_password).await,
                "round {round}"
            );
            passwords.insert(self.password().await);
        }
        passwords
    }

    /// The SDK service. It notes the passwords that have worked.
    async fn log_in_forever(&self, config: Config<Login>, used: &mut BTreeSet<String>) -> ! {
        loop {
            let login = config.load_full();
            let password = login.password.expose();
            let output = self
                .server
                .request(&login.user, password, self.server.kind.work)
                .await;
            assert_eq!(output.code, Some(0), "{}: {}", login.user, output.stderr);
            config.report_health(Ok::<_, String>(()));
            used.insert(password.clone());
        }
    }
}

async fn rotate_without_a_failed_login(kind: &'static Kind, options: &'static [&'static str]) {
    let shop = Shop::start(kind, options).await;
    let mut service = Command::new("sh");
    service
        .current_dir(shop.agent.join(""))
        .args(["-c", SERVICE])
        .arg(shop.server.path("client"))
        .arg(kind.work);
    let _service = Process::spawn(&mut service, &shop.agent.join("service")).unwrap();
    let loader = shop
        .client
        .config::<Login>("shop/db/")
        .reveal("the shop logs in");
    let config = loader.open().await.unwrap();
    let are_known = || async {
        let fleet = shop.client.fleet().list("shop/").await.ok()?;
        (fleet.entries.len() == 2).then_some(())
    };
    wait::until("the reports", TIMEOUT, are_known)
        .await
        .unwrap();

    let mut used = BTreeSet::new();
    let passwords = tokio::select! {
        passwords = shop.rotate_often() => passwords,
        never = shop.log_in_forever(config, &mut used) => never,
    };
    assert_eq!(
        shop.agent.read("failed"),
        "",
        "{}",
        shop.agent.read("service")
    );
    assert_eq!(passwords.len(), ROTATIONS);
    assert_eq!(
        used.len(),
        1 + ROTATIONS,
        "a resumed rotation keeps its password"
    );
    let logs = [
        shop.server.log(),
        shop.agent.read("rotations"),
        shop.agent.log(),
    ]
    .concat();
    let used_by_agent = fs::read_to_string(shop.agent.join("used")).unwrap();
    for password in &passwords {
        assert!(used.contains(password) && used_by_agent.contains(password));
        assert!(!logs.contains(password));
    }
}

const TWO_USERS: &[&str] = &["--users", "shop_a,shop_b"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root and PostgreSQL"]
async fn no_login_to_postgresql_fails_in_twenty_rotations() {
    rotate_without_a_failed_login(&POSTGRESQL, TWO_USERS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs root and MariaDB"]
async fn no_login_to_mariadb_fails_in_twenty_rotations() {
    rotate_without_a_failed_login(&MARIADB, TWO_USERS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Redis"]
async fn no_login_to_redis_fails_in_twenty_rotations() {
    rotate_without_a_failed_login(&REDIS, &[]).await;
}
