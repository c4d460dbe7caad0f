//! The slowest span of each group in each minute that is not over yet.
//!
//! They are sent after the flush of their window, because a core that checks the edge's scope drops
//! the exemplars of groups that it does not know. If a slower span follows in the same minute, the
//! shard replaces the exemplar. They are only kept in memory, so a crash loses those of the last
//! seconds: with them the journal would be many times as large.
//!
//! The exemplars of client spans, which tell which service has an address, belong to the
//! aggregate of their group. So there is one for each caller and address, whatever the number of
//! operations and versions.
//!
//! The ids in an exemplar do not compress. So on a WAN, exemplars get only a share of the bytes.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use futures::future::BoxFuture;
use tributary_model::{Exemplar, ExemplarsByGroup, Family, GroupId, Tenant, encode_exemplars};
use tributary_otlp::{Definition, GroupTable, RequestDeltas};
use tributary_proto::ShardId;
use tributary_time::Timestamp;

/// The ids of the traces that exemplars lead to, by tenant.
pub type ExemplarTraces = BTreeMap<Tenant, Vec<[u8; 16]>>;

/// A callback that makes trace sampling keep the traces of exemplars. Its future ends when that
/// decision is durable.
pub(crate) type KeepTraces = Box<dyn Fn(ExemplarTraces) -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Debug, Default)]
pub(crate) struct OpenExemplars {
    entries: Vec<OpenExemplar>,
    /// The index of each exemplar in `entries`, by the group that owns it and the end of its
    /// minute.
    by_owner: HashMap<(GroupId, Timestamp), u32>,
    /// A direct-mapped cache, indexed by group number, which saves most look-ups in `by_owner`.
    cached: Vec<CachedExemplar>,
}

/// A cache entry that says where the exemplar of one group and minute is.
#[derive(Clone, Copy, Debug, Default)]
struct CachedExemplar {
    group: u32,
    /// The end of the minute, or the epoch in an unused entry.
    minute: Timestamp,
    /// The index in [`OpenExemplars::entries`].
    at: u32,
    /// A lower bound of the exemplar's duration. Most spans are faster, and are skipped by this
    /// value alone.
    duration_ns: u64,
}

#[derive(Debug)]
struct OpenExemplar {
    owner: GroupId,
    exemplar: Exemplar,
    /// Index of the group's tenant in the group table.
    tenant_at: u32,
    /// Whether a flush has included a span of the owning group in this minute. The exemplar is sent
    /// only after that, so that the core knows its group.
    is_flushed: bool,
    is_proposed: bool,
    /// True if the exemplar is not sent with the next flush's exemplars, because these have used up
    /// their share of the bytes.
    is_deferred: bool,
    /// Whether the exemplar is shown to users. Exemplars of calls to dependencies are not: they
    /// only serve to find out which service has an address.
    is_shown: bool,
}

impl OpenExemplar {
    fn is_new(&self) -> bool {
        self.is_flushed && !self.is_proposed
    }

    /// Whether the exemplar is among those that the next call of `propose` returns for sending.
    fn is_due(&self) -> bool {
        self.is_new() && !self.is_deferred
    }
}

/// Maximum number of exemplars, one for each group and minute (about 8 MB). Further groups get
/// none.
const MAX_EXEMPLARS: usize = 50_000;
/// The number of entries in [`OpenExemplars::cached`], which then takes 192 KiB.
const CACHED_GROUPS: usize = 8192;
/// The number of exemplars that may always be sent after a flush, however small its batches are. It
/// is enough for a small site.
const MIN_PER_PROPOSAL: usize = 500;
/// The number of bytes of flushed batches for which one more exemplar may be sent. An exemplar
/// takes about 55 bytes, so exemplars add at most a quarter before compression.
const BATCH_BYTES_PER_EXEMPLAR: usize = 220;

impl OpenExemplars {
    /// Adds a request's exemplars, one for each cell of `deltas`, and keeps the slowest for each
    /// group and minute. Returns how many were dropped because `MAX_EXEMPLARS` is reached.
    pub(crate) fn add(
        &mut self,
        deltas: &RequestDeltas,
        exemplars: &[Exemplar],
        groups: &GroupTable,
    ) -> u64 {
        let mut left_out = 0;
        self.cached.resize(CACHED_GROUPS, CachedExemplar::default());
        let definitions = groups.read();
        for (cell, exemplar) in deltas.cells.iter().zip(exemplars) {
            if exemplar.duration_ns == 0 {
                continue;
            }
            let group = cell.number.0;
            let minute = exemplar.minute();
            let entry = group as usize % CACHED_GROUPS;
            let cached = self.cached[entry];
            let found = if (cached.group, cached.minute) != (group, minute) {
                self.find_or_add(&definitions.get(cell.slot), exemplar)
            } else if exemplar.duration_ns < cached.duration_ns {
                continue;
            } else {
                Some(cached.at)
            };
            let Some(at) = found else {
                left_out += 1;
                continue;
            };
            let open = &mut self.entries[at as usize];
            open.is_proposed &= *exemplar <= open.exemplar;
            open.exemplar = *exemplar.max(&open.exemplar);
            let duration_ns = open.exemplar.duration_ns;
            self.cached[entry] = CachedExemplar { group, minute, at, duration_ns };
        }
        left_out
    }

