//! Types that cover serde's data model, and their generated values. The laws of saving in `tests/sdk-user` use them too.

use std::{collections::BTreeMap, fmt::Debug};

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub(super) trait Generate {
    fn generate(random: &mut StdRng) -> Self;
}

/// The type of a configuration.
pub(super) trait Settings:
    Generate + Debug + PartialEq + Serialize + DeserializeOwned + JsonSchema + Send + Sync + 'static
{
}

macro_rules! structs {
    ($($(#[$outer:meta])* $name:ident { $($(#[$inner:meta])* $field:ident: $type:ty,)* })*) => {$(
        #[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        $(#[$outer])*
        pub(super) struct $name { $($(#[$inner])* $field: $type,)* }

        impl Generate for $name {
            fn generate(random: &mut StdRng) -> Self {
                Self { $($field: any(random),)* }
            }
        }

        impl Settings for $name {}
    )*};
}

/// Each has three variants with fields, and those that are listed.
macro_rules! enums {
    ($($(#[$outer:meta])* $name:ident { $($variant:ident $(($($type:ty),*))?),* })*) => {$(
        #[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
        $(#[$outer])*
        enum $name {
            Disk { path: String, timeout: u32 },
            Remote { bucket: String, secure: bool, timeout: u32 },
            Cache { bytes: u32 },
            $($variant $(($($type),*))?),*
        }

        impl Generate for $name {
            fn generate(random: &mut StdRng) -> Self {
                let mut all = vec![
                    Self::Disk { path: any(random), timeout: any(random) },
                    Self::Remote { bucket: any(random), secure: any(random), timeout: any(random) },
                    Self::Cache { bytes: any(random) },
                    $(Self::$variant $(($(any::<$type>(random)),*))?),*
                ];
                all.swap_remove(random.random_range(0..all.len()))
            }
        }
    )*};
}

structs! {
    Plain {
        text: String,
        signed: i64,
        ratio: f64,
        flag: bool,
        letter: char,
        host: Host,
        pair: (u16, String),
        #[serde(default)]
        level: u16,
        hosts: Vec<Host>,
        ports: Vec<Option<u16>>,
        rates: BTreeMap<String, u32>,
        pages: BTreeMap<u16, String>,
        #[serde(alias = "old_pool")]
        pool: Pool,
        spare: Option<Pool>,
        pools: Vec<Pool>,
        tenants: BTreeMap<Host, BTreeMap<String, Pool>>,
        #[serde(alias = "old_server")]
        server: Server,
    }
    Pool {
        size: Option<u32>,
        #[serde(alias = "old_limit")]
        limit: Option<u32>,
    }
    Server {
        user: String,
        port: u16,
    }
    Enums {
        external: External,
        internal: Internal,
        strict_internal: StrictInternal,
        adjacent: Adjacent,
        tag_first: TagFirst,
        untagged: Untagged,
        twin: Untagged,
        optional: Vec<Option<Untagged>>,
        strict_untagged: StrictUntagged,
        flat_external: FlatExternal,
        flat_untagged: FlatUntagged,
        listed: Vec<Internal>,
    }
    FlatExternal {
        id: u16,
        #[serde(flatten)]
        storage: Fields,
    }
    FlatUntagged {
        #[serde(flatten)]
        server: Server,
        #[serde(flatten)]
        storage: UntaggedFields,
    }
    /// Serde reads all fields from its buffer.
    FlatPlain {
        #[serde(flatten)]
        all: Plain,
    }
    FlatEnums {
        #[serde(flatten)]
        all: Enums,
    }
    /// Serde reads one part after the other, whatever the order of the keys.
    FlatParts {
        #[serde(flatten)]
        pool: Pool,
        #[serde(flatten)]
        server: Server,
    }
    FlatChoices {
        #[serde(flatten)]
        storage: Fields,
        #[serde(flatten)]
        fallback: Adjacent,
        #[serde(flatten)]
        transport: Transport,
    }
    /// Its schema has one list of variants for each enum.
    FlatKinds {
        #[serde(flatten)]
        transport: Transport,
        #[serde(flatten)]
        storage: UntaggedFields,
    }
    FlatMap {
        id: u16,
        #[serde(flatten)]
        server: Option<Server>,
        #[serde(flatten)]
        others: BTreeMap<String, String>,
    }
    /// What only some formats can hold.
    Wide {
        large: u64,
        nothing: (),
        choice: Nullable,
        limit: Option<Unlimited>,
        members: BTreeMap<String, ()>,
    }
}

enums! {
    External { Memory, Port(u16), Range(u16, u16) }
    Fields {}
    Nullable { Limit(Option<u16>), Pool(Pool) }
    #[serde(tag = "kind")]
    Internal { Memory, Server(Server) }
    #[serde(tag = "kind", deny_unknown_fields)]
    StrictInternal {}
    #[serde(tag = "kind", content = "content")]
    Adjacent { Memory, Port(u16), Range(u16, u16) }
    #[serde(tag = "kind", content = "value", deny_unknown_fields)]
    TagFirst { Memory, Port(u16), Pool(Server) }
    #[serde(untagged)]
    Untagged { Port(u16), Server(Server) }
    #[serde(untagged)]
    UntaggedFields {}
    #[serde(untagged, deny_unknown_fields)]
    StrictUntagged {}
}

/// Its variants have other names than those of [`Fields`].
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
enum Transport {
    Tcp { port: u16 },
    Socket(u16),
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
struct Host(String);

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
struct Unlimited(f64);

macro_rules! generate {
    ($($type:ty = $generate:expr;)*) => {$(
        impl Generate for $type {
            fn generate(random: &mut StdRng) -> Self {
                let generate: fn(&mut StdRng) -> Self = $generate;
                generate(random)
            }
        }
    )*};
}

generate! {
    () = |_| ();
    bool = |random| random.random();
    // Few values, so that fields of different types often have the same.
    u16 = |random| *[0, 7, 80, u16::MAX].choose(random).unwrap();
    u32 = |random| any::<u16>(random).into();
    u64 = |random| random.random();
    i64 = |random| random.random();
    f64 = |random| {
        let of_any_size = Some(f64::from_bits(random.random())).filter(|it| it.is_finite());
        let all = [of_any_size.unwrap_or(f64::MIN_POSITIVE), random.random_range(-1e6..1e6), any::<u16>(random).into()];
        *all.choose(random).unwrap()
    };
    char = |random| *['7', '/', random.random()].choose(random).unwrap();
    String = |random| {
        let pieces = [
            "80", "7", "0", "true", "1.10", "/", "@", "%", "%2F", "%25", "%zz", "@node:n1", ".", "~", " ", "\n", "\0",
            "ü", "api", &any::<char>(random).to_string(),
        ];
        let count = *[0, 1, 1, 1, 2, 3].choose(random).unwrap();
        (0..count).map(|_| *pieces.choose(random).unwrap()).collect()
    };
    Host = |random| Host(any(random));
    Transport = |random| if any(random) { Transport::Tcp { port: any(random) } } else { Transport::Socket(any(random)) };
    Unlimited = |_| Unlimited(f64::INFINITY);
    (u16, String) = |random| (any(random), any(random));
}

impl<T: Generate> Generate for Option<T> {
    fn generate(random: &mut StdRng) -> Self {
        any::<bool>(random).then(|| any(random))
    }
}

impl<T: Generate> Generate for Vec<T> {
    fn generate(random: &mut StdRng) -> Self {
        let count = random.random_range(0..3);
        (0..count).map(|_| any(random)).collect()
    }
}

impl<K: Generate + Ord, V: Generate> Generate for BTreeMap<K, V> {
    fn generate(random: &mut StdRng) -> Self {
        let names = any::<Vec<K>>(random).into_iter();
        names.map(|name| (name, any(random))).collect()
    }
}

pub(super) fn any<T: Generate>(random: &mut StdRng) -> T {
    T::generate(random)
}
