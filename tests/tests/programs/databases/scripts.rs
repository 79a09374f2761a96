//! Each script keeps its contract with `kvctl secret rotate`.

use holdfast_tests::harness::{
    Process,
    program::{ProgramOutput, run},
    wait,
};
use tokio::process::Command;

use super::server::{FIRST_PASSWORD, Kind, MARIADB, POSTGRESQL, REDIS, Server, TIMEOUT};

/// The calls for one new login.
struct Change<'a> {
    server: &'a Server,
    user: &'a str,
    old_user: &'a str,
    password: &'a str,
}

impl<'a> Change<'a> {
    fn new(server: &'a Server, [old_user, user]: [&'a str; 2], password: &'a str) -> Self {
        Self {
            server,
            user,
            old_user,
            password,
        }
    }

    async fn call(&self, action: &str, is_urgent: bool) -> ProgramOutput {
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"printf %s "$1" | "$0" "$2""#])
            .arg(self.server.path("rotate"))
            .args([self.password, action])
            .env("HOLDFAST_USER", self.user)
            .env("HOLDFAST_OLD_USER", self.old_user)
            .envs(is_urgent.then_some(("HOLDFAST_NOW", "1")));
        run(&mut command).await
    }

    async fn set(&self) {
        for _ in 0..2 {
            self.call("set", false).await.success();
        }
    }

    /// The server may still count a session that has just ended.
    async fn revoke(&self) {
        let is_free =
            || async { Some(self.call("revoke", false).await).filter(|it| it.code != Some(75)) };
        wait::until("the end of the sessions", TIMEOUT, is_free)
            .await
            .unwrap()
            .success();
        self.call("revoke", false).await.success();
    }
}

/// Leaves `shop_a` with the password `third-secret`.
async fn alternate_between_two_users(kind: &'static Kind) -> Server {
    let server = Server::start(kind).await;
    // Cancellations before and after the new user was made.
    for is_made in [false, true] {
        if is_made {
            Change::new(&server, ["shop", "shop_a"], "cancelled-secret")
                .set()
                .await;
        }
        let back = Change::new(&server, ["shop_a", "shop"], FIRST_PASSWORD);
        back.set().await;
        back.revoke().await;
        assert!(server.accepts("shop", FIRST_PASSWORD).await);
        assert!(!server.accepts("shop_a", "cancelled-secret").await);
    }
    let logins = [
        ("shop", FIRST_PASSWORD),
        ("shop_a", "first-secret"),
        ("shop_b", "second-secret"),
        ("shop_a", "third-secret"),
    ];
    for &[(old_user, old_password), (user, password)] in logins.array_windows() {
        let change = Change::new(&server, [old_user, user], password);
        change.set().await;
        assert!(server.accepts(user, password).await, "{user}");
        assert!(server.accepts(old_user, old_password).await, "{old_user}");
        change.revoke().await;
        for login @ (known, its_password) in logins {
            let is_accepted = server.accepts(known, its_password).await;
            assert_eq!(is_accepted, login == (user, password), "{login:?}");
        }
    }
    let log = server.log();
    assert!(!log.contains("-secret") && !log.contains("wörd"), "{log}");
    Change::new(&server, ["shop_a", "shop'b"], "x")
        .call("set", false)
        .await
        .fails(1, &["is not supported"]);
    server
}

/// `code` is that of a `revoke` that may wait.
async fn end_a_session_only_after_a_leak(server: &Server, code: Option<i32>) {
    let mut client = std::process::Command::new(server.path("client"));
    client.args(["shop_a", "third-secret", server.kind.linger]);
    let mut session = Process::spawn(&mut client, &server.path("session")).unwrap();
    let is_open = || async { server.has_session_of("shop_a").await.then_some(()) };
    wait::until("the session", TIMEOUT, is_open).await.unwrap();
    let change = Change::new(server, ["shop_a", "shop_b"], "fourth-secret");
    change.set().await;
    assert_eq!(change.call("revoke", false).await.code, code);
    assert_eq!(
        server.accepts("shop_a", "third-secret").await,
        code == Some(75)
    );
    assert!(session.exited().is_none());

    change.call("revoke", true).await.success();
    assert!(!session.wait(TIMEOUT).unwrap().success());
    assert!(!server.accepts("shop_a", "third-secret").await);
    assert!(server.accepts("shop_b", "fourth-secret").await);
}

/// The user `blog` belongs to another service.
async fn leave_the_login_of_another_service(server: &Server) {
    for users @ [old_user, user] in [["blog", "shop_b"], ["shop_b", "blog"]] {
        let refused = Change::new(server, users, "x").call("set", false).await;
        refused.fails(1, &["choose other --users"]);
        Change::new(server, [user, old_user], "x").revoke().await;
        assert!(server.accepts("shop_b", "fourth-secret").await);
    }
}

