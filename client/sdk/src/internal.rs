//! What only Holdfast's own programs and tests need. Any release may change it.

#[cfg(target_os = "linux")]
pub mod local_node;
#[cfg(feature = "formats")]
pub mod origin;
mod own_handles;
pub mod services;
pub mod spelling;

pub use self::own_handles::OwnHandles;
pub use crate::{
    cache::{
        last_good::{LastGood, Trial},
        replica::ReplicaCaches,
        state::SavedState,
    },
    held_keys::{HeldKey, HeldKeys, key_marks::KeyMarks},
    kv::{
        history::{PastTime, RangeHistory},
        read::Pages,
    },
    transport::{carrier::InProcess, circuit::jittered, member_file::MemberFile},
};

/// What the agent needs to forward requests.
pub mod forward {
    pub use crate::{
        client::forward::{BytesCodec, Forwarding, NotForwarded, refusal},
        kv::entry::to_wire,
    };
}
