//! A set of deltas and samples by tenant: the payload of a batch. Merging adds deltas up, in any
//! order and grouping.
//!
//! The encoding is canonical: it is sorted, equal sets have equal bytes, and it contains all
//! layouts, groups and label sets that it refers to. So a digest over the bytes tells whether two
//! sets are equal.
//!
//! Samples are not added up: of two values with the same timestamp, the first one is kept.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_128;

use crate::batches::section::{DELTA_SET_V1, Section, sections};
use crate::codec::{DecodeError, Reader, Writer};
use crate::labels::Labels;
use crate::sample::{Point, SeriesId};
use crate::sample_value::SampleValue;
use crate::spans::delta::Delta;
use crate::spans::group::{Group, GroupId};
use crate::spans::layout::{Layout, LayoutId};
use crate::spans::window::WindowEnd;
use crate::tenant::Tenant;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeltaSet {
    pub tenants: BTreeMap<Tenant, TenantContent>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantContent {
    pub layouts: BTreeMap<LayoutId, LayoutContent>,
    pub samples: BTreeMap<SeriesId, SeriesContent>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayoutContent {
    pub layout: Layout,
    pub groups: BTreeMap<GroupId, GroupContent>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupContent {
    pub group: Group,
    pub windows: BTreeMap<WindowEnd, Delta>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeriesContent {
    pub labels: Labels,
    /// Values by timestamp.
    pub points: BTreeMap<Timestamp, SampleValue>,
}

impl DeltaSet {
    pub fn is_empty(&self) -> bool {
        self.tenants.is_empty()
    }

    pub fn tenant(&mut self, tenant: &Tenant) -> &mut TenantContent {
        // This avoids cloning the key of a tenant that exists, at the price of a second lookup for
        // a new one.
        if !self.tenants.contains_key(tenant) {
            self.tenants.insert(tenant.clone(), TenantContent::default());
        }
        self.tenants.get_mut(tenant).expect("inserted above")
    }

    pub fn merge(&mut self, other: DeltaSet) {
        for (tenant, theirs) in other.tenants {
            match self.tenants.entry(tenant) {
                Entry::Vacant(slot) => {
                    slot.insert(theirs);
                }
                Entry::Occupied(mut slot) => slot.get_mut().merge(theirs),
            }
        }
    }

    /// Splits the set by shard. Shards without data are absent.
    pub fn by_shard(self, shards: u16) -> BTreeMap<u16, DeltaSet> {
        let mut parts = BTreeMap::<u16, DeltaSet>::new();
        for (tenant, content) in self.tenants {
            for (layout_id, layout_content) in content.layouts {
                for (id, group) in layout_content.groups {
                    let part = parts.entry(id.shard(shards)).or_default().tenant(&tenant);
                    part.layout(layout_id, &layout_content.layout).groups.insert(id, group);
                }
            }
            for (id, series) in content.samples {
                let part = parts.entry(id.shard(shards)).or_default().tenant(&tenant);
                part.samples.insert(id, series);
            }
        }
        parts
    }

    /// The shards that have data in this set.
    pub fn shards(&self, shards: u16) -> BTreeSet<u16> {
        let deltas = self.tenants.values().flat_map(|content| content.layouts.values());
        let groups = deltas.flat_map(|layout_content| layout_content.groups.keys());
        let series = self.tenants.values().flat_map(|content| content.samples.keys());
        groups.map(|id| id.shard(shards)).chain(series.map(|id| id.shard(shards))).collect()
    }

    /// A hash of the canonical encoding.
    pub fn digest(&self) -> u128 {
        xxh3_128(&self.encode())
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        w.u8(DELTA_SET_V1);
        w.varint(self.tenants.len() as u64);
        for (tenant, content) in &self.tenants {
            w.str(tenant.as_str());
            content.encode(&mut w);
        }
        w.into_bytes()
    }

    /// Decodes a batch. Fails if it has references, which need a
    /// [`BatchDecoder`](crate::BatchDecoder).
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        DeltaSet::decode_with(bytes, |_, _, _| None)
    }

    /// Decodes a batch that may have references. `resolve` returns the labels of each of them.
    pub(crate) fn decode_with(
        bytes: &[u8],
        resolve: impl Fn(&Tenant, SeriesId, &[Point]) -> Option<Labels>,
    ) -> Result<Self, DecodeError> {
        let mut content = DeltaSet::default();
        let mut tenant = Tenant::default();
        let mut layout = (LayoutId(0), Layout::default());
        sections(bytes, |section| {
            match section {
                Section::Tenant(next) => {
                    tenant = next;
                    content.tenant(&tenant);
                }
                Section::Layout(id, next) => {
                    layout = (id, next);
                    content.tenant(&tenant).layout(id, &layout.1);
                }
                Section::Group { id, definition, deltas } => {
                    let group = Group::decode(&mut Reader::new(definition))?;
                    let mut windows = BTreeMap::new();
                    deltas.each(Some(&layout.1), &mut Delta::default(), |end, delta| {
                        windows.insert(end, delta.clone());
                    })?;
                    let layout_content = content.tenant(&tenant).layout(layout.0, &layout.1);
                    layout_content.groups.insert(id, GroupContent { group, windows });
                }
                Section::Series { id, labels, points } => {
                    let labels = match labels {
                        Some(labels) => Labels::decode(&mut Reader::new(labels))?,
                        None => resolve(&tenant, id, points)
                            .ok_or(DecodeError::Bad("reference: its labels are unknown"))?,
                    };
                    let points = points.iter().cloned().collect();
                    content.tenant(&tenant).samples.insert(id, SeriesContent { labels, points });
                }
            }
            Ok(())
        })?;
        Ok(content)
    }
}

impl TenantContent {
    pub fn is_empty(&self) -> bool {
        self.layouts.is_empty() && self.samples.is_empty()
    }

    pub fn layout(&mut self, id: LayoutId, layout: &Layout) -> &mut LayoutContent {
        self.layouts
            .entry(id)
            .or_insert_with(|| LayoutContent { layout: layout.clone(), groups: BTreeMap::new() })
    }

    /// Adds a sample. Returns false if there already is another value with this timestamp, which is
    /// then kept.
    pub fn sample(&mut self, tenant: &Tenant, labels: Labels, time: Timestamp, value: f64) -> bool {
        let series = self
            .samples
            .entry(SeriesId::from_labels(tenant, &labels))
            .or_insert_with(|| SeriesContent { labels, points: BTreeMap::new() });
        let value = SampleValue::from(value);
        *series.points.entry(time).or_insert(value.clone()) == value
    }

    fn merge(&mut self, other: TenantContent) {
        for (id, theirs) in other.layouts {
            let mine = self.layout(id, &theirs.layout);
            for (id, theirs) in theirs.groups {
                mine.add(id, theirs);
            }
        }
        for (id, theirs) in other.samples {
            match self.samples.entry(id) {
                Entry::Vacant(slot) => {
                    slot.insert(theirs);
                }
                Entry::Occupied(mut slot) => {
                    for (time, value) in theirs.points {
                        slot.get_mut().points.entry(time).or_insert(value);
                    }
                }
            }
        }
    }

    fn encode(&self, w: &mut Writer) {
        w.varint(self.layouts.len() as u64);
        for layout_content in self.layouts.values() {
            layout_content.layout.encode(w);
            w.varint(layout_content.groups.len() as u64);
            for content in layout_content.groups.values() {
                content.group.encode(w);
                w.varint(content.windows.len() as u64);
                for (end, delta) in &content.windows {
                    w.signed(end.0);
                    delta.encode(w);
                }
            }
        }
        w.varint(self.samples.len() as u64);
        for series in self.samples.values() {
            series.labels.encode(w);
            w.varint(series.points.len() as u64);
            for (time, value) in &series.points {
                w.signed(time.as_ms());
                value.encode(w);
            }
        }
    }
}

impl LayoutContent {
    /// Adds the windows of a group to those that it already has.
    pub fn add(&mut self, id: GroupId, content: GroupContent) {
        match self.groups.entry(id) {
            Entry::Vacant(slot) => {
                slot.insert(content);
            }
            Entry::Occupied(mut slot) => slot.get_mut().merge(content),
        }
    }
}

impl GroupContent {
    fn merge(&mut self, other: GroupContent) {
        for (end, theirs) in other.windows {
            match self.windows.entry(end) {
                Entry::Vacant(slot) => {
                    slot.insert(theirs);
                }
                Entry::Occupied(mut slot) => slot.get_mut().merge(&theirs),
            }
        }
    }
}

#[cfg(test)]
#[path = "delta_set_test.rs"]
mod tests;
