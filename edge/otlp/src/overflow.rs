//! Overflow groups, in which the spans of a group count if the table has no capacity for it.
//!
//! An overflow group keeps the labels that aggregates have, so that the totals of each service,
//! environment and peer stay exact. Clients choose the values of these labels too, so the number of
//! overflow groups is limited as well. Each [`OverflowLevel`] has its own limit, and a group that
//! finds its level full gives up the label that put it there. So addresses that come and go can use
//! up only the capacity for addresses.

use tributary_model::{Family, Group, ModelLabel, NESTED, OVERFLOW, PEER, PEER_KIND};

/// The size of an encoded group, in bytes, for which it counts once against a limit. A group of
/// 1,200 bytes counts three times.
const WEIGHT_BYTES: usize = 512;

/// How specific an overflow group is, by the most specific label that it still has. Each level has
/// its own limit. A group that finds its level full gives up that label, and moves to a later
/// level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum OverflowLevel {
    /// The group has a peer that is an address.
    Address,
    /// The group has any other peer, such as a database or a queue.
    NamedPeer,
    /// The group has no peer, but has a dimension such as an environment, a namespace or a model.
    Environment,
    Service,
    /// The last level: the group has only labels whose values clients do not choose freely, such as
    /// the kind and the status.
    Tenant,
}

impl OverflowLevel {
    pub(crate) const COUNT: usize = OverflowLevel::Tenant as usize + 1;

    pub(crate) fn for_group(overflow: &Group) -> Self {
        let has = |name| overflow.dimensions.get(name).is_some();
        if has(PEER_KIND) {
            OverflowLevel::NamedPeer
        } else if has(PEER) {
            OverflowLevel::Address
        } else if overflow.dimensions.iter().any(|(name, _)| !is_always_kept(name)) {
            OverflowLevel::Environment
        } else if overflow.service.is_empty() {
            OverflowLevel::Tenant
        } else {
            OverflowLevel::Service
        }
    }

    /// The maximum number of a tenant's overflow groups at this level, as [`overflow_weight`]
    /// counts them.
    pub(crate) fn limit(self) -> usize {
        match self {
            OverflowLevel::Address | OverflowLevel::NamedPeer => 2_000,
            OverflowLevel::Environment | OverflowLevel::Service => 5_000,
            OverflowLevel::Tenant => usize::MAX,
        }
    }

    /// Removes the labels that put an overflow group at this level.
    pub(crate) fn give_up(self, overflow: &mut Group) {
        match self {
            OverflowLevel::Address | OverflowLevel::NamedPeer => {
                overflow.dimensions.retain(|name| name != PEER && name != PEER_KIND);
            }
            OverflowLevel::Environment => overflow.dimensions.retain(is_always_kept),
            OverflowLevel::Service | OverflowLevel::Tenant => overflow.service.clear(),
        }
    }
}

/// The most specific overflow group that can stand for a group.
pub(crate) fn overflow_group(mut group: Group) -> Group {
    let has_peer = group.family == Family::Dependencies;
    let family = group.family.clone();
    group.span_name.clear();
    group.dimensions.retain(|name| {
        Family::Services.keeps_dimension(name)
            || (has_peer && (name == PEER || name == PEER_KIND))
            || is_of_model(&family, name)
    });
    // A dimension with this name could have any value, and no level would limit it.
    if group.dimensions.get(NESTED).is_some_and(|value| value != "true") {
        group.dimensions.remove(NESTED);
    }
    group.dimensions.set(OVERFLOW, "true");
    group
}

/// Whether a dimension is needed for the cost or the error rate of a language model. Cardinality
/// limits keep such a dimension, even in overflow groups, unless their `OverflowLevel` is full.
pub(crate) fn is_of_model(family: &Family, dimension: &str) -> bool {
    matches!(family, Family::Sum(_) | Family::Model(_))
        && (ModelLabel::PRICE_DIMENSIONS.contains(&dimension) || dimension == ModelLabel::STATUS)
}

/// The number of times that an encoded group counts against a limit. Groups with long labels count
/// several times, so that the limits also bound the memory.
pub(crate) fn overflow_weight(encoded: &[u8]) -> usize {
    encoded.len().div_ceil(WEIGHT_BYTES)
}

fn is_always_kept(dimension: &str) -> bool {
    dimension == OVERFLOW || dimension == NESTED
}