    /// Returns the index of the group's exemplar for the minute of `exemplar`, which is added if
    /// there is none yet. Returns `None` if that would exceed the limit.
    fn find_or_add(&mut self, group: &Definition<'_>, exemplar: &Exemplar) -> Option<u32> {
        let owner = owner_of(group);
        match self.by_owner.entry((owner, exemplar.minute())) {
            Entry::Occupied(known) => Some(*known.get()),
            Entry::Vacant(_) if self.entries.len() == MAX_EXEMPLARS => None,
            Entry::Vacant(new) => {
                let at = *new.insert(self.entries.len() as u32);
                self.entries.push(OpenExemplar {
                    owner,
                    exemplar: *exemplar,
                    tenant_at: group.tenant_at,
                    is_flushed: false,
                    is_proposed: false,
                    is_deferred: false,
                    is_shown: group.id.is_in_family(&Family::Spans),
                });
                Some(at)
            }
        }
    }

    /// Marks the exemplars whose spans are in the flush that begins now, so that they can be sent
    /// after it. These are all but the spans that end within `still_open`.
    pub(crate) fn begin_flush(&mut self, still_open: Range<Timestamp>) {
        for open in &mut self.entries {
            open.is_flushed |= !still_open.contains(&open.exemplar.end);
        }
    }

    /// Limits the exemplars that are sent next to a share of `batch_bytes`, the size of the flushed
    /// batches, and defers the rest. Returns how many are thereby dropped, because their minutes
    /// end by `watermark`.
    ///
    /// Exemplars of those minutes have priority, and tenants are served round-robin. Within a
    /// tenant, calls to dependencies come before spans, and slow spans before fast ones.
    pub(crate) fn defer_excess(&mut self, batch_bytes: usize, watermark: Timestamp) -> u64 {
        let mut new: Vec<_> = self.entries.iter_mut().filter(|open| open.is_new()).collect();
        for open in &mut new {
            open.is_deferred = false;
        }
        let allowed = MIN_PER_PROPOSAL + batch_bytes / BATCH_BYTES_PER_EXEMPLAR;
        if new.len() <= allowed {
            return 0;
        }
        let queue_of = |open: &OpenExemplar| (open.exemplar.minute() > watermark, open.tenant_at);
        new.sort_unstable_by_key(|open| (queue_of(open), open.is_shown, Reverse(open.exemplar)));
        let queues = new.chunk_by_mut(|a, b| queue_of(a) == queue_of(b));
        let mut turns: Vec<_> = queues.flat_map(|queue| queue.iter_mut().enumerate()).collect();
        turns.sort_by_key(|(turn, open)| (open.exemplar.minute() > watermark, *turn));
        let mut dropped = 0;
        for (_, open) in &mut turns[allowed..] {
            open.is_deferred = true;
            dropped += u64::from(open.exemplar.minute() <= watermark);
        }
        dropped
    }

    /// The traces of the exemplars that `propose` returns next.
    pub(crate) fn new_traces(&self, groups: &GroupTable) -> ExemplarTraces {
        let mut traces = ExemplarTraces::new();
        let tenants = groups.read().tenants().to_vec();
        for open in self.entries.iter().filter(|open| open.is_shown && open.is_due()) {
            traces
                .entry(tenants[open.tenant_at as usize].clone())
                .or_default()
                .push(open.exemplar.ids.trace);
        }
        for trace_ids in traces.values_mut() {
            trace_ids.sort_unstable();
            trace_ids.dedup();
        }
        traces
    }

