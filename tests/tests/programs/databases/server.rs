//! A database server on loopback, whose user `shop` has the password [`FIRST_PASSWORD`].

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use holdfast_tests::harness::{
    Process, ports,
    program::{ProgramOutput, run},
    wait,
};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::process::Command;

use crate::docs::page;

pub(super) const FIRST_PASSWORD: &str = "first 'pass\"wörd\\ $x";
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Shell commands for one kind of server. They run in its folder, and have its port in `PORT`.
pub(super) struct Kind {
    script: &'static str,
    options: &'static str,
    install: &'static str,
    /// The server logs every statement, as far as it can.
    serve: &'static str,
    /// Runs `$1` as the administrator.
    admin: &'static str,
    create_user: &'static str,
    /// Runs `$3` over TCP, as the user `$1` with the password `$2`.
    client: &'static str,
    /// A request that needs the rights of `shop`.
    pub(super) work: &'static str,
    /// A request that keeps its session open.
    pub(super) linger: &'static str,
    /// Prints a line with the user of each session.
    sessions: &'static str,
}

pub(super) const POSTGRESQL: Kind = Kind {
    script: "rotate-postgresql.sh",
    options: "--port $PORT",
    install: r#"chown postgres . && runuser -u postgres -- "$(pg_config --bindir)/initdb" -N -E UTF8 --locale=C \
        --auth-local=peer --auth-host=scram-sha-256 data"#,
    serve: r#"exec setpriv --reuid postgres --regid postgres --init-groups "$(pg_config --bindir)/postgres" -D data -p $PORT \
        -k "$PWD" -h 127.0.0.1 -F -c log_statement=all"#,
    admin: r#"echo "$1" | runuser -u postgres -- psql -XqAt -v ON_ERROR_STOP=1 -p $PORT"#,
    create_user: r#"SET log_statement = none; CREATE ROLE shop LOGIN PASSWORD 'first ''pass"wörd\ $x';
        CREATE DATABASE shop OWNER shop;
        \c shop
        SET ROLE shop; CREATE TABLE orders (id int);"#,
    client: r#"PGPASSWORD=$2 exec psql -XqAtw -h 127.0.0.1 -p $PORT -U "$1" -d shop -c "$3""#,
    work: "INSERT INTO orders VALUES (1)",
    linger: "SELECT pg_sleep(600)",
    sessions: "SELECT usename FROM pg_stat_activity",
};

pub(super) const MARIADB: Kind = Kind {
    script: "rotate-mariadb.sh",
    options: "--socket $PWD/socket",
    install: r#"mariadb-install-db --no-defaults --user=root --datadir="$PWD/data" --skip-test-db"#,
    serve: r#"exec mariadbd --no-defaults --user=root --datadir="$PWD/data" --socket="$PWD/socket" --port=$PORT \
        --bind-address=127.0.0.1 --general-log --general-log-file="$PWD/log""#,
    admin: r#"echo "$1" | mariadb --no-defaults --default-character-set=utf8mb4 --socket="$PWD/socket" -N"#,
    create_user: r#"SET sql_log_off = 1; CREATE USER shop IDENTIFIED BY 'first ''pass"wörd\\ $x';
        CREATE DATABASE shop; CREATE TABLE shop.orders (id int); GRANT ALL ON shop.* TO shop;"#,
    client: r#"MYSQL_PWD=$2 exec mariadb --no-defaults -h 127.0.0.1 -P $PORT -u "$1" -N -e "$3" shop"#,
    work: "INSERT INTO orders VALUES (1)",
    linger: "SELECT sleep(600)",
    sessions: "SELECT user FROM information_schema.processlist",
};

pub(super) const REDIS: Kind = Kind {
    script: "rotate-redis.sh",
    options: "--config $PWD/redis.conf --admin-file $PWD/admin.password",
    install: r#"printf '%s\n' "port $PORT" 'bind 127.0.0.1' 'loglevel debug' 'requirepass "of default"' >redis.conf"#,
    serve: r#"exec redis-server "$PWD/redis.conf""#,
    admin: r#"echo "$1" | REDISCLI_AUTH='of default' redis-cli -e -p $PORT"#,
    create_user: r#"ACL SETUSER shop on ">first 'pass\"wörd\\ $x" ~orders* +incr +blpop"#,
    client: r#"REDISCLI_AUTH=$2 exec redis-cli -e -p $PORT --user "$1" $3"#,
    work: "INCR orders",
    linger: "BLPOP orders-new 600",
    sessions: "CLIENT LIST",
};

pub(super) struct Server {
    pub(super) kind: &'static Kind,
    process: Process,
    folder: TempDir,
}

impl Server {
    pub(super) async fn start(kind: &'static Kind) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [port] = ports::free();
        let packaging = page::root().join("client/kvctl/packaging");
        let rotate = format!(
            "exec {:?} {} \"$@\"",
            packaging.join(kind.script),
            kind.options
        );
        for (name, commands) in [
            ("install", kind.install),
            ("serve", kind.serve),
            ("admin", kind.admin),
            ("client", kind.client),
            ("rotate", &rotate),
        ] {
            let path = folder.path().join(name);
            let head = format!(
                "#!/bin/bash\ncd {:?}\nexport PGHOST=$PWD PORT={port}",
                folder.path()
            );
            fs::write(&path, format!("{head}\n{commands}\n")).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        run(&mut Command::new(folder.path().join("install")))
            .await
            .success();
        let this = Self {
            kind,
            process: serve(folder.path()),
            folder,
        };
        this.until_ready().await;
        this.admin(kind.create_user).await;
        this
    }

    /// Kills the server, so that it saves nothing.
    pub(super) async fn restart(&mut self) {
        self.process.kill();
        self.process = serve(self.folder.path());
        self.until_ready().await;
    }

    /// The program `client` or `rotate`, or a file of the server.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.path("log")).unwrap()).into_owned()
    }

    pub(super) async fn admin(&self, request: &str) -> String {
        run(Command::new(self.path("admin")).arg(request))
            .await
            .success()
    }

    pub(super) async fn request(&self, user: &str, password: &str, request: &str) -> ProgramOutput {
        run(Command::new(self.path("client")).args([user, password, request])).await
    }

    pub(super) async fn accepts(&self, user: &str, password: &str) -> bool {
        self.request(user, password, self.kind.work).await.code == Some(0)
    }

    pub(super) async fn has_session_of(&self, user: &str) -> bool {
        let sessions = self.admin(self.kind.sessions).await;
        let mut words = sessions.split_whitespace();
        words.any(|word| word.trim_start_matches("user=") == user)
    }

    async fn until_ready(&self) {
        let answers = || async {
            let output = run(Command::new(self.path("admin")).arg(self.kind.sessions)).await;
            (output.code == Some(0) && !output.stdout.is_empty()).then_some(())
        };
        wait::until("the server", TIMEOUT, answers).await.unwrap();
    }
}

impl Drop for Server {
    /// After a kill, PostgreSQL would leave its shared memory behind.
    fn drop(&mut self) {
        if self.kind.script == POSTGRESQL.script {
            self.process.signal(Signal::QUIT);
            let _ = self.process.wait(TIMEOUT);
        }
    }
}

fn serve(folder: &Path) -> Process {
    let mut command = std::process::Command::new(folder.join("serve"));
    Process::spawn(&mut command, &folder.join("log")).unwrap()
}
