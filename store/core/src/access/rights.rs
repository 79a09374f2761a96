//! The effective rules of one identity, and access decisions.
//!
//! A range is allowed if one allowing rule covers all of it and no denying rule overlaps it; otherwise a
//! partial result would look complete. Decisions do not allocate, and capabilities that are allowed
//! for all keys are decided by a single bit.

use std::{fmt, ops::Bound, sync::Arc};

use bytes::Bytes;
use holdfast_proto::{
    KeyRange,
    access::{Capabilities, Capability, Rule},
};

use super::Role;

/// The effective rights of one identity.
#[derive(Clone, Debug, Default)]
pub struct Rights {
    /// Allowed for all keys, without any denying rule and without a required reason.
    everywhere: Capabilities,
    /// Allowed for some keys, ignoring denying rules.
    somewhere: Capabilities,
    rules: Vec<GrantedRule>,
    is_revoked: bool,
    is_only_certificate_revoked: bool,
}

/// A rule granted through a role.
#[derive(Clone, Debug)]
pub struct GrantedRule {
    /// The role that contains the rule.
    pub role: Arc<str>,
    /// Index of the rule in the role.
    pub index: usize,
    /// The rule.
    pub rule: Rule,
    /// The rule's capabilities and those that they imply.
    capabilities: Capabilities,
    /// The rule's keys for this identity. A rule with several ranges is granted once for each.
    range: KeyRange,
}

/// What an access decision is about.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// The whole cluster.
    Cluster,
    /// One key.
    Key(&'a [u8]),
    /// A range of keys.
    Range(&'a KeyRange),
}

/// The result of an access decision.
#[derive(Clone, Copy, Debug)]
pub struct Decision<'a> {
    /// Whether access is allowed.
    pub allowed: bool,
    /// The rule that decided. `None`: no rule applies, so access is denied.
    pub by: Option<&'a GrantedRule>,
    /// Access is allowed only with a reason.
    pub reason_required: bool,
}

