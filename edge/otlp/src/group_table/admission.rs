//! Cardinality limiting: decides whether a new group gets an entry of its own, loses a label, or
//! counts in an overflow group (decision 0091).
//!
//! A service may have as many groups as its tenant has free capacity for, so there is always
//! capacity for another service. Each of its labels may have a limited number of values. Beyond
//! either limit, the service gets *exceptions*: groups with frequent values, and groups without the
//! exploding label.

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Group, GroupId, LimitedLabel, OVERFLOW};
use tributary_span_names::ServiceTemplates;

use super::capacity::{TableCapacity, TenantCapacity};
use super::service_counts::{Admission, LabelCount, ServiceCount};
use super::table::{Interned, Table, volatile_family};
use crate::overflow::{OverflowLevel, overflow_group};

/// The number of spans after which a new value of an exploding label counts as frequent.
const FREQUENT_SPANS: usize = 10;
/// For every this many groups that a service has had admitted as frequent, a new label value needs
/// one more span to count as frequent. So ids that come in bursts cannot take the capacity of the
/// values that are really frequent.
const GROUPS_PER_FURTHER_SPAN: usize = 4;
/// The minimum number of values that a label needs to be blamed for the size of its service.
const MIN_GROWING_VALUES: usize = 8;

/// A group that a request needs.
#[derive(Clone, Copy, Debug)]
pub struct WantedGroup<'a> {
    pub id: GroupId,
    pub encoded: &'a [u8],
    /// The number of the group's spans in the request.
    pub spans: u32,
    /// True if the group's span name is a template, a route, or a name that is kept.
    pub has_template: bool,
}

impl<'a> From<(GroupId, &'a [u8])> for WantedGroup<'a> {
    fn from((id, encoded): (GroupId, &'a [u8])) -> Self {
        WantedGroup { id, encoded, spans: 1, has_template: false }
    }
}

enum Verdict<'a> {
    Admit(Admission),
    DropLabels(Vec<LimitedLabel<'a>>),
}

impl Table {
    pub(super) fn intern(
        &mut self,
        tenant: u32,
        wanted: WantedGroup<'_>,
        capacity: TableCapacity,
    ) -> Interned {
        let WantedGroup { id, encoded, .. } = wanted;
        if let Some(slot) = self.find(id) {
            return self.interned(slot, false);
        }
        let available = self.tenant_capacity(tenant, volatile_family(encoded), capacity);
        let service = self.services.for_group(tenant, encoded);
        match self.judge(tenant, wanted, &service, available) {
            Verdict::Admit(admission) => {
                let slot = self.add(tenant, id, encoded, admission);
                self.interned(slot, false)
            }
            Verdict::DropLabels(labels) => {
                let may_add = !labels.is_empty() && service.exceptions < available.free();
                let slot = self.slot_without(tenant, encoded, &labels, may_add);
                self.interned(slot, true)
            }
        }
    }

    fn judge<'a>(
        &mut self,
        tenant: u32,
        wanted: WantedGroup<'_>,
        service: &ServiceCount<'a>,
        available: TenantCapacity,
    ) -> Verdict<'a> {
        if available.in_table > 0 && self.remembered.has(wanted.id) {
            return Verdict::Admit(Admission::Ordinary);
        }
        let limits = self.tenant_limits.for_tenant(&self.tenants[tenant as usize]);
        let max_values = limits.label_values;
        let is_within_share = available.is_within_share(service.groups);
        let sizes = service.labels.iter().map(|count| (count.label, count.values));
        let largest = if is_within_share { Vec::new() } else { LimitedLabel::largest(sizes) };
        let restricted = limits.restricted.get(service.name).map_or(&[][..], Vec::as_slice);
        let is_exploding = |LabelCount { label, values, .. }: &LabelCount<'_>| {
            (*values >= max_values && label.has_value_limit())
                || largest.contains(label)
                || restricted.iter().any(|name| name == label.0)
        };
        let with_new_value = service.labels.iter().filter(|count| count.is_new_value);
        let mut new: Vec<_> = with_new_value.clone().filter(|count| is_exploding(count)).collect();
        if new.is_empty() && is_within_share {
            return Verdict::Admit(Admission::Ordinary);
        }
        if new.is_empty() {
            // With 200 operations and 25 versions, the smaller label can be the one that grows.
            let others = with_new_value.filter(|count| !count.label.is_kept_by_aggregates());
            new.extend(others.filter(|count| count.values >= MIN_GROWING_VALUES));
        }
        // The other half of the capacity for exceptions is for the groups that have lost a label.
        if 2 * service.exceptions >= available.free() {
            let labels: Vec<_> = new.iter().map(|new| new.label).collect();
            return Verdict::DropLabels(if labels.is_empty() { largest } else { labels });
        }

        let is_template =
            |new: &LabelCount<'_>| wanted.has_template && new.label == LimitedLabel::SPAN_NAME;
        let needed_spans = FREQUENT_SPANS + service.frequent / GROUPS_PER_FURTHER_SPAN;
        let candidates = &mut self.candidates[tenant as usize];
        let mut stays = |new: &LabelCount<'_>| {
            if is_template(new) {
                return new.values / 2 < max_values.saturating_add(ServiceTemplates::MAX_LEARNED);
            }
            new.values / 2 < max_values && candidates.add(new.key, wanted.spans) >= needed_spans
        };
        let rare: Vec<_> = new.iter().filter(|new| !stays(new)).map(|new| new.label).collect();
        if !rare.is_empty() {
            return Verdict::DropLabels(rare);
        }
        let is_frequent = !new.into_iter().all(is_template);
        Verdict::Admit(if is_frequent { Admission::Frequent } else { Admission::Exception })
    }

    /// Returns the index of the group that results from removing `labels` from an encoded group and
    /// marking it with `OVERFLOW`. If that group is missing, it is added if `may_add` is true.
    /// Otherwise an overflow group is used.
    fn slot_without(
        &mut self,
        tenant: u32,
        encoded: &[u8],
        labels: &[LimitedLabel<'_>],
        may_add: bool,
    ) -> u32 {
        let mut group = Group::decode(&mut Reader::new(encoded)).expect("a walker has encoded it");
        for label in labels {
            label.remove_from(&mut group);
        }
        group.dimensions.set(OVERFLOW, "true");
        let id = group.id(&self.tenants[tenant as usize]);
        match self.find(id) {
            Some(slot) => slot,
            None if may_add => self.add(tenant, id, &encode(&group), Admission::Exception),
            None => self.overflow_slot(tenant, group),
        }
    }

    /// Finds or adds the overflow group that stands for a group.
    fn overflow_slot(&mut self, tenant: u32, group: Group) -> u32 {
        let mut overflow = overflow_group(group);
        loop {
            let id = overflow.id(&self.tenants[tenant as usize]);
            if let Some(slot) = self.find(id) {
                return slot;
            }
            let level = OverflowLevel::for_group(&overflow);
            if self.usage[tenant as usize].overflow_groups[level as usize] < level.limit() {
                return self.add(tenant, id, &encode(&overflow), Admission::Overflow(level));
            }
            level.give_up(&mut overflow);
        }
    }
}

pub(crate) fn encode(group: &Group) -> Vec<u8> {
    let mut w = Writer::new();
    group.encode(&mut w);
    w.into_bytes()
}
