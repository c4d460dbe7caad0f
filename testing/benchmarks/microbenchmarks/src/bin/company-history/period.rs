//! The deltas and exemplars of the company's spans in a period.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use foldhash::fast::FixedState;
use tributary_model::codec::Writer;
use tributary_model::{
    BatchWriter, Exemplar, Exemplars, ExemplarsByGroup, Group, Layout, SpanIds, Tenant, WindowEnd,
    encode_exemplars,
};
use tributary_time::NanoTimestamp;
use tributary_traffic::company::{Company, DAY_S, Peer, Span, Traffic};

use crate::label_set::LabelSet;
use crate::windows::{Observation, Windows};

/// The encoded batches of each shard.
pub(crate) type Batches = BTreeMap<u16, Vec<Vec<u8>>>;

pub(crate) struct Period {
    company: Company,
    tenant: Tenant,
    layout: Layout,
    services: Vec<ServiceCounts>,
}

#[derive(Default)]
struct ServiceCounts {
    groups: Vec<CountedGroup>,
    /// The index of each aggregate in `groups`.
    aggregates: BTreeMap<Group, usize>,
    /// The indexes of a label set's group and of its aggregate.
    by_label_set: HashMap<LabelSet, (usize, Option<usize>), FixedState>,
    /// The spans that are not counted yet, each with the second in which it ends.
    pending: Vec<(u32, Span)>,
}

/// So many spans are sorted by service before they are counted. One by one, each would wait for the
/// memory of its groups.
const MAX_PENDING: u32 = 1 << 22;

/// What [`Period::batches`] writes. The default is the whole period, at its own time.
#[derive(Clone, Copy, Default)]
pub(crate) struct Selection {
    /// Moves the period back by so many days, and gives it the versions and pods of that time.
    pub(crate) days_earlier: u32,
    /// Drops the windows that end up to this second, once they are moved.
    pub(crate) after_s: u32,
    pub(crate) without_aggregates: bool,
}

struct CountedGroup {
    /// The label set of the group, or for an aggregate that of any member.
    label_set: LabelSet,
    is_aggregate: bool,
    windows: Windows,
    exemplars: Exemplars,
}

impl Period {
    /// Counts the spans of each `step_s` seconds in the last window of those seconds.
    pub(crate) fn count(
        traffic: &Traffic,
        seconds: Range<u32>,
        step_s: u32,
        exemplars_from: u32,
    ) -> Self {
        let company = traffic.company;
        let layout = Layout::default();
        let mut services: Vec<_> =
            (0..company.services).map(|_| ServiceCounts::default()).collect();
        let batch_s = MAX_PENDING / company.spans_per_second;
        for start in seconds.clone().step_by(batch_s as usize) {
            for second in start..seconds.end.min(start + batch_s) {
                for span in traffic.spans(second) {
                    services[span.instance.service as usize].pending.push((second, span));
                }
            }
            for service in &mut services {
                let mut pending = std::mem::take(&mut service.pending);
                for (second, span) in pending.drain(..) {
                    let observation = Observation {
                        window_end_s: (second + 1).next_multiple_of(step_s),
                        bucket: layout.bucket(span.duration_ns),
                        duration_us: (span.duration_ns + 500) / 1000,
                    };
                    service.add(&company, &span, observation, second >= exemplars_from);
                }
                service.pending = pending;
            }
        }
        Period { company, tenant: Tenant::default(), layout, services }
    }

    pub(crate) fn batches(&self, shards: u16, selection: Selection) -> Batches {
        let shift_s = selection.days_earlier * DAY_S;
        let mut selected = Vec::new();
        for counted in self.groups() {
            let is_dropped = counted.is_aggregate && selection.without_aggregates;
            if !is_dropped && counted.windows.last_end_s() - shift_s > selection.after_s {
                let group = counted.group(&self.company, selection.days_earlier);
                let mut definition = Writer::new();
                group.encode(&mut definition);
                let id = group.id(&self.tenant);
                selected.push((id, definition.into_bytes(), group.family.has_histogram(), counted));
            }
        }
        selected.sort_unstable_by_key(|(id, ..)| *id);

        let mut writers = BTreeMap::new();
        for (id, definition, has_histogram, counted) in selected {
            let writer = writers.entry(id.shard(shards)).or_insert_with(|| {
                let mut writer = BatchWriter::new(usize::MAX);
                writer.begin_tenant(&self.tenant);
                writer.begin_layout(Some(&self.layout));
                writer
            });
            writer.begin_definition(&definition);
            counted.windows.visit(has_histogram, |end_s, delta| {
                let end_s = end_s - shift_s;
                if end_s > selection.after_s {
                    writer.add_window(WindowEnd(i64::from(end_s) * 1000), delta);
                }
            });
        }
        writers.into_iter().map(|(shard, writer)| (shard, writer.finish())).collect()
    }

