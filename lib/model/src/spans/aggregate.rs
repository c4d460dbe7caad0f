//! Aggregates: sums of groups by service. The groups that an aggregate adds up are its *members*.
//!
//! An aggregate keeps the service, the kind, the status and the external labels of its members, and
//! the few dimensions that stay the same across operations, versions and pods. Dimensions are
//! chosen by the names of their labels, so a kept label has the same value in an aggregate as in
//! all its members, even if several attributes compete for its name.

use crate::batches::delta_set::{DeltaSet, GroupContent};
use crate::codec::{DecodeError, Reader, Writer};
use crate::labels::Labels;
use crate::spans::family::{Family, NESTED, PEER, PEER_KIND};
use crate::spans::group::{Group, GroupHead, GroupId};
use crate::spans::naming::label_char;
use crate::tenant::Tenant;

/// The labels of the dimensions that [`Family::Peers`] keeps. [`Family::Services`] keeps all but
/// the first two.
const KEPT_LABELS: [&str; 7] = [
    PEER,
    PEER_KIND,
    NESTED,
    "deployment_environment",
    "deployment_environment_name",
    "service_namespace",
    "k8s_namespace_name",
];

/// The labels whose values change with each deployment. Stored operation sums lack them, so no
/// label may ever be removed from this list (decision 0117).
pub const CHURNING_LABELS: [&str; 7] = [
    "service_version",
    "instance",
    "service_instance_id",
    "k8s_pod_name",
    "k8s_pod_uid",
    "container_id",
    "host_name",
];

impl Family {
    /// The family that has the aggregates of this family's groups.
    pub fn aggregate(&self) -> Option<Family> {
        match self {
            Family::Spans => Some(Family::Services),
            Family::Dependencies => Some(Family::Peers),
            _ => None,
        }
    }

    pub fn is_aggregate(&self) -> bool {
        matches!(self, Family::Services | Family::Peers)
    }

    /// Whether this family of aggregates keeps every dimension that has this label name.
    pub fn keeps_label(&self, label: &str) -> bool {
        self.kept_labels().contains(&label)
    }

    /// Whether this family of aggregates keeps the dimension that has this attribute name.
    pub fn keeps_dimension(&self, attribute: &str) -> bool {
        has_label_among(attribute, self.kept_labels())
    }

    fn kept_labels(&self) -> &'static [&'static str] {
        match self {
            Family::Services => &KEPT_LABELS[2..],
            Family::Peers => &KEPT_LABELS,
            _ => &[],
        }
    }
}

impl Group {
    /// The aggregate of which this group is a member.
    pub fn aggregate(&self) -> Option<Group> {
        let family = self.family.aggregate()?;
        let kept = self.dimensions.iter().filter(|(name, _)| family.keeps_dimension(name));
        let dimensions = Labels::from_pairs(kept);
        Some(Group {
            family,
            service: self.service.clone(),
            span_name: String::new(),
            kind: self.kind,
            status: self.status,
            dimensions,
            external: self.external.clone(),
        })
    }

    /// This group without the dimensions that become [`CHURNING_LABELS`].
    #[must_use]
    pub fn without_churning_labels(mut self) -> Group {
        self.dimensions.retain(|name| !has_label_among(name, &CHURNING_LABELS));
        self
    }

    /// Writes the encoded [aggregate](Group::aggregate) of an encoded group, without allocating.
    /// Returns false, and writes nothing, if the group has none.
    pub fn encode_aggregate(member: &[u8], w: &mut Writer) -> Result<bool, DecodeError> {
        let mut r = Reader::new(member);
        let GroupHead { family, service, kind, status, .. } = Group::read_head(&mut r)?;
        let Some(family) = family.aggregate() else { return Ok(false) };
        let mut dimensions = r.clone();
        let mut kept = 0;
        Labels::read(&mut r, |name, _| kept += u64::from(family.keeps_dimension(name)))?;
        family.encode(w);
        w.str(service);
        w.u8(kind as u8);
        w.u8(status as u8);
        w.varint_u64(kept);
        if kept > 0 {
            Labels::read(&mut dimensions, |name, value| {
                if family.keeps_dimension(name) {
                    w.str(name);
                    w.str(value);
                }
            })?;
        }
        // The external labels are all that is left.
        w.raw(r.raw(r.left())?);
        Ok(true)
    }

    /// The id of the aggregate of an encoded group. `None` if it has none, or cannot be decoded.
    pub fn aggregate_id(tenant: &Tenant, member: &[u8]) -> Option<GroupId> {
        let mut w = Writer::onto(Vec::with_capacity(member.len()));
        let has_aggregate = Group::encode_aggregate(member, &mut w).ok()?;
        if !has_aggregate {
            return None;
        }
        Some(GroupId::from_encoded(&mut GroupId::hasher(tenant), &w.into_bytes()))
    }
}

impl DeltaSet {
    /// Adds the aggregates of all groups, as an edge does when it flushes them. Aggregates that the
    /// set already has are replaced.
    #[must_use]
    pub fn with_aggregates(self) -> DeltaSet {
        let mut set = self.without_aggregates();
        for (tenant, content) in &mut set.tenants {
            for layout_content in content.layouts.values_mut() {
                let members: Vec<_> = layout_content.groups.keys().copied().collect();
                for member in members {
                    let member = &layout_content.groups[&member];
                    let Some(group) = member.group.aggregate() else { continue };
                    let windows = member.windows.clone();
                    let id = group.id(tenant);
                    layout_content.add(id, GroupContent { group, windows });
                }
            }
        }
        set
    }

    /// Removes all aggregates, and the layouts and tenants that had nothing else.
    #[must_use]
    pub fn without_aggregates(mut self) -> DeltaSet {
        self.tenants.retain(|_, content| {
            content.layouts.retain(|_, layout_content| {
                layout_content.groups.retain(|_, content| !content.group.family.is_aggregate());
                !layout_content.groups.is_empty()
            });
            !content.is_empty()
        });
        self
    }
}

fn has_label_among(attribute: &str, labels: &[&str]) -> bool {
    labels.iter().any(|label| attribute.chars().map(label_char).eq(label.chars()))
}

#[cfg(test)]
#[path = "aggregate_test.rs"]
mod tests;
