//! Counts the active groups of each service, and the values of its labels, in each metric family.
//!
//! All counts lie in one table, under hashes with a secret key. So a service takes no allocation,
//! and the memory is known even if every span names a new service.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

use tributary_model::{Family, Field, Group, LimitedLabel};

use crate::overflow::{OverflowLevel, is_of_model, overflow_weight};

/// The memory that a hash map of counts takes for each entry that it has capacity for, in bytes.
const ENTRY_BYTES: usize = 20;
const MAX_CANDIDATES: usize = 14_000;

/// The rule under which cardinality limiting has admitted a group to the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Admission {
    Ordinary,
    /// Admitted beyond a limit of its service, because its new label value has turned out to be
    /// frequent.
    Frequent,
    /// Admitted beyond a limit of its service for another reason: its span name is a template, its
    /// label values are known, or it has lost a label.
    Exception,
    Overflow(OverflowLevel),
}

#[derive(Debug, Default)]
pub(super) struct ServiceCounts(HashMap<u64, u32>);

/// The current cardinality of one group's service and labels, on which the group's admission
/// depends. Groups with long labels count several times.
pub(super) struct ServiceCount<'a> {
    pub(super) name: &'a str,
    /// The number of the service's groups that were admitted as [`Admission::Ordinary`].
    pub(super) groups: usize,
    /// The number of the service's groups that were admitted as exceptions, including frequent
    /// ones.
    pub(super) exceptions: usize,
    /// The number of the service's groups that were admitted as [`Admission::Frequent`].
    pub(super) frequent: usize,
    pub(super) labels: Vec<LabelCount<'a>>,
}

pub(super) struct LabelCount<'a> {
    pub(super) label: LimitedLabel<'a>,
    pub(super) values: usize,
    /// The hash that identifies this value of the label within its service.
    pub(super) key: u64,
    pub(super) is_new_value: bool,
}

/// Counts the spans of a tenant's refused label values, to find those that are frequent. Rare
/// values are evicted when the map is full.
#[derive(Debug, Default)]
pub(super) struct Candidates(HashMap<u64, u32>);

/// What [`ServiceCounts`] reads from an encoded group.
struct ParsedGroup<'a> {
    service_name: &'a str,
    /// The hash of the tenant, the family and the service.
    service_key: u64,
    labels: Vec<(LimitedLabel<'a>, &'a str)>,
}

impl ServiceCounts {
    pub(super) fn for_group<'a>(&self, tenant: u32, encoded: &'a [u8]) -> ServiceCount<'a> {
        let ParsedGroup { service_name, service_key, labels } = self.parse(tenant, encoded);
        let get = |key| self.0.get(&key).map_or(0, |count| *count as usize);
        let admitted_as = |admission: Admission| get(self.key((service_key, admission)));
        let labels = labels.into_iter().map(|(label, value)| {
            let label_key = self.key((service_key, label));
            let key = self.key((label_key, value));
            LabelCount { label, values: get(label_key), key, is_new_value: get(key) == 0 }
        });
        let frequent = admitted_as(Admission::Frequent);
        ServiceCount {
            name: service_name,
            groups: admitted_as(Admission::Ordinary),
            exceptions: frequent + admitted_as(Admission::Exception),
            frequent,
            labels: labels.collect(),
        }
    }

    /// Updates the counts of a group's service and labels. `sign` is 1 to add the group, and -1 to
    /// remove it.
    pub(super) fn update(&mut self, tenant: u32, encoded: &[u8], admission: Admission, sign: i32) {
        let has_no_service = Family::from_encoded(encoded) == Some(Family::Otlp);
        if has_no_service || matches!(admission, Admission::Overflow(_)) {
            return;
        }
        let ParsedGroup { service_key, labels, .. } = self.parse(tenant, encoded);
        self.change(self.key((service_key, admission)), sign * overflow_weight(encoded) as i32);
        for (label, value) in labels {
            let label_key = self.key((service_key, label));
            if self.change(self.key((label_key, value)), sign) {
                self.change(label_key, sign);
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.capacity() * ENTRY_BYTES
    }

    /// Adds `by` to a count. Returns true if the count was zero before, or is zero now.
    fn change(&mut self, key: u64, by: i32) -> bool {
        let before = self.0.remove(&key).unwrap_or(0);
        let after = before.saturating_add_signed(by);
        if after > 0 {
            self.0.insert(key, after);
        }
        before == 0 || after == 0
    }

    fn parse<'a>(&self, tenant: u32, encoded: &'a [u8]) -> ParsedGroup<'a> {
        let mut service = "";
        let mut labels = Vec::new();
        let family = Group::read_fields(encoded, |field, value| match field {
            Field::Service => service = value,
            _ => labels.extend(LimitedLabel::for_field(field).map(|label| (label, value))),
        });
        let family = family.unwrap_or_default();
        labels.retain(|(label, _)| !is_of_model(&family, label.0));
        let service_key = self.key((tenant, family.tag(), service));
        ParsedGroup { service_name: service, service_key, labels }
    }

    fn key(&self, value: impl Hash) -> u64 {
        self.0.hasher().hash_one(value)
    }
}

impl Candidates {
    /// Adds `spans` to the count of the value with this key, and returns the new count.
    pub(super) fn add(&mut self, key: u64, spans: u32) -> usize {
        if self.0.len() >= MAX_CANDIDATES {
            self.0.retain(|_, spans| *spans > 1);
            while self.0.len() > MAX_CANDIDATES / 2 {
                for spans in self.0.values_mut() {
                    *spans /= 2;
                }
                self.0.retain(|_, spans| *spans > 0);
            }
        }
        let total = self.0.entry(key).or_default();
        *total = total.saturating_add(spans);
        *total as usize
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.capacity() * ENTRY_BYTES
    }
}
