//! What no running system tells about well-known units. `docs/reference/stock-services.md` lists the same.

use holdfast_app::Definition;

/// The facts about the units with one pattern of names. An empty text means that there is none.
#[cfg_attr(windows, expect(dead_code, reason = "only systemd has these units"))]
pub(super) struct KnownUnit {
    /// Without `.service`. Each `*` stands for a part of the name, which `{1}` and `{2}` repeat in the check.
    pattern: &'static str,
    check: &'static str,
    /// The setting with which it answers UDP from the address that was asked.
    pub(super) udp_setting: &'static str,
    /// A value for `--grace`, if it would otherwise wait for its clients in each move.
    pub(super) grace: &'static str,
    /// A file that each node has generated, and without which its running service cannot be reloaded.
    pub(super) own_file: &'static str,
    /// Whether a reload leaves it with the earlier certificate.
    pub(super) keeps_certificate: bool,
    /// Whether it refuses a private key that a group may read.
    pub(super) refuses_shared_key: bool,
}

impl KnownUnit {
    /// One without any facts if the unit is not known.
    #[cfg(unix)]
    pub(super) fn of(unit: &str) -> &'static Self {
        let found = KNOWN.iter().find(|it| it.parts(unit).is_some());
        found.unwrap_or(&UNKNOWN)
    }

    /// What each `*` stands for in this name.
    fn parts<'a>(&self, unit: &'a str) -> Option<Vec<&'a str>> {
        let mut literals = self.pattern.split('*');
        let name = unit.strip_suffix(".service")?;
        let mut rest = name.strip_prefix(literals.next()?)?;
        let mut parts = Vec::new();
        for literal in literals {
            let (part, after) = match literal {
                "" => (rest, ""),
                _ => rest.split_once(literal)?,
            };
            parts.push(part);
            rest = after;
        }
        rest.is_empty().then_some(parts)
    }
}

/// The check of a unit. Names of units have no character that a shell interprets.
pub(super) fn check_of(unit: &str) -> Option<String> {
    let mut with_checks = KNOWN.iter().filter(|it| !it.check.is_empty());
    let (check, parts) = with_checks.find_map(|it| Some((it.check, it.parts(unit)?)))?;
    let fill = |check: String, (part, number)| check.replace(&format!("{{{number}}}"), part);
    Some(parts.into_iter().zip(1..).fold(check.to_owned(), fill))
}

/// Whether the check of an app consists of those of its units.
pub(super) fn has_known_check(definition: &Definition) -> bool {
    let known = Vec::from_iter(definition.units().filter_map(check_of));
    let mut checks = definition.check.iter().flat_map(|it| it.split(AND));
    checks.all(|check| known.iter().any(|it| it == check))
}

/// Joins the checks of several units.
pub(super) const AND: &str = " && ";

const fn with_check(pattern: &'static str, check: &'static str) -> KnownUnit {
    KnownUnit {
        pattern,
        check,
        ..UNKNOWN
    }
}

const UNKNOWN: KnownUnit = KnownUnit {
    pattern: "",
    check: "",
    udp_setting: "",
    grace: "",
    own_file: "",
    keeps_certificate: false,
    refuses_shared_key: false,
};

static KNOWN: [KnownUnit; 10] = [
    with_check("apache2", "apache2ctl -t"),
    with_check("haproxy", "haproxy -c -f /etc/haproxy/haproxy.cfg"),
    with_check(
        "kea-dhcp4-server",
        "runuser -u _kea -- kea-dhcp4 -t /etc/kea/kea-dhcp4.conf",
    ),
    KnownUnit {
        own_file: "rndc.key",
        ..with_check("named", "named-checkconf -z")
    },
    with_check("nginx", "nginx -t"),
    KnownUnit {
        udp_setting: "multihome",
        ..with_check("openvpn*@*", "")
    },
    with_check("php*-fpm", "php-fpm{1} -t"),
    KnownUnit {
        refuses_shared_key: true,
        ..with_check(
            "postgresql@*-*",
            "runuser -u postgres -- /usr/lib/postgresql/{1}/bin/postgres -D /etc/postgresql/{1}/{2} -C port",
        )
    },
    KnownUnit {
        grace: "3s",
        ..with_check("squid", "squid -k parse")
    },
    KnownUnit {
        udp_setting: "interface-automatic: yes",
        keeps_certificate: true,
        ..with_check("unbound", "unbound-checkconf")
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_the_name_reach_the_check() {
        assert_eq!(check_of("php8.2-fpm.service").unwrap(), "php-fpm8.2 -t");
        let of_database = check_of("postgresql@15-shop-eu.service").unwrap();
        assert!(of_database.ends_with("/15/bin/postgres -D /etc/postgresql/15/shop-eu -C port"));
        for other in [
            "nginx2.service",
            "nginx.socket",
            "postgresql.service",
            "openvpn@a.service",
        ] {
            assert_eq!(check_of(other), None, "{other}");
        }
    }
}
