//! The groups and layouts that the journal's current segment defines. Each segment defines those
//! that its requests need.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tributary_model::codec::Reader;
use tributary_model::{Group, Layout, LayoutId};
use tributary_otlp::{Definition, GroupIndex, GroupTable, RequestDeltas};
use tributary_proto::ProducerId;

use crate::journal::record::{DefinitionsRecord, GroupDefinition, Record};

pub(crate) struct SegmentDefinitions {
    producer: ProducerId,
    groups: Arc<GroupTable>,
    /// For each index in the group table, the group number that the current journal segment has
    /// defined, plus one, or 0 if it has defined none. The number is stored because an index is
    /// reused for other groups, and a number is not.
    defined: Vec<u32>,
    layouts: BTreeSet<LayoutId>,
}

/// Groups and layouts that must be defined before the next requests are written.
#[derive(Debug, Default)]
pub(crate) struct PendingDefinitions {
    slots: Vec<GroupIndex>,
    layouts: Vec<Layout>,
    /// The approximate size of the pending groups' definitions, in bytes.
    pub(crate) bytes: usize,
}

/// The size at which a journal record with group definitions is ended and another is begun, in
/// bytes. It stays well below the maximum size of a record, even if the last group has many labels.
const RECORD_BYTES: usize = 1 << 20;
/// Size of a definition's number and of its length fields, in bytes.
const FIXED_BYTES: usize = 16;

impl SegmentDefinitions {
    pub(crate) fn new(producer: ProducerId, groups: Arc<GroupTable>) -> Self {
        SegmentDefinitions { producer, groups, defined: Vec::new(), layouts: BTreeSet::new() }
    }

    /// Forgets all definitions, at the start of a segment or after a failed write.
    pub(crate) fn begin_segment(&mut self) {
        self.defined.fill(0);
        self.layouts.clear();
    }

    /// Adds a request's layout and groups to `pending`, unless the current segment defines them
    /// already.
    pub(crate) fn require(
        &mut self,
        request: &RequestDeltas,
        layout: &Layout,
        pending: &mut PendingDefinitions,
    ) {
        if self.layouts.insert(request.layout) {
            pending.layouts.push(layout.clone());
        }
        let before = pending.slots.len();
        for cell in &request.cells {
            let at = cell.slot.0 as usize;
            if self.defined.len() <= at {
                self.defined.resize(at + 1, 0);
            }
            let defined = cell.number.0.wrapping_add(1);
            if self.defined[at] != defined {
                self.defined[at] = defined;
                pending.slots.push(cell.slot);
            }
        }
        let new = &pending.slots[before..];
        if !new.is_empty() {
            let known = self.groups.read();
            pending.bytes += new.iter().map(|slot| bytes(&known.get(*slot))).sum::<usize>();
        }
    }

    /// Encodes the records that define the pending groups.
    pub(crate) fn records(&mut self, pending: &PendingDefinitions) -> Vec<Bytes> {
        let mut records = Vec::new();
        records.extend(
            pending.layouts.iter().map(|layout| self.record(vec![layout.clone()], Vec::new())),
        );
        let known = self.groups.read();
        let mut groups = Vec::new();
        let mut held = 0;
        for definition in pending.slots.iter().map(|slot| known.get(*slot)) {
            groups.push(group_definition(&definition));
            held += bytes(&definition);
            if held >= RECORD_BYTES {
                records.push(self.record(Vec::new(), std::mem::take(&mut groups)));
                held = 0;
            }
        }
        if !groups.is_empty() {
            records.push(self.record(Vec::new(), groups));
        }
        records
    }

    fn record(&self, layouts: Vec<Layout>, groups: Vec<GroupDefinition>) -> Bytes {
        Record::Definitions(DefinitionsRecord { producer: self.producer, layouts, groups })
            .encode()
            .into()
    }
}

fn bytes(definition: &Definition<'_>) -> usize {
    FIXED_BYTES + definition.tenant.as_str().len() + definition.encoded.len()
}

fn group_definition(definition: &Definition<'_>) -> GroupDefinition {
    let group = Group::decode(&mut Reader::new(definition.encoded));
    let group = group.expect("the group table holds valid encodings");
    GroupDefinition { number: definition.number, tenant: definition.tenant.clone(), group }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::Writer;
    use tributary_model::{Labels, Tenant, WindowEnd};
    use tributary_proto::{BootId, EdgeId};

    use super::*;

    const PRODUCER: ProducerId = ProducerId { edge: EdgeId([7; 16]), boot: BootId([1; 8]) };

    /// A request with one group for each number, each with a label of `label_bytes` bytes.
    fn request(
        groups: &GroupTable,
        numbers: std::ops::Range<u32>,
        label_bytes: usize,
    ) -> RequestDeltas {
        let tenant = Tenant::default();
        let mut deltas = RequestDeltas::new(Layout::default().id());
        let window = deltas.add_window(WindowEnd(10_000));
        for number in numbers {
            let group = Group {
                service: String::new(),
                span_name: number.to_string(),
                dimensions: Labels::from_pairs([("long", &*"x".repeat(label_bytes))]),
                ..Group::default()
            };
            let mut w = Writer::new();
            group.encode(&mut w);
            let encoded = w.into_bytes();
            groups.intern(&tenant, [(group.id(&tenant), &encoded[..])].into_iter(), |_, found| {
                deltas.add_cell(
                    found.slot,
                    found.number,
                    window,
                    tributary_otlp::Observation::from_duration(&Layout::default(), 1000),
                );
            });
        }
        deltas
    }

    fn defined_in(records: &[Bytes]) -> Vec<u32> {
        let numbers = records.iter().flat_map(|record| {
            let Ok(Record::Definitions(define)) = Record::decode(record) else {
                panic!("a definition")
            };
            define.groups.into_iter().map(|group| group.number.0)
        });
        numbers.collect()
    }

    #[test]
    fn records_are_limited_in_bytes_and_define_each_group_once() {
        let groups = Arc::new(GroupTable::new(100_000));
        let mut definitions = SegmentDefinitions::new(PRODUCER, groups.clone());
        let wide = request(&groups, 0..100, 64 << 10);
        let narrow = request(&groups, 50..5_100, 10);
        let mut pending = PendingDefinitions::default();
        definitions.require(&wide, &Layout::default(), &mut pending);
        assert!((100 * (64 << 10)..100 * (65 << 10)).contains(&pending.bytes), "{}", pending.bytes);
        definitions.require(&narrow, &Layout::default(), &mut pending);
        let records = definitions.records(&pending);
        assert_eq!(defined_in(&records), (0..5_150).collect::<Vec<_>>());
        assert!(records.iter().all(|record| record.len() < (1 << 20) + (65 << 10)));
        assert!(records.len() < 10, "{} records", records.len());

        let mut pending = PendingDefinitions::default();
        definitions.require(&wide, &Layout::default(), &mut pending);
        assert_eq!((pending.bytes, definitions.records(&pending).len()), (0, 0), "all is defined");
        definitions.begin_segment();
        definitions.require(&wide, &Layout::default(), &mut pending);
        assert_eq!(defined_in(&definitions.records(&pending)), (0..100).collect::<Vec<_>>());
    }
}
