//! The committed code in `src/generated` is what `proto/` compiles to.
//!
//! After a change to a `.proto` file, `HOLDFAST_GENERATE=1 cargo test -p holdfast-proto --test generated`
//! writes it again.

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    fs,
    path::{Path, PathBuf},
};

use prost::Message as _;

const FILES: [&str; 22] = [
    "holdfast/v1/types.proto",
    "holdfast/v1/kv.proto",
    "holdfast/v1/watch.proto",
    "holdfast/v1/lease.proto",
    "holdfast/v1/lock.proto",
    "holdfast/v1/cluster.proto",
    "holdfast/v1/keyring.proto",
    "holdfast/v1/secrets.proto",
    "holdfast/v1/certificates.proto",
    "holdfast/v1/audit.proto",
    "holdfast/v1/access.proto",
    "holdfast/v1/fleet.proto",
    "holdfast/log/v1/record.proto",
    "holdfast/log/v1/raft.proto",
    "holdfast/log/v1/state.proto",
    "holdfast/log/v1/backup.proto",
    "holdfast/v1/backup.proto",
    "holdfast/v1/monitoring.proto",
    "holdfast/v1/escrow.proto",
    "holdfast/v1/rotation.proto",
    "holdfast/peer/v1/peer.proto",
    "holdfast/cache/v1/cache.proto",
];

/// The etcd v3 API. Its descriptors are separate, because it is served on its own listener.
const ETCD_FILES: [&str; 5] = [
    "etcd/kv.proto",
    "etcd/auth.proto",
    "etcd/rpc.proto",
    "etcd/v3lock.proto",
    "etcd/v3election.proto",
];

/// Messages that may contain a user's value or password. Their `Debug` is written by hand.
const REDACTED: [&str; 15] = [
    ".holdfast.v1.Value",
    ".holdfast.v1.SecretPutRequest",
    ".holdfast.v1.SecretTransactRequest",
    ".holdfast.v1.SecretValue",
    ".holdfast.v1.RevealResponse",
    ".holdfast.v1.RevealFolderResponse",
    ".holdfast.v1.CertificateImportRequest",
    ".mvccpb.KeyValue",
    ".etcdserverpb.PutRequest",
    ".etcdserverpb.Compare",
    ".etcdserverpb.AuthenticateRequest",
    ".etcdserverpb.AuthUserAddRequest",
    ".etcdserverpb.AuthUserChangePasswordRequest",
    ".v3electionpb.CampaignRequest",
    ".v3electionpb.ProclaimRequest",
];

const ADVICE: &str = "run `HOLDFAST_GENERATE=1 cargo test -p holdfast-proto --test generated`";

#[test]
fn generated_code_is_up_to_date() -> Result<(), Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let committed = root.join("src/generated");
    let fresh = tempfile::tempdir()?;
    compile(root, &FILES, fresh.path(), "descriptors.bin")?;
    compile(root, &ETCD_FILES, fresh.path(), "etcd_descriptors.bin")?;
    let expected = read_folder(fresh.path())?;
    if env::var_os("HOLDFAST_GENERATE").is_some() {
        fs::create_dir_all(&committed)?;
        for name in read_folder(&committed)?.keys() {
            fs::remove_file(committed.join(name))?;
        }
        for (name, content) in &expected {
            fs::write(committed.join(name), content)?;
        }
    }
    let found = read_folder(&committed)?;
    let names: Vec<_> = expected.keys().collect();
    assert_eq!(names, found.keys().collect::<Vec<_>>(), "{ADVICE}");
    for (name, content) in &expected {
        assert!(&found[name] == content, "{name:?} is outdated: {ADVICE}");
    }
    Ok(())
}

/// Compiles with protox, so that no `protoc` is needed.
fn compile(
    root: &Path,
    files: &[&str],
    out: &Path,
    descriptors_name: &str,
) -> Result<(), Box<dyn Error>> {
    const GRPC_ONLY: &str = "#[cfg(feature = \"grpc\")]";
    let descriptors = protox::compile(files, [root.join("proto")])?;
    fs::write(out.join(descriptors_name), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        .out_dir(out)
        .emit_rerun_if_changed(false)
        .bytes(".")
        .skip_debug(REDACTED)
        .codec_path("crate::codec::Codec")
        .client_mod_attribute(".", GRPC_ONLY)
        .server_mod_attribute(".", GRPC_ONLY)
        .compile_fds(descriptors)?;
    Ok(())
}

fn read_folder(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>, Box<dyn Error>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        files.insert(entry.file_name().into(), fs::read(entry.path())?);
    }
    Ok(files)
}