    /// Returns the encoded exemplars that are due to be sent, by shard: those that are new or were
    /// replaced by slower ones since the last call. Then forgets the minutes that end by
    /// `watermark`.
    pub(crate) fn propose(
        &mut self,
        watermark: Timestamp,
        shards: u16,
        groups: &GroupTable,
    ) -> BTreeMap<ShardId, Vec<u8>> {
        if self.entries.is_empty() {
            return BTreeMap::new();
        }
        let tenants = groups.read().tenants().to_vec();
        let mut by_shard = BTreeMap::<ShardId, ExemplarsByGroup>::new();
        for open in self.entries.iter_mut().filter(|open| open.is_due()) {
            open.is_proposed = true;
            let tenant = &tenants[open.tenant_at as usize];
            let by_tenant = by_shard.entry(ShardId(open.owner.shard(shards))).or_default();
            let by_group = by_tenant.entry(tenant.clone()).or_default();
            by_group.entry(open.owner).or_default().add(open.exemplar);
        }
        self.remove_until(watermark);
        by_shard
            .into_iter()
            .map(|(shard, by_tenant)| (shard, encode_exemplars(&by_tenant)))
            .collect()
    }

    fn remove_until(&mut self, watermark: Timestamp) {
        let before = self.entries.len();
        self.entries.retain(|open| open.exemplar.minute() > watermark || !open.is_flushed);
        if self.entries.len() < before {
            let keys = self.entries.iter().map(|open| (open.owner, open.exemplar.minute()));
            self.by_owner = keys.zip(0..).collect();
            self.cached.clear();
        }
    }
}

