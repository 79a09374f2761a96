//! Identities with random roles send random commands through every entry point, while leaders fail.

mod commands;
mod rights;

use std::collections::BTreeMap;

use holdfast_client::{
    ChangeState, Client, ConfigSchema, HistoryOptions, Key, KeyRange, Place, ProposedKey, Revision,
    formats::{self, Format},
};
use holdfast_tests::{
    harness::{Agent, wait},
    nightly, scenario,
};
use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use self::{commands::Identity, rights::Role};
use super::{TIMEOUT, User, VALUES, agent, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn random_commands_break_no_record_and_exceed_no_right() {
    let seed = scenario::seed();
    eprintln!("seed {seed} (HOLDFAST_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let (mut cluster, admin) = start(3).await;
    admin.ok("put app/keep 1").await;
    admin.ok("certificate issue web --dns web.test").await;
    let agents = [
        ("w1", agent(&cluster, "w1", "").await),
        ("w2", agent(&cluster, "w2", "").await),
    ];
    let (mut identities, mut roles) = (Vec::new(), BTreeMap::new());
    for name in ["ann", "bob", "cem", "dora", "eve", "finn"] {
        let role = match name {
            "ann" => Role::unrestricted(),
            _ => Role::random(&mut random),
        };
        eprintln!("{name}: {role}");
        identities.push(
            Identity::connect(
                &cluster,
                &User::with(&cluster, name, &role.to_string()).await,
            )
            .await,
        );
        roles.insert(format!("client/{name}"), role);
    }
    let mut model = Model {
        client: cluster.client_waiting(TIMEOUT).await.unwrap(),
        roles,
        checked: Revision::new(1).unwrap(),
        proposals: BTreeMap::new(),
        changes: BTreeMap::new(),
    };
    for step in 1..=nightly::or(200, 3_000) {
        let identity = identities.choose(&mut random).unwrap();
        let sent = identity.send(&model.client, &mut random).await;
        eprintln!("{step}: {sent}");
        model.check_rights().await;
        model.check_records().await;
        if step % 50 == 0 {
            model.check_agents(&agents).await;
        }
        if step % 150 == 0 {
            let leader = cluster.leader(&model.client).await.unwrap();
            cluster.kill(leader);
            cluster.run(leader).unwrap();
        }
    }
    cluster.wait_until_converged().await.unwrap();
    let accepted: usize = model.changes.values().sum();
    assert!(
        accepted >= 15 && model.changes.len() >= 3,
        "nearly everything was refused: {:?}",
        model.changes
    );
}

/// What must hold after each command.
struct Model {
    client: Client,
    roles: BTreeMap<String, Role>,
    checked: Revision,
    /// Each proposal as it was first seen, with its author.
    proposals: BTreeMap<Key, (Vec<ProposedKey>, String)>,
    /// The number of accepted changes in each top folder.
    changes: BTreeMap<String, usize>,
}

impl Model {
    /// Each new version of a key was within the rights of its author, or was approved within those of both.
    async fn check_rights(&mut self) {
        let diff = self
            .client
            .diff(KeyRange::all(), self.checked, None)
            .await
            .unwrap();
        for difference in &diff.differences {
            let key = difference.key.to_string();
            // Staged values and approvals of renewals need the right to other keys.
            if key.ends_with("@role:rollout") || key.starts_with("certificates/service-ca/issued/")
            {
                continue;
            }
            let is_record = !commands::KEYS.contains(&key.as_str());
            let history = self.client.history(
                key.as_str(),
                HistoryOptions {
                    values: true,
                    ..HistoryOptions::default()
                },
            );
            for entry in history
                .await
                .unwrap()
                .versions
                .into_iter()
                .map(|version| version.entry)
            {
                let is_task = is_record && entry.author.starts_with("node/");
                if entry.modified <= self.checked || entry.author == "client/admin" || is_task {
                    continue;
                }
                let (role, capability) = (
                    &self.roles[&entry.author],
                    if entry.value.is_some() {
                        "write"
                    } else {
                        "delete"
                    },
                );
                let approver = entry
                    .note
                    .split("approved by ")
                    .nth(1)
                    .and_then(|rest| rest.split(';').next());
                let is_approved = |by: &Role| {
                    role.may("write", &format!("changes/{key}")) && by.may_approve(capability, &key)
                };
                // The decision, and the rollout that it starts or ends, are written together with the values.
                let is_decision =
                    is_record && (approver.is_some() || entry.note.contains("EMERGENCY"));
                let is_allowed = match approver {
                    _ if is_decision => key.starts_with("changes/") || key.starts_with("rollouts/"),
                    Some(approver) => {
                        approver != entry.author && is_approved(&self.roles[approver])
                    }
                    None if entry.note.contains("EMERGENCY") => {
                        is_approved(role) && !role.forbids_emergency()
                    }
                    None => role.may(capability, &key),
                };
                assert!(is_allowed, "{capability} of {key}: {entry:?}");
                let folder = key.split('/').next().unwrap();
                *self.changes.entry(folder.to_owned()).or_default() += 1;
            }
        }
        self.checked = Revision::new(diff.to).unwrap();
    }

    async fn check_records(&mut self) {
        let client = &self.client;
        for found in client.changes().list("").await.unwrap() {
            let first = (found.change.keys.clone(), found.author.clone());
            let (keys, author) = self.proposals.entry(found.key.clone()).or_insert(first);
            assert_eq!(*keys, found.change.keys, "{}", found.key);
            assert!(
                found.change.state != ChangeState::Proposed || *author == found.author,
                "{}",
                found.key
            );
        }
        let all = client
            .range_all("", Default::default())
            .await
            .unwrap()
            .entries;
        let texts = || {
            all.iter()
                .filter_map(|entry| Some((&entry.key, entry.value.as_ref()?.as_str()?)))
        };
        for (key, text) in texts().filter(|(key, _)| key.as_bytes().starts_with(b"schemas/")) {
            assert!(
                ConfigSchema::from_json(text)
                    .ok()
                    .is_none_or(|schema| schema.key().unwrap() == *key),
                "{key}"
            );
        }
        let rollouts = texts().filter(|(key, _)| key.as_bytes().starts_with(b"rollouts/"));
        let rollouts = rollouts.flat_map(|(_, text)| holdfast_client::Rollout::from_json(text));
        let active: Vec<_> = rollouts
            .filter(|rollout| rollout.state.is_active())
            .collect();
        let mut expected: Vec<String> = active
            .iter()
            .flat_map(|rollout| rollout.staged_keys())
            .collect();
        expected.extend(
            active
                .iter()
                .filter(|rollout| rollout.step > 0)
                .map(|rollout| rollout.instances_key()),
        );
        expected.sort();
        let staged = all
            .iter()
            .map(|entry| entry.key.to_string())
            .filter(|key| key.ends_with("@role:rollout"));
        assert_eq!(staged.collect::<Vec<_>>(), expected);
        assert!(active.iter().all(|one| {
            active
                .iter()
                .all(|other| one == other || !one.overlaps(other))
        }));
        // Fails unless the key belongs to the certificate.
        for name in ["web", "service-ca"] {
            client
                .certificates()
                .reveal(&name.parse().unwrap(), "")
                .await
                .unwrap();
        }
        let findings = client.cluster().health().await.unwrap().findings;
        assert!(
            findings
                .iter()
                .all(|finding| finding.id != "record-invalid"),
            "{findings:?}"
        );
    }

    /// At rest, every agent has what `explain` says.
    async fn check_agents(&self, agents: &[(&str, Agent)]) {
        // An agent keeps its files if no key is left.
        self.client
            .ignoring_schemas()
            .put("app/keep", 1)
            .await
            .unwrap();
        for (node, agent) in agents {
            let place = Place::default()
                .node(*node)
                .role("web")
                .instance(format!("{node}/kvagent"));
            let agrees = wait::until(
                format!("{node} to have what `explain` says"),
                TIMEOUT,
                || async {
                    let mut explained = BTreeMap::new();
                    for field in ["keep", "x", "y", "sub/z"] {
                        let layers = self
                            .client
                            .config_layers(&Key::new(format!("app/{field}")).ok()?, &place)
                            .await
                            .ok()?;
                        let counting = layers.entries.into_iter().find(|layer| layer.counts);
                        explained.extend(counting.and_then(|layer| {
                            Some((field.to_owned(), layer.entry.value?.to_canonical()))
                        }));
                    }
                    let installed = formats::read(agent.read(VALUES).as_bytes(), Format::Json)
                        .ok()?
                        .entries
                        .into_iter();
                    let installed: BTreeMap<_, _> = installed
                        .map(|parameter| (parameter.key, parameter.value.to_canonical()))
                        .collect();
                    (installed == explained).then_some(())
                },
            );
            agrees
                .await
                .unwrap_or_else(|error| panic!("{error}: {}\n{}", agent.read(VALUES), agent.log()));
        }
    }
}
