//! A byte order mark and blanks at its ends are no part of a secret.

use crate::site::{RECOVERY_SECRET, SECRET, Site, TIMEOUT, color, findings, refusal, start};

#[tokio::test]
async fn replicas_with_differently_saved_secrets_form_one_cluster() {
    let site = Site::new(3);
    let run = |index, before: &str, after: &str| {
        let replica = site.replica(index);
        let replica = replica.cluster(format!("{before}{SECRET}{after}"), &site.addresses);
        start(replica.recovery_secret(format!("{before}{RECOVERY_SECRET}{after}")))
    };
    let (first, second, third) = tokio::join!(
        run(0, "\u{feff}", " \r\n"),
        run(1, "\t", "\u{a0}"),
        run(2, "", "")
    );
    let client = first.client().with_timeout(TIMEOUT);
    client.put("color", "red").await.unwrap();
    for node in [&second, &third] {
        assert_eq!(color(node).await, "red");
        for id in ["secret-differs", "recovery-secret-differs"] {
            assert_eq!(findings(node, id).await, "");
        }
    }
}

#[tokio::test]
async fn the_characters_around_a_secret_do_not_make_it_usable() {
    let site = Site::new(1);
    let padded = format!("\u{feff}{:<40}\n", "short");
    let marked = format!("\u{feff}{SECRET}");
    for (replica, words) in [
        (site.replica(0).cluster(padded, &site.addresses), "has 5"),
        (site.replica(0).passphrase("\u{feff} \r\n"), "is empty"),
        (
            site.replica(0).recovery_secret(marked),
            "also the cluster's",
        ),
    ] {
        let why = refusal(replica).await;
        assert!(why.contains(words), "{why}");
    }
}
