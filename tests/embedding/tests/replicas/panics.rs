//! A panic in the program's own code never freezes its settings unnoticed.

use holdfast_server::client::{ConfigError, Secret};
use serde::{Deserialize, Deserializer};

use crate::site::{RECOVERY_SECRET, Site, TIMEOUT, start, until};

#[derive(Deserialize)]
struct Pool {
    workers: u32,
    #[serde(default, deserialize_with = "password_or_panic")]
    password: Option<Secret<String>>,
}

fn password_or_panic<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Secret<String>>, D::Error> {
    let password = Secret::<String>::deserialize(from).unwrap();
    assert_ne!(password.expose(), "hunter2");
    Ok(Some(password))
}

#[tokio::test]
async fn a_panic_rejects_the_change_without_its_message() {
    let site = Site::new(1);
    let node = start(site.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    let client = node.client();
    let open = || {
        let builder = client.config::<Pool>("pool/").reveal("test");
        let check = |pool: &Pool| (8 % pool.workers == 0).then_some(()).ok_or("uneven");
        builder.validate(check).open()
    };
    client.put("pool/workers", 0).await.unwrap();
    assert_eq!(open().await.unwrap_err(), ConfigError::Panicked);
    client.put("pool/workers", 4).await.unwrap();
    let config = open().await.unwrap();
    let rejection = async |revision: u64| {
        assert!(config.wait_for(revision, TIMEOUT).await);
        let status = config.status();
        assert!(!format!("{status:?}").contains("hunter2"));
        assert_eq!(status.problem, None);
        status.rejected.map(|rejected| rejected.error)
    };
    let panicked = Some(ConfigError::Panicked);

    for (workers, expected) in [(0, &panicked), (2, &None)] {
        let written = client.put("pool/workers", workers).await.unwrap();
        assert_eq!(&rejection(written.revision.get()).await, expected);
    }
    let secrets = client.secrets();
    let written = secrets.put("pool/password", "hunter2").await.unwrap();
    let error = rejection(written.revision.get()).await.unwrap().to_string();
    assert!(
        error.starts_with("password: the program has panicked"),
        "{error}"
    );
    let written = secrets.put("pool/password", "better").await.unwrap();
    assert_eq!(rejection(written.revision.get()).await, None);
    assert_eq!(config.load().workers, 2);
    assert_eq!(config.load().password.as_ref().unwrap().expose(), "better");
}

#[derive(Deserialize)]
struct Fragile {
    breaks: bool,
}

impl Drop for Fragile {
    fn drop(&mut self) {
        assert!(!self.breaks, "hunter2");
    }
}

#[tokio::test]
async fn a_task_that_has_ended_is_a_problem() {
    let site = Site::new(1);
    let node = start(site.replica(0)).await;
    let client = node.client();
    client.put("app/breaks", true).await.unwrap();
    let config = client.config::<Fragile>("app/").open().await.unwrap();
    client.put("app/breaks", false).await.unwrap();
    until("the problem", async || config.status().problem.is_some()).await;
    let problem = config.status().problem.unwrap();
    assert!(problem.contains("task has ended"), "{problem}");
    assert!(!problem.contains("hunter2"));
}