/// The group under which the exemplars of `group` are stored: its aggregate for calls to
/// dependencies, and otherwise the group itself.
fn owner_of(group: &Definition<'_>) -> GroupId {
    if let Some(aggregate) = group.aggregate
        && group.id.is_in_family(&Family::Dependencies)
    {
        aggregate
    } else {
        group.id
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::codec::Writer;
    use tributary_model::{
        Group, Labels, Layout, PEER, SpanIds, Tenant, WindowEnd, decode_exemplars,
    };
    use tributary_otlp::{GroupIndex, GroupNumber};

    use super::*;

    /// A table with this number of groups, whose indexes start at 0.
    fn groups(count: u32) -> GroupTable {
        let groups = GroupTable::new(usize::MAX);
        let encoded: Vec<_> = (0..count).map(u32::to_be_bytes).collect();
        let wanted = (0..).map(GroupId).zip(encoded.iter().map(|encoded| &encoded[..]));
        groups.intern(&Tenant::default(), wanted, |_, _| {});
        groups
    }

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    /// Adds spans, and flushes them.
    fn add(open: &mut OpenExemplars, groups: &GroupTable, spans: &[(u32, u64, i64)]) -> u64 {
        let left_out = add_unflushed(open, groups, spans);
        open.begin_flush(at(0)..at(0));
        left_out
    }

    fn add_unflushed(
        open: &mut OpenExemplars,
        groups: &GroupTable,
        spans: &[(u32, u64, i64)],
    ) -> u64 {
        let mut deltas = RequestDeltas::new(Layout::default().id());
        deltas.add_window(WindowEnd(0));
        let exemplars = spans.iter().map(|&(slot, duration_ns, end_ms)| {
            deltas.add_cell(
                GroupIndex(slot),
                GroupNumber(slot),
                0,
                tributary_otlp::Observation::from_duration(&Layout::default(), 0),
            );
            let ids = SpanIds { trace: [1; 16], span: [1; 8] };
            Exemplar { duration_ns, end: at(end_ms), ids }
        });
        let exemplars: Vec<_> = exemplars.collect();
        open.add(&deltas, &exemplars, groups)
    }

    #[test]
    fn each_shard_gets_the_slowest_spans_and_later_only_slower_ones() {
        let mut open = OpenExemplars::default();
        let groups = groups(4);
        let proposed = |open: &mut OpenExemplars, watermark| {
            let mut proposed = Vec::new();
            for (shard, payload) in open.propose(watermark, 2, &groups) {
                let mut by_tenant = decode_exemplars(&payload).expect("reads");
                for (id, exemplars) in by_tenant.remove(&Tenant::default()).expect("has some") {
                    assert_eq!(id.shard(2), shard.0);
                    proposed
                        .extend(exemplars.iter().map(|(_, exemplar)| (id.0, exemplar.duration_ns)));
                }
            }
            proposed.sort_unstable();
            proposed
        };
        let spans = [(0, 5, 0), (0, 7, 59_999), (0, 6, 3), (1, 9, 60_000), (3, 1, 5)];
        assert_eq!(add(&mut open, &groups, &spans), 0);
        assert_eq!(proposed(&mut open, at(10_000)), [(0, 7), (1, 9), (3, 1)]);
        add(&mut open, &groups, &[(0, 6, 4), (3, 2, 4)]);
        assert_eq!(proposed(&mut open, at(60_000)), [(3, 2)]);
        assert_eq!(open.entries.len(), 1, "a minute is over");
    }

    #[test]
    fn exemplars_wait_for_the_flush_that_has_their_spans() {
        let mut open = OpenExemplars::default();
        let groups = groups(4);
        let proposed = |open: &mut OpenExemplars, watermark| {
            let sent = decode_exemplars(&open.propose(watermark, 1, &groups)[&ShardId(0)]).unwrap();
            sent[&Tenant::default()].keys().map(|id| id.0).collect::<Vec<_>>()
        };
        add_unflushed(&mut open, &groups, &[(0, 5, 69_999), (1, 5, 70_000), (3, 5, 100_000)]);
        open.begin_flush(at(70_000)..at(100_000));
        // This late span arrives during the flush.
        add_unflushed(&mut open, &groups, &[(2, 5, 0)]);
        assert_eq!(proposed(&mut open, at(70_000)), [0, 3]);
        open.begin_flush(at(80_000)..at(110_000));
        assert_eq!(proposed(&mut open, at(80_000)), [1, 2]);
    }

    #[test]
    fn operations_that_call_one_address_share_the_exemplar_of_their_aggregate() {
        let tenant = Tenant::default();
        let members = ["GET", "POST"].map(|operation| Group {
            family: Family::Dependencies,
            service: "web".into(),
            span_name: operation.into(),
            dimensions: Labels::from_pairs([(PEER, "10.0.0.1:8080")]),
            ..Group::default()
        });
        let encoded = members.each_ref().map(|member| {
            let mut w = Writer::new();
            member.encode(&mut w);
            (member.id(&tenant), w.into_bytes())
        });
        let groups = GroupTable::new(usize::MAX);
        groups.intern(&tenant, encoded.iter().map(|(id, bytes)| (*id, &bytes[..])), |_, _| {});
        let mut open = OpenExemplars::default();
        add(&mut open, &groups, &[(0, 5, 0), (1, 7, 0)]);
        assert_eq!(open.entries.len(), 1, "they count once against the limit");

        let aggregate = members[0].aggregate().unwrap().id(&tenant);
        let payloads = open.propose(at(0), 64, &groups);
        assert_eq!(payloads.len(), 1);
        let sent = decode_exemplars(&payloads[&ShardId(aggregate.shard(64))]).unwrap();
        let durations_ns: Vec<_> =
            sent[&tenant][&aggregate].iter().map(|(_, call)| call.duration_ns).collect();
        assert_eq!(durations_ns, [7]);
    }

    #[test]
    fn exemplars_beyond_their_share_wait_and_the_fastest_are_dropped_with_their_minute() {
        let mut open = OpenExemplars::default();
        let groups = groups(1300);
        let spans: Vec<_> = (0..1300).map(|slot| (slot, u64::from(slot) + 1, 0)).collect();
        add(&mut open, &groups, &spans);
        let mut propose = |batch_bytes, watermark| {
            let dropped = open.defer_excess(batch_bytes, watermark);
            let payload = &open.propose(watermark, 1, &groups)[&ShardId(0)];
            let sent = &decode_exemplars(payload).unwrap()[&Tenant::default()];
            (sent.keys().next().unwrap().0, sent.len(), dropped)
        };
        assert_eq!(propose(100 * BATCH_BYTES_PER_EXEMPLAR, at(10_000)), (700, 600, 0));
        assert_eq!(propose(0, at(60_000)), (200, 500, 200));
    }

    #[test]
    fn a_slow_span_hides_faster_ones_only_in_its_own_group_and_open_minute() {
        let same_entry = CACHED_GROUPS as u32;
        let mut open = OpenExemplars::default();
        let groups = groups(same_entry + 1);
        add(&mut open, &groups, &[(0, 8, 0), (0, 9, 0), (0, 5, 0)]);
        add(&mut open, &groups, &[(same_entry, 5, 0), (0, 5, 60_000)]);
        assert_eq!(open.entries.len(), 3);
        open.propose(at(120_000), 1, &groups);
        add(&mut open, &groups, &[(0, 5, 0)]);
        assert_eq!(open.entries.len(), 1, "a late span becomes an exemplar again");
    }

    #[test]
    fn groups_beyond_the_limit_get_no_exemplar() {
        let limit = MAX_EXEMPLARS as u32;
        let mut open = OpenExemplars::default();
        let groups = groups(limit + 2);
        let spans: Vec<_> = (0..limit + 2).map(|slot| (slot, 5, 0)).collect();
        assert_eq!(add(&mut open, &groups, &spans), 2);
        assert_eq!(add(&mut open, &groups, &[(0, 6, 0)]), 0, "those that have one go on");
        open.propose(at(60_000), 1, &groups);
        assert_eq!(add(&mut open, &groups, &[(limit, 6, 0)]), 0, "there is capacity again");
    }
}