impl Rights {
    /// Combines the rules of several roles for the identity with this name.
    pub fn of<'a>(name: &str, roles: impl IntoIterator<Item = &'a Role>) -> Self {
        let rules: Vec<GrantedRule> = roles
            .into_iter()
            .flat_map(|role| {
                let rules = role.rules().iter().enumerate();
                rules.flat_map(move |(index, rule)| {
                    let ranges = rule.ranges_for(name).into_iter();
                    ranges.map(move |range| GrantedRule {
                        role: role.name().clone(),
                        index,
                        capabilities: implied(rule),
                        rule: rule.clone(),
                        range,
                    })
                })
            })
            .collect();
        let mut allowed = Capabilities::default();
        let mut somewhere = Capabilities::default();
        let mut restricted = Capabilities::default();
        for granted in &rules {
            let rule = &granted.rule;
            if rule.is_deny() || rule.is_reason_required() {
                restricted = restricted.union(granted.capabilities);
            } else if granted.covers(Target::Cluster) {
                allowed = allowed.union(granted.capabilities);
            }
            if !rule.is_deny() {
                somewhere = somewhere.union(granted.capabilities);
            }
        }
        Self {
            everywhere: allowed.without(restricted),
            somewhere,
            rules,
            ..Self::default()
        }
    }

    /// The rights of a revoked identity: none.
    pub fn revoked() -> Self {
        Self {
            is_revoked: true,
            ..Self::default()
        }
    }

    /// The rights with a revoked certificate: none.
    pub(super) fn of_revoked_certificate() -> Self {
        Self {
            is_only_certificate_revoked: true,
            ..Self::revoked()
        }
    }

    /// Whether the identity or its certificate was revoked.
    pub fn is_revoked(&self) -> bool {
        self.is_revoked
    }

    /// Whether the identity can continue with another certificate.
    pub fn is_only_certificate_revoked(&self) -> bool {
        self.is_only_certificate_revoked
    }

    /// The keys for which a capability is allowed, as sorted and disjoint ranges of which each is allowed as a whole.
    pub fn ranges(&self, capability: Capability) -> Vec<KeyRange> {
        let outermost = |deny: bool| {
            let rules = self.rules.iter().filter(|granted| {
                granted.capabilities.contains(capability) && granted.rule.is_deny() == deny
            });
            let mut ranges: Vec<_> = rules.map(|granted| granted.range.clone()).collect();
            ranges.sort_by(|one, other| {
                let wider_first = one.is_within(other).cmp(&other.is_within(one));
                one.start().cmp(other.start()).then(wider_first)
            });
            // The ranges of rules are nested or disjoint.
            ranges.dedup_by(|later, earlier| later.is_within(earlier));
            ranges
        };
        let (denied, mut ranges) = (outermost(true), Vec::new());
        for allowed in outermost(false) {
            let mut rest = Some(allowed.start().clone());
            for hole in denied.iter().filter(|hole| hole.overlaps(&allowed)) {
                let before = rest.map(|start| KeyRange::between(start, Some(hole.start().clone())));
                ranges.extend(before);
                rest = match hole.bounds() {
                    Some((_, Bound::Excluded(end))) => Some(Bytes::copy_from_slice(end)),
                    _ => None,
                };
            }
            ranges.extend(rest.map(|start| allowed.continue_from(start)));
        }
        ranges.retain(|range| range.bounds().is_some());
        ranges
    }

    /// The keys that are revealed only with a reason, if at all.
    pub fn reason_ranges(&self) -> impl Iterator<Item = &KeyRange> {
        let rules = self
            .rules
            .iter()
            .filter(|granted| granted.rule.is_reason_required());
        rules.map(|granted| &granted.range)
    }

    /// Whether nothing at all is allowed.
    pub fn are_empty(&self) -> bool {
        self.somewhere.is_empty()
    }

    /// Whether any of these capabilities may be allowed for some key. Checked before a request is decoded.
    #[inline]
    pub fn has_any(&self, capabilities: Capabilities) -> bool {
        !self.somewhere.intersection(capabilities).is_empty()
    }

    /// Whether access is allowed. Faster than [`Rights::decide`], which also explains the decision.
    #[inline]
    pub fn allow(&self, capability: Capability, target: Target<'_>) -> bool {
        self.everywhere.contains(capability) || self.decide(capability, target).allowed
    }

    /// Decides and names the deciding rule: the first matching deny, or else the first matching allow. A
    /// reason is required if any matching allow requires one.
    ///
    /// Writing `approvals/KEY` is the right to approve changes of the key. A rule with a shorter prefix, such as a blanket
    /// `write:`, allows it only together with writing the key itself.
    pub fn decide(&self, capability: Capability, target: Target<'_>) -> Decision<'_> {
        let decision = self.decide_by(b"", capability, target);
        let (Capability::Write, Target::Key(key)) = (capability, target) else {
            return decision;
        };
        match key.strip_prefix(APPROVALS) {
            Some(approved) if decision.allowed => {
                let named = self.decide_by(APPROVALS, capability, target);
                if named.allowed {
                    named
                } else {
                    self.decide(capability, Target::Key(approved))
                }
            }
            _ => decision,
        }
    }

    /// Decides about approving a write or a deletion of a key. A rule below `approvals/` also denies it to those who may
    /// change the key alone.
    pub fn decide_approval(&self, capability: Capability, key: &[u8]) -> Decision<'_> {
        let own = self.decide(capability, Target::Key(key));
        let approval = [APPROVALS, key].concat();
        let approval = match self.decide_by(APPROVALS, Capability::Write, Target::Key(&approval)) {
            Decision { allowed: true, .. } => {
                self.decide(Capability::Write, Target::Key(&approval))
            }
            named => named,
        };
        let is_named = approval
            .by
            .is_some_and(|by| by.rule.prefix().starts_with(APPROVALS));
        if is_named && (!own.allowed || !approval.allowed) {
            approval
        } else {
            own
        }
    }

    /// Like [`Self::decide_approval`], for a proposal of one's own. A rule that denies writing `emergency/KEY` forbids it.
    pub fn decide_emergency(&self, capability: Capability, key: &[u8]) -> Decision<'_> {
        let emergency = [EMERGENCY, key].concat();
        match self.decide_by(EMERGENCY, Capability::Write, Target::Key(&emergency)) {
            denied @ Decision {
                allowed: false,
                by: Some(_),
                ..
            } => denied,
            _ => self.decide_approval(capability, key),
        }
    }

    /// Decides by the rules whose prefix begins with `folder`.
    fn decide_by(&self, folder: &[u8], capability: Capability, target: Target<'_>) -> Decision<'_> {
        let about = self.rules.iter().filter(|granted| {
            granted.capabilities.contains(capability) && granted.rule.prefix().starts_with(folder)
        });
        let mut allowing = None;
        let mut reason_required = false;
        for granted in about {
            if granted.rule.is_deny() {
                if granted.touches(target) {
                    return Decision {
                        allowed: false,
                        by: Some(granted),
                        reason_required: false,
                    };
                }
            } else if granted.covers(target) {
                reason_required |=
                    granted.rule.is_reason_required() && capability == Capability::Reveal;
                allowing = allowing.or(Some(granted));
            }
        }
        Decision {
            allowed: allowing.is_some(),
            by: allowing,
            reason_required,
        }
    }
}

/// The rule's capabilities, plus `create` with `write`, `list` where it allows `read`, and `delete` where it denies `write`:
/// a protected value must not disappear either.
fn implied(rule: &Rule) -> Capabilities {
    let has = |capability| rule.capabilities().contains(capability);
    let also = [
        (Capability::Create, has(Capability::Write)),
        (Capability::List, has(Capability::Read) && !rule.is_deny()),
        (Capability::Delete, has(Capability::Write) && rule.is_deny()),
    ];
    let also = also.into_iter().filter_map(|(one, is)| is.then_some(one));
    rule.capabilities().union(also.collect())
}

/// `rule 1 of role app (allow read:app/)`
impl fmt::Display for GrantedRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (place, role, rule) = (self.index + 1, &self.role, &self.rule);
        write!(f, "rule {place} of role {role} ({rule})")
    }
}

impl GrantedRule {
    fn covers(&self, target: Target<'_>) -> bool {
        match target {
            Target::Cluster => self.range.start().is_empty(),
            Target::Key(key) => self.range.contains(key),
            Target::Range(range) => range.is_within(&self.range),
        }
    }

    fn touches(&self, target: Target<'_>) -> bool {
        match target {
            Target::Cluster => true,
            Target::Key(key) => self.range.contains(key),
            Target::Range(range) => range.overlaps(&self.range),
        }
    }
}

/// Rules below this prefix grant approvals.
pub const APPROVALS: &[u8] = b"approvals/";
/// Rules below this prefix forbid approvals of one's own proposals.
pub const EMERGENCY: &[u8] = b"emergency/";