async fn refuse_one_user_and_the_administrator(server: &Server, administrator: &str) {
    for (users, why) in [
        (["", ""], "--users"),
        (["shop_b", "shop_b"], "--users"),
        (["", "other"], "there is no user"),
        ([administrator, "other"], "does not change"),
        (["shop_b", administrator], "does not change"),
    ] {
        Change::new(server, users, "x")
            .call("set", false)
            .await
            .fails(1, &[why]);
    }
    let change = Change::new(server, [administrator, "shop_b"], "x");
    change
        .call("revoke", true)
        .await
        .fails(1, &["does not change"]);
}

#[tokio::test]
#[ignore = "nightly: needs root and PostgreSQL"]
async fn both_users_of_postgresql_act_as_one_owner() {
    let server = alternate_between_two_users(&POSTGRESQL).await;
    server
        .request("shop_a", "third-secret", "CREATE TABLE later ()")
        .await
        .success();
    server
        .admin("ALTER ROLE shop_a IN DATABASE shop SET search_path = app, public")
        .await;
    end_a_session_only_after_a_leak(&server, Some(75)).await;
    server
        .request("shop_b", "fourth-secret", "DROP TABLE later")
        .await
        .success();
    let path = server.request("shop_b", "fourth-secret", "SHOW search_path");
    assert_eq!(path.await.success().trim(), "app, public");
    server
        .admin("CREATE ROLE blog LOGIN; CREATE ROLE alice LOGIN IN ROLE postgres")
        .await;
    leave_the_login_of_another_service(&server).await;
    refuse_one_user_and_the_administrator(&server, "postgres").await;
    refuse_one_user_and_the_administrator(&server, "alice").await;

    server
        .admin("REVOKE CONNECT ON DATABASE shop FROM PUBLIC, shop")
        .await;
    let change = Change::new(&server, ["shop_b", "shop_a"], "x");
    change
        .call("set", false)
        .await
        .fails(1, &["shop_a cannot log in"]);
}

#[tokio::test]
#[ignore = "nightly: needs root and MariaDB"]
async fn the_next_user_of_mariadb_gets_exactly_the_rights_of_the_present_one() {
    let server = alternate_between_two_users(&MARIADB).await;
    server.admin("REVOKE DROP ON shop.* FROM shop_a; CREATE USER shop_a@'192.0.2.%'; GRANT SELECT ON shop.orders TO shop_a@'192.0.2.%'").await;
    end_a_session_only_after_a_leak(&server, Some(75)).await;
    let dropping = server.request("shop_b", "fourth-secret", "DROP TABLE orders");
    dropping.await.fails(1, &["DROP command denied"]);
    let grants = server.admin("SHOW GRANTS FOR shop_b@'192.0.2.%'").await;
    assert!(
        grants.contains("GRANT SELECT ON `shop`.`orders`"),
        "{grants}"
    );
    server
        .admin("CREATE USER blog; GRANT ALL ON blog.* TO blog; GRANT SELECT ON shop.orders TO blog")
        .await;
    leave_the_login_of_another_service(&server).await;
    refuse_one_user_and_the_administrator(&server, "root").await;

    server.admin("CREATE USER far@'192.0.2.%'").await;
    let change = Change::new(&server, ["far", "far_a"], "x");
    change
        .call("set", false)
        .await
        .fails(1, &["far_a cannot log in"]);
}

#[tokio::test]
#[ignore = "ci: needs Redis"]
async fn redis_keeps_two_passwords_of_one_user_over_a_restart() {
    let mut server = alternate_between_two_users(&REDIS).await;
    end_a_session_only_after_a_leak(&server, Some(0)).await;
    server
        .admin("ACL SETUSER blog on >other ~posts* +get")
        .await;
    leave_the_login_of_another_service(&server).await;

    Change::new(&server, ["shop_b"; 2], "fifth-secret")
        .set()
        .await;
    server.restart().await;
    assert!(server.accepts("shop_b", "fourth-secret").await);
    Change::new(&server, ["shop_b"; 2], "fifth-secret")
        .revoke()
        .await;
    server.restart().await;
    assert!(server.accepts("shop_b", "fifth-secret").await);
    assert!(!server.accepts("shop_b", "fourth-secret").await);

    // The script still gets in after it has ended the password of the settings.
    for [old, new] in [
        ["of default", "sixth-secret"],
        ["sixth-secret", "seventh-secret"],
    ] {
        let change = Change::new(&server, [""; 2], new);
        change.set().await;
        assert!(server.accepts("default", old).await);
        change.revoke().await;
        assert!(server.accepts("default", new).await && !server.accepts("default", old).await);
    }
}
