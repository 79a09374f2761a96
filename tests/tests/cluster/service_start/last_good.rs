//! A typed configuration falls back to its last good state, unless the cluster has withdrawn a part of it.

use std::{fs, time::Duration};

use holdfast_client::Config;
use holdfast_tests::{harness::wait, operator::Operator};

use super::{App, TIMEOUT, cached, client, prepared};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_standby_starts_with_the_state_that_another_instance_has_kept() {
    let (mut cluster, service) = prepared(1).await;
    let operator = Operator::of(&cluster);
    drop(cached(&cluster, &service).open().await.unwrap());
    operator.ok("put app/port 81").await;
    let active = client(&service)
        .config::<App>("app/")
        .reveal("start")
        .instance("active");
    let _active = active.open().await.unwrap();
    operator.ok("put app/port 99999").await;
    wait::until("a finding", TIMEOUT, || operator.finding("client-rejected"))
        .await
        .unwrap();

    for _ in ["with servers", "without"] {
        let standby = cached(&cluster, &service).open().await.unwrap().load_full();
        assert_eq!(
            (standby.port, standby.password.expose().as_str()),
            (81, "hunter2")
        );
        cluster.kill_all();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_destroyed_secret_leaves_the_cache_of_a_running_or_stopped_service() {
    for is_running in [true, false] {
        let (mut cluster, service) = prepared(1).await;
        let config = is_running.then_some(cached(&cluster, &service).open().await.unwrap());
        let files = fs::read_dir(cluster.folder().join("cache"))
            .unwrap()
            .map(|file| file.unwrap().path());
        let file = files.last().unwrap().with_extension("cache");
        let size = || fs::metadata(&file).unwrap().len();
        let before = size();
        Operator::of(&cluster)
            .ok("secret destroy app/password --overrides keep --yes")
            .await;
        match config {
            Some(_running) => wait::until_true("a smaller cache", TIMEOUT, || size() < before)
                .await
                .unwrap(),
            None => drop(cached(&cluster, &service).open().await.unwrap_err()),
        }
        cluster.kill_all();
        cached(&cluster, &service).open().await.unwrap_err();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: waits twice for a minute"]
async fn an_unhealthy_service_gets_the_last_good_state_until_that_fails_too() {
    let (cluster, service) = prepared(1).await;
    let config = cached(&cluster, &service).open().await.unwrap();
    until_healthy(&config, 80).await;
    let written = cluster
        .client()
        .await
        .unwrap()
        .put("app/port", 81)
        .await
        .unwrap();
    assert!(config.wait_for(written.revision.get(), TIMEOUT).await);
    drop(config);

    let config = cached(&cluster, &service).open().await.unwrap();
    assert_eq!(config.load().port, 81);
    until_healthy(&config, 80).await;
    wait::until_true("a rejection", TIMEOUT, || {
        config.status().rejected.is_some()
    })
    .await
    .unwrap();
    until_healthy(&config, 81).await;
    wait::until_true("its end", TIMEOUT, || config.status().rejected.is_none())
        .await
        .unwrap();
}

/// Reports like a service that works only with this port.
async fn until_healthy(config: &Config<App>, port: u16) {
    let check = || {
        let is_healthy = config.load().port == port;
        config.report_health(is_healthy.then_some(()).ok_or("the port is closed"));
        is_healthy
    };
    wait::until_true("health", Duration::from_secs(60) + TIMEOUT, check)
        .await
        .unwrap();
}
