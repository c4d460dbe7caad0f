//! Counts the active groups of each service, and the values of its labels, in each metric family.
//!
//! All counts lie in one table, under hashes with a secret key. So a service takes no allocation,
//! and the memory is known even if every span names a new service.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

use tributary_model::{Family, Field, Group, LimitedLabel};

use crate::overflow::{OverflowLevel, overflow_weight};

use crate::overflow::is_of_model;

/// The memory for each unit of a map's capacity.
const ENTRY_BYTES: usize = 20;
const MAX_CANDIDATES: usize = 14_000;

/// Why a group is in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Admission {
    Ordinary,
    /// An exception for a new value that has turned out to be frequent.
    Frequent,
    /// Any other exception: a template, known values, or a group that has lost a label.
    Exception,
    Overflow(OverflowLevel),
}

#[derive(Debug, Default)]
pub(super) struct ServiceCounts(HashMap<u64, u32>);

/// The counts that concern one group. Groups with long labels count several times.
pub(super) struct ServiceCount<'a> {
    pub(super) name: &'a str,
    /// The ordinary groups.
    pub(super) groups: usize,
    /// All exceptions, and those among them that are frequent.
    pub(super) exceptions: usize,
    pub(super) frequent: usize,
    pub(super) labels: Vec<LabelCount<'a>>,
}

pub(super) struct LabelCount<'a> {
    pub(super) label: LimitedLabel<'a>,
    pub(super) values: usize,
    /// Identifies the group's value of the label in its service.
    pub(super) key: u64,
    pub(super) is_new_value: bool,
}

/// The spans of a tenant's values that were refused. Rare ones are forgotten when it is full.
#[derive(Debug, Default)]
pub(super) struct Candidates(HashMap<u64, u32>);

impl ServiceCounts {
    pub(super) fn of<'a>(&self, tenant: u32, encoded: &'a [u8]) -> ServiceCount<'a> {
        let (name, service, labels) = self.read(tenant, encoded);
        let get = |key| self.0.get(&key).map_or(0, |count| *count as usize);
        let admitted_as = |admission: Admission| get(self.key((service, admission)));
        let count = |(label, value)| {
            let of_label = self.key((service, label));
            let key = self.key((of_label, value));
            LabelCount { label, values: get(of_label), key, is_new_value: get(key) == 0 }
        };
        let frequent = admitted_as(Admission::Frequent);
        ServiceCount {
            name,
            groups: admitted_as(Admission::Ordinary),
            exceptions: frequent + admitted_as(Admission::Exception),
            frequent,
            labels: labels.into_iter().map(count).collect(),
        }
    }

    /// Adds a group with the `sign` 1, and removes it with -1.
    pub(super) fn update(&mut self, tenant: u32, encoded: &[u8], admission: Admission, sign: i32) {
        let has_no_service = Family::from_encoded(encoded) == Some(Family::Otlp);
        if has_no_service || matches!(admission, Admission::Overflow(_)) {
            return;
        }
        let (_, service, labels) = self.read(tenant, encoded);
        self.change(self.key((service, admission)), sign * overflow_weight(encoded) as i32);
        for (label, value) in labels {
            let of_label = self.key((service, label));
            if self.change(self.key((of_label, value)), sign) {
                self.change(of_label, sign);
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.capacity() * ENTRY_BYTES
    }

    /// Returns whether the count was zero, or is now.
    fn change(&mut self, key: u64, by: i32) -> bool {
        let before = self.0.remove(&key).unwrap_or(0);
        let after = before.saturating_add_signed(by);
        if after > 0 {
            self.0.insert(key, after);
        }
        before == 0 || after == 0
    }

    /// Returns a group's service, the key of that, and the group's labels with their values.
    fn read<'a>(
        &self,
        tenant: u32,
        encoded: &'a [u8],
    ) -> (&'a str, u64, Vec<(LimitedLabel<'a>, &'a str)>) {
        let mut service = "";
        let mut labels = Vec::new();
        let family = Group::read_fields(encoded, |field, value| match field {
            Field::Service => service = value,
            _ => labels.extend(LimitedLabel::of(field).map(|label| (label, value))),
        });
        let family = family.unwrap_or_default();
        labels.retain(|(label, _)| !is_of_model(&family, label.0));
        (service, self.key((tenant, family.tag(), service)), labels)
    }

    fn key(&self, of: impl Hash) -> u64 {
        self.0.hasher().hash_one(of)
    }
}

impl Candidates {
    /// Returns the spans of the value so far.
    pub(super) fn add(&mut self, key: u64, spans: u32) -> usize {
        if self.0.len() >= MAX_CANDIDATES {
            self.0.retain(|_, spans| *spans > 1);
            while self.0.len() > MAX_CANDIDATES / 2 {
                self.0.values_mut().for_each(|spans| *spans /= 2);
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
