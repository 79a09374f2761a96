//! What the tests of whole clusters share.
//!
//! * [`harness`] starts programs, stops them and breaks their network.
//! * [`load`] runs clients that record a [`history`], and [`checker`] compares that with what the store
//!   guarantees. [`scenario`] combines them: a cluster, load, a fault, and the checks.
//! * [`etcd`] compares the etcd API with etcd.
//! * [`leak`] searches files, processes and packets for secrets.
//!
//! The tests themselves are in `tests/tests`, the benchmarks in `tests/src/bin`.

pub mod checker;
pub mod etcd;
pub mod figures;
pub mod harness;
pub mod history;
pub mod leak;
pub mod load;
pub mod machine;
pub mod nightly;
pub mod operator;
pub mod recovery;
pub mod releases;
pub mod scenario;

// It turns on features of other crates; see Cargo.toml.
use proptest as _;
// They bring a protoc for the build script of etcd-client; see .cargo/protoc.
#[cfg(all(target_os = "linux", target_arch = "aarch64"))]
use protoc_bin_vendored_linux_aarch_64 as _;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
use protoc_bin_vendored_linux_x86_64 as _;