    /// The encoded exemplars of each shard that has any.
    pub(crate) fn exemplars(&self, shards: u16) -> BTreeMap<u16, Vec<u8>> {
        let mut by_shard = BTreeMap::<u16, ExemplarsByGroup>::new();
        for counted in self.groups().filter(|counted| !counted.exemplars.is_empty()) {
            let id = counted.group(&self.company, 0).id(&self.tenant);
            let by_tenant = by_shard.entry(id.shard(shards)).or_default();
            by_tenant.entry(self.tenant.clone()).or_default().insert(id, counted.exemplars.clone());
        }
        by_shard
            .into_iter()
            .map(|(shard, exemplars)| (shard, encode_exemplars(&exemplars)))
            .collect()
    }

    fn groups(&self) -> impl Iterator<Item = &CountedGroup> {
        self.services.iter().flat_map(|service| &service.groups)
    }
}

impl ServiceCounts {
    fn add(&mut self, company: &Company, span: &Span, seen: Observation, with_exemplars: bool) {
        for label_set in LabelSet::for_span(company, span) {
            let (own, aggregate) = self.indexes(company, label_set);
            self.groups[own].windows.add(seen);
            if let Some(aggregate) = aggregate {
                self.groups[aggregate].windows.add(seen);
            }
            if with_exemplars && let Some(exemplar) = exemplar(span, label_set) {
                // An edge sends the exemplars of client spans for their aggregate.
                let is_call = matches!(label_set, LabelSet::Dependencies { .. });
                let owner = if is_call { aggregate.unwrap_or(own) } else { own };
                self.groups[owner].exemplars.add(exemplar);
            }
        }
    }

    fn indexes(&mut self, company: &Company, label_set: LabelSet) -> (usize, Option<usize>) {
        if let Some(known) = self.by_label_set.get(&label_set) {
            return *known;
        }
        let mut push = |is_aggregate| {
            self.groups.push(CountedGroup {
                label_set,
                is_aggregate,
                windows: Windows::default(),
                exemplars: Exemplars::default(),
            });
            self.groups.len() - 1
        };
        let own = push(false);
        let aggregate = label_set.group(company).aggregate();
        let aggregate =
            aggregate.map(|group| *self.aggregates.entry(group).or_insert_with(|| push(true)));
        self.by_label_set.insert(label_set, (own, aggregate));
        (own, aggregate)
    }
}

impl CountedGroup {
    fn group(&self, company: &Company, days_earlier: u32) -> Group {
        let group = self.label_set.earlier(days_earlier).group(company);
        if self.is_aggregate {
            group.aggregate().expect("the label set is a member of this aggregate")
        } else {
            group
        }
    }
}

fn exemplar(span: &Span, label_set: LabelSet) -> Option<Exemplar> {
    let ids = SpanIds { trace: span.trace_id, span: span.id };
    let end = NanoTimestamp::from_ns(span.end_ns).to_timestamp();
    match label_set {
        LabelSet::Spans { .. } => Some(Exemplar { duration_ns: span.duration_ns, end, ids }),
        LabelSet::Dependencies { peer: Peer::Pod(_), .. } => Some(Exemplar::for_call(ids, end)),
        LabelSet::Inbound { .. } => {
            Some(Exemplar::for_call(SpanIds { span: span.parent_id?, ..ids }, end))
        }
        LabelSet::Dependencies { .. } | LabelSet::Instances { .. } => None,
    }
}
