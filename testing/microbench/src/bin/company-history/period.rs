//! The deltas and exemplars of the company's spans in a period.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use tributary_bench::company::{Peer, Span, Traffic};
use tributary_model::codec::Writer;
use tributary_model::{
    BatchWriter, Delta, Exemplar, Exemplars, ExemplarsByGroup, Group, GroupId, Layout, SPAN_WEIGHT,
    SpanIds, Tenant, WindowEnd, encode_exemplars,
};

use crate::label_set::LabelSet;

#[derive(Default)]
pub(crate) struct Period {
    tenant: Tenant,
    layout: Layout,
    groups: Vec<CountedGroup>,
    /// The index of each group in `groups`, in the order of a batch.
    by_id: BTreeMap<GroupId, usize>,
    /// The indexes of a label set's group and of its aggregate.
    by_label_set: HashMap<LabelSet, (usize, Option<usize>)>,
}

struct CountedGroup {
    group: Group,
    spans: Vec<Observation>,
    exemplars: Exemplars,
}

#[derive(Clone, Copy)]
struct Observation {
    window: WindowEnd,
    bucket: u16,
    duration_us: u32,
}

impl Period {
    pub(crate) fn count(traffic: &Traffic, seconds: Range<u32>, exemplars_from: u32) -> Self {
        let mut period = Period::default();
        for second in seconds {
            for span in traffic.spans(second) {
                period.add(&span, second >= exemplars_from);
            }
        }
        for counted in &mut period.groups {
            counted.spans.sort_unstable_by_key(|span| (span.window, span.bucket));
        }
        period
    }

    /// The encoded batches of each shard.
    pub(crate) fn batches(
        &self,
        shards: u16,
        with_aggregates: bool,
    ) -> BTreeMap<u16, Vec<Vec<u8>>> {
        let mut writers = BTreeMap::new();
        let mut delta = Delta::default();
        for (id, index) in &self.by_id {
            let CountedGroup { group, spans, .. } = &self.groups[*index];
            if group.family.is_aggregate() && !with_aggregates {
                continue;
            }
            let writer = writers.entry(id.shard(shards)).or_insert_with(|| {
                let mut writer = BatchWriter::new(usize::MAX);
                writer.begin_tenant(&self.tenant);
                writer.begin_layout(Some(&self.layout));
                writer
            });
            let mut definition = Writer::new();
            group.encode(&mut definition);
            writer.begin_definition(&definition.into_bytes());
            for of_window in spans.chunk_by(|a, b| a.window == b.window) {
                add_up(of_window, group.family.has_histogram(), &mut delta);
                writer.add_window(of_window[0].window, &delta);
            }
        }
        writers.into_iter().map(|(shard, writer)| (shard, writer.finish())).collect()
    }

    /// The encoded exemplars of each shard that has any.
    pub(crate) fn exemplars(&self, shards: u16) -> BTreeMap<u16, Vec<u8>> {
        let mut by_shard = BTreeMap::<u16, ExemplarsByGroup>::new();
        for (id, index) in &self.by_id {
            let exemplars = &self.groups[*index].exemplars;
            if !exemplars.is_empty() {
                let of_shard = by_shard.entry(id.shard(shards)).or_default();
                of_shard.entry(self.tenant.clone()).or_default().insert(*id, exemplars.clone());
            }
        }
        by_shard.into_iter().map(|(shard, all)| (shard, encode_exemplars(&all))).collect()
    }

    fn add(&mut self, span: &Span, with_exemplars: bool) {
        let observation = Observation {
            window: self.layout.window(span.end_ns),
            bucket: self.layout.bucket(span.duration_ns),
            duration_us: ((span.duration_ns + 500) / 1000) as u32,
        };
        for label_set in LabelSet::all_of(span) {
            let (own, aggregate) = self.indexes(label_set);
            self.groups[own].spans.push(observation);
            if let Some(aggregate) = aggregate {
                self.groups[aggregate].spans.push(observation);
            }
            if with_exemplars && let Some(exemplar) = exemplar(span, label_set) {
                // An edge sends the exemplars of client spans for their aggregate.
                let is_call = matches!(label_set, LabelSet::Dependencies { .. });
                let owner = if is_call { aggregate.unwrap_or(own) } else { own };
                self.groups[owner].exemplars.add(exemplar);
            }
        }
    }

    fn indexes(&mut self, label_set: LabelSet) -> (usize, Option<usize>) {
        if let Some(known) = self.by_label_set.get(&label_set) {
            return *known;
        }
        let group = label_set.group();
        let aggregate = group.aggregate().map(|aggregate| self.index(aggregate));
        let indexes = (self.index(group), aggregate);
        self.by_label_set.insert(label_set, indexes);
        indexes
    }

    fn index(&mut self, group: Group) -> usize {
        *self.by_id.entry(group.id(&self.tenant)).or_insert_with(|| {
            let exemplars = Exemplars::default();
            self.groups.push(CountedGroup { group, spans: Vec::new(), exemplars });
            self.groups.len() - 1
        })
    }
}

/// Replaces `delta` by the sum of spans that are sorted by their buckets.
fn add_up(spans: &[Observation], has_histogram: bool, delta: &mut Delta) {
    delta.clear();
    delta.spans = spans.len() as u64;
    delta.count = delta.spans * SPAN_WEIGHT;
    if has_histogram {
        let sum_us: u64 = spans.iter().map(|span| u64::from(span.duration_us)).sum();
        delta.sum = u128::from(sum_us) * u128::from(SPAN_WEIGHT);
        let buckets = spans.chunk_by(|a, b| a.bucket == b.bucket);
        delta.buckets.extend(buckets.map(|all| (all[0].bucket, all.len() as u64 * SPAN_WEIGHT)));
    }
}

fn exemplar(span: &Span, label_set: LabelSet) -> Option<Exemplar> {
    let ids = SpanIds { trace: span.trace_id, span: span.id };
    let end_ms = (span.end_ns / 1_000_000) as i64;
    match label_set {
        LabelSet::Spans { .. } => Some(Exemplar { duration_ns: span.duration_ns, end_ms, ids }),
        LabelSet::Dependencies { peer: Peer::Address(_), .. } => {
            Some(Exemplar::of_call(ids, end_ms))
        }
        LabelSet::Inbound { .. } => {
            Some(Exemplar::of_call(SpanIds { span: span.parent_id?, ..ids }, end_ms))
        }
        LabelSet::Dependencies { .. } | LabelSet::Instances { .. } => None,
    }
}
