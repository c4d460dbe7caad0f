//! The labels whose values a client chooses, and which a service with too many of them can lose.

use crate::spans::family::{Family, INSTANCE, NESTED, PEER, PEER_KIND};
use crate::spans::field::Field;
use crate::spans::group::Group;

/// The attribute that marks a group which has lost labels. OpenTelemetry's SDKs use the same name.
pub const OVERFLOW: &str = "otel.metric.overflow";

/// A label that cardinality limits can remove from a group: the span name, or a dimension by the
/// name of its attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LimitedLabel<'a>(pub &'a str);

impl<'a> LimitedLabel<'a> {
    pub const SPAN_NAME: Self = LimitedLabel("span name");

    pub fn for_field(field: Field<'a>) -> Option<Self> {
        match field {
            Field::SpanName => Some(Self::SPAN_NAME),
            Field::Dimension(NESTED | PEER_KIND | OVERFLOW) => None,
            Field::Dimension(attribute) => Some(LimitedLabel(attribute)),
            _ => None,
        }
    }

    pub fn field(self) -> Field<'a> {
        if self == Self::SPAN_NAME { Field::SpanName } else { Field::Dimension(self.0) }
    }

    /// Whether the limit `label_values` applies to this label. It does not to instances, peers and
    /// hosts. A service can have, or call, thousands of pods.
    pub fn has_value_limit(self) -> bool {
        !matches!(self.0, INSTANCE | PEER | "host.name")
    }

    /// Chooses the labels to remove from the new groups of a service that exceeds its share of
    /// groups: the label with the most values, and all that have at least half as many. Labels that
    /// aggregates keep are never chosen.
    pub fn largest(values: impl Iterator<Item = (Self, usize)> + Clone) -> Vec<Self> {
        let values = values.filter(|(label, _)| !label.is_kept_by_aggregates());
        let most = values.clone().map(|(_, values)| values).max().unwrap_or(0);
        values.filter(|(_, values)| 2 * values >= most).map(|(label, _)| label).collect()
    }

    pub fn is_kept_by_aggregates(self) -> bool {
        Family::Peers.keeps_dimension(self.0)
    }

    pub fn remove_from(self, group: &mut Group) {
        if self != Self::SPAN_NAME {
            group.dimensions.remove(self.0);
            return;
        }
        // A peer about which a span says nothing is named after the span.
        let unnamed = format!("{}/", group.service);
        if group.dimensions.get(PEER).is_some_and(|peer| peer.starts_with(&unnamed))
            && group.dimensions.get(PEER_KIND).is_none()
        {
            group.dimensions.remove(PEER);
        }
        group.span_name.clear();
    }
}
