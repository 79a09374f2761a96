//! `kvctl import --from-etcd` with a real etcd.

mod connection;
mod copy;
mod follow;

use std::{collections::BTreeMap, fs, process::Command, time::Duration};

use etcd_client::{Client, GetOptions, PutOptions, Txn, TxnOp};
use holdfast_tests::harness::{
    Cluster, ClusterOptions, Etcd, EtcdOptions, Process, binaries,
    program::{ProgramOutput, kvctl},
    wait,
};
use rustix::process::Signal;

/// Both stores, each with an etcd client.
struct Stores {
    etcd: Etcd,
    cluster: Cluster,
    source: Client,
    target: Client,
}

/// An import that runs in the background.
struct Import(Process);

impl Stores {
    async fn start() -> Self {
        Self::start_with(single_member()).await
    }

    async fn start_with(options: EtcdOptions) -> Self {
        let holdfast = ClusterOptions {
            nodes: 1,
            etcd: true,
            ..ClusterOptions::default()
        };
        let cluster = Cluster::start_with(holdfast).await.unwrap();
        let etcd = Etcd::start(options).await.unwrap();
        Self {
            source: etcd.endpoints().client_of(etcd.len() - 1).await.unwrap(),
            target: cluster.etcd().unwrap().client().await.unwrap(),
            etcd,
            cluster,
        }
    }

    async fn kvctl(&self, arguments: &[&str]) -> ProgramOutput {
        kvctl(&self.cluster.context_file(), arguments).await
    }

    async fn copy(&self, arguments: &[&str]) -> ProgramOutput {
        let endpoints = self.etcd.endpoints().urls.join(",");
        self.copy_from(&endpoints, &[&["--timeout=60s"], arguments].concat())
            .await
    }

    async fn copy_from(&self, endpoints: &str, arguments: &[&str]) -> ProgramOutput {
        let import = ["import", "--no-follow", "--from-etcd", endpoints];
        self.kvctl(&[&import, arguments].concat()).await
    }

    fn spawn(&self, arguments: &[&str]) -> Import {
        let mut command = Command::new(binaries::kvctl());
        command
            .env("HOLDFAST_CONTEXT", self.cluster.context_file())
            .args(["import", "--timeout=60s", "--from-etcd"])
            .arg(self.etcd.endpoints().urls.join(","))
            .args(arguments);
        Import(Process::spawn(&mut command, self.file("import.log", "").as_ref()).unwrap())
    }

    async fn follow(&self, arguments: &[&str]) -> Import {
        let import = self.spawn(arguments);
        import.says("following changes").await;
        import
    }

    fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.cluster.folder().join(name);
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// Writes to etcd, and returns the revision.
    async fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> i64 {
        let response = self.source.put(key, value, None).await.unwrap();
        response.header().unwrap().revision()
    }

    /// Writes `PREFIX0000`, `PREFIX0001` … in one revision.
    async fn put_many(&mut self, prefix: &str, keys: usize, value: &str) {
        let puts = (0..keys).map(|key| TxnOp::put(format!("{prefix}{key:04}"), value, None));
        self.source
            .txn(Txn::new().and_then(puts.collect::<Vec<_>>()))
            .await
            .unwrap();
    }

    async fn put_leased(&mut self, key: &str) -> i64 {
        let lease = self.source.lease_grant(600, None).await.unwrap().id();
        let options = PutOptions::new().with_lease(lease);
        self.source.put(key, "owner", Some(options)).await.unwrap();
        lease
    }

    /// The value in Holdfast.
    async fn value(&self, key: &str) -> Option<String> {
        let response = self.target.clone().get(key, None).await.unwrap();
        Some(response.kvs().first()?.value_str().unwrap().to_owned())
    }

    /// The number of keys in Holdfast.
    async fn count(&self) -> i64 {
        let options = GetOptions::new().with_all_keys().with_count_only();
        self.target
            .clone()
            .get("", Some(options))
            .await
            .unwrap()
            .count()
    }

    async fn wait_for(&self, key: &str, value: Option<&str>) {
        let has = || async { (self.value(key).await.as_deref() == value).then_some(()) };
        wait::until(key, TIMEOUT, has).await.unwrap();
    }

    async fn assert_equal(&self) {
        let (source, target) = (content(&self.source).await, content(&self.target).await);
        assert!(
            source == target,
            "{} and {} keys differ",
            source.len(),
            target.len()
        );
    }

    /// Starts etcd again after it was killed.
    async fn restart_etcd(&mut self) {
        self.etcd.run(0).unwrap();
        self.etcd.wait_until_converged().await.unwrap();
        self.source = self.etcd.endpoints().client().await.unwrap();
    }
}

impl Import {
    fn output(&self) -> String {
        fs::read_to_string(self.0.log()).unwrap()
    }

    async fn says(&self, text: &str) {
        let said = wait::until_true(text, TIMEOUT, || self.output().contains(text)).await;
        said.unwrap_or_else(|error| panic!("{error}: {}", self.output()));
    }

    async fn exit_code(&mut self) -> Option<i32> {
        let exited = wait::until("the exit", TIMEOUT, || std::future::ready(self.0.exited())).await;
        exited
            .unwrap_or_else(|error| panic!("{error}: {}", self.output()))
            .code()
    }

    async fn exits(mut self, code: i32, text: &str) {
        assert_eq!(self.exit_code().await, Some(code), "{}", self.output());
        assert!(self.output().contains(text), "{}", self.output());
    }

    async fn switch(mut self) {
        self.0.signal(Signal::INT);
        self.exits(0, "safe to switch").await;
    }
}

fn single_member() -> EtcdOptions {
    EtcdOptions {
        nodes: 1,
        tls: false,
        arguments: vec!["--max-txn-ops=10000".to_owned()],
        ..EtcdOptions::default()
    }
}

async fn content(client: &Client) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let all = Some(GetOptions::new().with_all_keys());
    let response = client.clone().get("", all).await.unwrap();
    let pairs = response.kvs().iter();
    pairs
        .map(|pair| (pair.key().to_vec(), pair.value().to_vec()))
        .collect()
}

const TIMEOUT: Duration = Duration::from_secs(60);
