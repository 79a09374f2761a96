//! The fields of `node.toml` as they stand in the file.

use holdfast_proto::NodeId;
use holdfast_seal::Protector;
use serde::{Deserialize, Serialize};

use super::{
    BackupSettings, ConfigurationError, DEFAULT_ARCHIVE_AFTER_BYTES, FORMAT, NodeConfiguration,
    Timing,
};

/// `node.toml` as it stands in the file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeFile {
    format: i64,
    cluster: String,
    cluster_name: String,
    name: String,
    id: u64,
    listen: String,
    advertise: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    http: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    etcd: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    etcd_plaintext: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    witness: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    founder: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_protector: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    worker_threads: Option<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    archive_after_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "is_default")]
    timing: Timing,
    #[serde(default, skip_serializing_if = "is_default")]
    backup: BackupSettings,
}

impl NodeFile {
    pub(super) fn into_configuration(self) -> Result<NodeConfiguration, ConfigurationError> {
        let name = self.name.parse().map_err(|_| ConfigurationError::Setting {
            setting: "name",
            value: self.name.clone(),
            advice: "1 to 63 of a-z, 0-9 and '-'",
        })?;
        let configuration = NodeConfiguration {
            cluster_id: self.cluster,
            cluster_name: self.cluster_name,
            name,
            id: NodeId(self.id),
            listen: self.listen,
            advertise: self.advertise,
            http: self.http,
            etcd: self.etcd,
            etcd_plaintext: self.etcd_plaintext,
            witness: self.witness,
            founder: self.founder,
            key_protector: match self.key_protector {
                None => Protector::File,
                Some(name) => Protector::from_name(&name).ok_or(ConfigurationError::Setting {
                    setting: "key_protector",
                    value: name,
                    advice: "file, secrets, passphrase or systemd",
                })?,
            },
            worker_threads: self.worker_threads,
            timing: without_old_default(self.timing),
            backup: self.backup,
            archive_after_bytes: self
                .archive_after_bytes
                .unwrap_or(DEFAULT_ARCHIVE_AFTER_BYTES),
        };
        configuration.check()?;
        Ok(configuration)
    }
}

impl From<&NodeConfiguration> for NodeFile {
    fn from(configuration: &NodeConfiguration) -> Self {
        let NodeConfiguration {
            cluster_id,
            cluster_name,
            name,
            id,
            listen,
            advertise,
            http,
            etcd,
            ..
        } = configuration.clone();
        Self {
            format: FORMAT,
            cluster: cluster_id,
            cluster_name,
            name: name.to_string(),
            id: id.0,
            listen,
            advertise,
            http,
            etcd,
            etcd_plaintext: configuration.etcd_plaintext,
            witness: configuration.witness,
            founder: configuration.founder,
            key_protector: match configuration.key_protector {
                Protector::File => None,
                protector => Some(protector.name().to_owned()),
            },
            worker_threads: configuration.worker_threads,
            archive_after_bytes: Some(configuration.archive_after_bytes)
                .filter(|bytes| *bytes != DEFAULT_ARCHIVE_AFTER_BYTES),
            timing: configuration.timing,
            backup: configuration.backup.clone(),
        }
    }
}

/// The text of the file with this value for a setting outside of tables. Everything else stays, also the comments.
pub(in crate::dir) fn with_setting(
    text: &str,
    setting: &str,
    value: impl Into<toml::Value>,
) -> String {
    let line = format!("{setting} = {}", value.into());
    let mut lines = Vec::from_iter(text.lines());
    let is_table = |line: &&str| line.trim_start().starts_with('[');
    let top = &lines[..lines.iter().position(is_table).unwrap_or(lines.len())];
    let sets = |name: &str| {
        let name_of = |line: &&str| line.split_once('=').is_some_and(|it| it.0.trim() == name);
        top.iter().position(name_of)
    };
    // Every file has an id.
    match (sets(setting), sets("id")) {
        (Some(place), _) => lines[place] = &line,
        (None, id) => lines.insert(id.map_or(0, |id| id + 1), &line),
    }
    lines.join("\n") + "\n"
}

/// Defaults are not written, so that later releases can change them.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Earlier releases wrote these two values into every file, so nobody chose them.
fn without_old_default(timing: Timing) -> Timing {
    match (timing.election_min_ms, timing.election_max_ms) {
        (60, 240) => Timing {
            heartbeat_ms: timing.heartbeat_ms,
            ..Timing::default()
        },
        _ => timing,
    }
}
