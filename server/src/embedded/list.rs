//! Checks the settings that all replicas share.

use std::{collections::BTreeMap, net::SocketAddr};

use holdfast_kernel::{
    dir::configuration::is_wildcard,
    identity::authority::host_of,
    listed::{ReplicaList, default_name},
};
use holdfast_proto::limits;
use holdfast_seal::spelling::trimmed;

use super::BootstrapError;

/// The settings as the program gave them.
#[derive(Clone)]
pub(super) struct Shared {
    pub(super) secret: String,
    pub(super) addresses: Vec<String>,
}

impl Shared {
    /// Refuses a short secret. An existing replica may be from a release that has counted the characters around the secret.
    pub(super) fn check_secret(&self, has_replica: bool) -> Result<(), BootstrapError> {
        let length = trimmed(&self.secret).len();
        let may_be_earlier = has_replica && length > 0;
        let counted = if may_be_earlier {
            self.secret.len()
        } else {
            length
        };
        if counted < MIN_SECRET_CHARACTERS {
            return Err(BootstrapError::Short(length));
        }
        Ok(())
    }

    /// The list of the replica at the address `own`.
    pub(super) fn list(&self, own: &str) -> Result<ReplicaList, BootstrapError> {
        let addresses = lowest_first(&self.addresses)?;
        let own = own.to_owned();
        if !addresses.contains(&own) {
            let peers = addresses.join(", ");
            return Err(BootstrapError::NotListed { own, peers });
        }
        Ok(ReplicaList::new(&self.secret, addresses, own))
    }
}

/// Sorts host names as text, and after them IP addresses as numbers.
fn lowest_first(given: &[String]) -> Result<Vec<String>, BootstrapError> {
    let mut addresses = Vec::new();
    for address in given.iter().map(|address| address.trim().to_owned()) {
        if address.is_empty() {
            continue;
        }
        // Only a replica that is alone can let the system choose its port.
        let lacks_port = address.ends_with(":0") && given.len() > 1;
        if host_of(&address).is_none() || is_wildcard(&address) || lacks_port {
            return Err(BootstrapError::Address(addresses.len() + 1));
        }
        if addresses.contains(&address) {
            return Err(BootstrapError::Repeated(address));
        }
        addresses.push(address);
    }
    if addresses.len() > limits::MEMBERS {
        return Err(BootstrapError::TooMany(addresses.len()));
    }
    addresses.sort_by_key(|address| (address.parse::<SocketAddr>().ok(), address.clone()));
    Ok(addresses)
}

/// The default name, with a number if a member has taken that name to another address.
pub(super) fn free_name(address: &str, members: &BTreeMap<String, String>) -> String {
    let numbered = (2..).map(|number| default_name(&format!("{address}-{number}")));
    let mut names = std::iter::once(default_name(address)).chain(numbered);
    let free = names.find(|name| members.get(name).is_none_or(|theirs| theirs == address));
    free.expect("there are more numbers than members")
}

const MIN_SECRET_CHARACTERS: usize = 32;

#[cfg(test)]
mod tests {
    use holdfast_proto::NodeName;

    use super::*;

    fn list(addresses: &str) -> Result<Vec<String>, BootstrapError> {
        let shared = Shared {
            secret: "0123456789abcdef0123456789abcdef".to_owned(),
            addresses: addresses.split(',').map(str::to_owned).collect(),
        };
        Ok(shared.list("10.0.0.9:1")?.addresses)
    }

    #[test]
    fn order_and_spaces_do_not_change_a_list() {
        for given in ["10.0.0.9:1,10.0.0.10:1", "10.0.0.10:1, 10.0.0.9:1,\n"] {
            assert_eq!(list(given).unwrap(), ["10.0.0.9:1", "10.0.0.10:1"]);
        }
    }

    #[test]
    fn unusable_lists_are_refused() {
        for second in ["b", "b:0", "0.0.0.0:1", "http://b:1", "b:1 c:1"] {
            let given = format!("10.0.0.9:1,{second}");
            assert_eq!(list(&given), Err(BootstrapError::Address(2)));
        }
        assert!(matches!(list("a:1,a:1"), Err(BootstrapError::Repeated(_))));
        assert!(matches!(list("a:1"), Err(BootstrapError::NotListed { .. })));
        let many: Vec<_> = (0..=limits::MEMBERS)
            .map(|host| format!("h{host}:1"))
            .collect();
        assert_eq!(
            list(&many.join(",")),
            Err(BootstrapError::TooMany(many.len()))
        );
    }

    #[test]
    fn each_address_gives_a_valid_name_of_its_own() {
        let long = "store.".repeat(12);
        let addresses = [
            "[::1]:1",
            "DB_1.example:1",
            &format!("{long}a:1"),
            &format!("{long}b:1"),
        ];
        let names = addresses.map(|address| default_name(address).parse::<NodeName>().unwrap());
        assert_eq!(names[1].as_str(), "db-1-example-1");
        assert_ne!(names[2], names[3]);
        let member_at = |address: &str| [("a-1".to_owned(), address.to_owned())].into();
        assert_eq!(free_name("a:1", &member_at("a:1")), "a-1");
        assert_eq!(free_name("a:1", &member_at("b:1")), "a-1-2");
    }
}
