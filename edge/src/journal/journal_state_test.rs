//! Scenarios that check which batches the state derives from a journal, and that a replay derives
//! the same ones.

use std::fmt::Write;

use tributary_model::{BATCH_TARGET_BYTES, DeltaSet, Group, Tenant};
use tributary_otlp::ConfigVersion;
use tributary_proto::{BootId, DeltaBatch, EdgeId};
use tributary_time::{Millis, NanoTimestamp, Timestamp};

use super::*;
use crate::dedup::{Fingerprint, Uptime};
use crate::input::answer::TraceResponse;
use crate::journal::record::RequestHeader;

const SHARDS: u16 = 4;
const ENDED: FlushScope = FlushScope::Ended { ahead: Millis::from_secs(30) };

/// An edge with a journal in memory and the state that follows from it.
struct TestEdge {
    journal: BTreeMap<Index, Record>,
    next: u64,
    state: JournalState,
    /// The batches of each flush that is not in the outbox yet.
    unstored: BTreeMap<Index, Vec<DeltaBatch>>,
    script: String,
}

fn producer(boot: u8) -> ProducerId {
    ProducerId { edge: EdgeId([7; 16]), boot: BootId([boot; 8]) }
}

const SERVICES: [&str; 4] = ["cart", "pay", "mail", "search"];

/// Defines all groups and layouts, as each segment of a real journal does.
fn define(boot: u8) -> Record {
    let groups = SERVICES.iter().zip(0..).map(|(service, number)| GroupDefinition {
        number: GroupNumber(number),
        tenant: Tenant::default(),
        group: Group { service: (*service).into(), span_name: "GET /".into(), ..Group::default() },
    });
    let layouts = vec![Layout::default()];
    let groups = groups.collect();
    Record::Definitions(DefinitionsRecord { producer: producer(boot), layouts, groups })
}

/// One span of 3 ms for each service, in the window that ends at this second.
fn deltas(spans: &[(&str, i64)]) -> RequestDeltas {
    let layout = Layout::default();
    let mut deltas = RequestDeltas::new(layout.id());
    for (service, end_s) in spans {
        let end = WindowEnd(end_s * 1000);
        let known = deltas.windows.iter().position(|known| *known == end);
        let window = known.map_or_else(|| deltas.add_window(end), |known| known as u32);
        let number = SERVICES.iter().position(|known| known == service).expect("one of them");
        let number = GroupNumber(number as u32);
        deltas.add_cell(
            GroupIndex(u32::MAX),
            number,
            window,
            tributary_otlp::Observation::from_duration(&layout, 3_000_000),
        );
    }
    deltas
}

fn request(boot: u8, spans: &[(&str, i64)]) -> Record {
    let answer = TraceResponse { accepted: spans.len() as u64, late: 0, future: 0 };
    let header = RequestHeader {
        offset: None,
        producer: producer(boot),
        tenant: Tenant::default(),
        fingerprint: Fingerprint(1),
        config: ConfigVersion(1),
        arrival: NanoTimestamp::from_ns(1),
        uptime: Uptime(1),
        answer,
    };
    Record::decode(&header.record(&deltas(spans))).expect("its own")
}

fn state() -> JournalState {
    JournalState::new(Arc::new(GroupTable::new(10)))
}

impl TestEdge {
    fn new() -> Self {
        let mut state = state();
        for boot in 1..=3 {
            state.apply(Index(0), define(boot)).expect("it names nothing");
        }
        TestEdge {
            journal: BTreeMap::new(),
            next: 1,
            state,
            unstored: BTreeMap::new(),
            script: String::new(),
        }
    }

    fn boot(&mut self, boot: u8) {
        let at = self.append(Record::Boot { producer: producer(boot) });
        self.note(at, &format!("boot {boot}"));
    }

    fn request(&mut self, boot: u8, spans: &[(&str, i64)]) {
        let at = self.append(request(boot, spans));
        let spans: Vec<_> = spans.iter().map(|(service, end)| format!("{service}@{end}")).collect();
        self.note(at, &format!("request {boot}: {}", spans.join(" ")));
    }

    fn flush(&mut self, boot: u8, scope: FlushScope, to_s: i64) -> Option<Index> {
        let to = if scope == FlushScope::All { "whole".into() } else { format!("to {to_s}") };
        let what = format!("flush {boot} {to}");
        let Some(flush) = self.state.prepare_flush(
            producer(boot),
            scope,
            Timestamp::from_secs(to_s),
            SHARDS,
            |_| false,
        ) else {
            writeln!(self.script, "- {what}: nothing to take").unwrap();
            return None;
        };
        let at = self.append(Record::Flush(flush));
        let named =
            self.unstored[&at].iter().map(|batch| format!(" {}#{}", batch.shard, batch.seq));
        let named: String = named.collect();
        self.note(at, &format!("{what}:{named}"));
        Some(at)
    }

    /// Writes the checkpoint that follows when a flush is in the outbox, and trims the journal.
    fn stored(&mut self, flush: Index) {
        let at = self.append(self.state.checkpoint(Some(flush)));
        let from = self.state.first_needed(at);
        self.journal.retain(|at, _| *at >= from);
        self.note(at, &format!("stored {}, needed from {}", flush.0, from.0));
    }

    fn close(&mut self, boot: u8) {
        let at = self.append(Record::Closed { producer: producer(boot) });
        self.note(at, &format!("closed {boot}"));
    }

    fn append(&mut self, record: Record) -> Index {
        let at = Index(self.next);
        self.next += 1;
        self.journal.insert(at, record.clone());
        if let Some(flushed) = self.state.apply(at, record).expect("all is defined") {
            self.unstored.insert(at, flushed);
        }
        self.unstored.retain(|flush, _| self.state.is_unstored(*flush));
        at
    }

    fn note(&mut self, at: Index, what: &str) {
        writeln!(self.script, "{} {what}", at.0).unwrap();
    }

    /// Restarts the edge from what is left of the journal.
    fn crash(&mut self) {
        let mut next = TestEdge::new();
        for (at, record) in &self.journal {
            let record = Record::decode(&record.encode().into()).expect("the journal can be read");
            next.next = at.0;
            next.append(record);
        }
        next.script = std::mem::take(&mut self.script);
        // This compares the batches' payloads, digests and numbers.
        assert_eq!(next.unstored, self.unstored, "the flushes after the replay");
        for boot in 1..=3 {
            let last = |state: &JournalState| -> Vec<_> {
                (0..SHARDS).map(|shard| state.last_seq(producer(boot), ShardId(shard))).collect()
            };
            assert_eq!(last(&next.state), last(&self.state), "batch numbers of boot {boot}");
        }
        let end = Index(self.next);
        assert_eq!(next.state.first_needed(end), self.state.first_needed(end));
        assert_eq!(next.state.producers_except(None), self.state.producers_except(None));
        let first = self.journal.keys().next().map_or(self.next, |at| at.0);
        *self = next;
        writeln!(self.script, "- crash, replay from {first}").unwrap();
    }
}

#[test]
fn a_replay_derives_the_same_batches_with_the_same_numbers() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.request(1, &[("cart", 10), ("pay", 10), ("mail", 20)]);
    edge.request(1, &[("cart", 10), ("pay", 20)]);
    edge.crash();
    let first = edge.flush(1, ENDED, 10).expect("a window ended");
    edge.crash();
    edge.request(1, &[("cart", 10), ("search", 20)]);
    let second = edge.flush(1, ENDED, 20).expect("a window ended");
    assert_eq!(edge.flush(1, ENDED, 30), None);
    edge.crash();
    edge.stored(first);
    edge.crash();
    edge.stored(second);
    edge.crash();
    // The journal's beginning with all earlier flushes is gone, and the batch numbers continue.
    edge.request(1, &[("cart", 30), ("pay", 30), ("mail", 30), ("search", 40)]);
    edge.flush(1, ENDED, 30).expect("a window ended");
    edge.crash();
    // A second process starts. It flushes all windows that the first one left open.
    edge.boot(2);
    edge.request(2, &[("cart", 40)]);
    let whole = edge.flush(1, FlushScope::All, 0).expect("a window is open");
    assert_eq!(edge.state.producers_except(Some(producer(2))), [producer(1)]);
    edge.crash();
    let third = *edge.unstored.keys().next().expect("it is not stored");
    edge.stored(whole);
    edge.crash();
    edge.stored(third);
    edge.close(1);
    edge.crash();
    assert_eq!(edge.state.producers_except(Some(producer(2))), []);
    assert_eq!(
        edge.state.last_seq(producer(1), ShardId(0)),
        Seq(0),
        "a closed producer is forgotten"
    );
    edge.flush(2, ENDED, 40).expect("a window ended");
    edge.crash();
    assert_eq!(edge.script, SCRIPT, "\n{}", edge.script);
}

/// `2#1` is a batch: its shard and its number.
const SCRIPT: &str = "\
1 boot 1
2 request 1: cart@10 pay@10 mail@20
3 request 1: cart@10 pay@20
- crash, replay from 1
4 flush 1 to 10: 0#1 1#1 3#1
- crash, replay from 1
5 request 1: cart@10 search@20
6 flush 1 to 20: 0#2 1#2 2#1 3#2
- flush 1 to 30: nothing to take
- crash, replay from 1
7 stored 4, needed from 2
- crash, replay from 2
8 stored 6, needed from 8
- crash, replay from 8
9 request 1: cart@30 pay@30 mail@30 search@40
10 flush 1 to 30: 0#3 1#3 2#2 3#3
- crash, replay from 8
11 boot 2
12 request 2: cart@40
13 flush 1 whole: 2#3
- crash, replay from 8
14 stored 13, needed from 9
- crash, replay from 9
15 stored 10, needed from 12
16 closed 1
- crash, replay from 12
17 flush 2 to 40: 1#1 3#1
- crash, replay from 12
";

#[test]
fn a_checkpoint_keeps_the_batch_numbers_after_a_trim() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.request(1, &[("cart", 10), ("pay", 10)]);
    let flush = edge.flush(1, ENDED, 10).expect("a window ended");
    edge.stored(flush);
    // All records before the checkpoint are trimmed, and no later flush states the numbers.
    edge.request(1, &[("cart", 20)]);
    let checkpoint_at = Index(flush.0 + 1);
    assert_eq!(edge.state.first_needed(checkpoint_at), checkpoint_at);
    let from = edge.state.first_needed(checkpoint_at);
    edge.journal.retain(|at, _| *at >= from);
    edge.crash();
    assert_eq!(edge.state.last_seq(producer(1), ShardId(3)), Seq(1));
}

#[test]
fn an_acknowledged_flush_with_some_of_its_requests_trimmed_changes_nothing() {
    // Segments are trimmed as a whole, so some requests of an acknowledged flush may still be
    // there.
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.request(1, &[("cart", 10), ("pay", 10)]);
    edge.request(1, &[("mail", 10), ("search", 10)]);
    let untrimmed = edge.journal.clone();
    let first = edge.flush(1, ENDED, 10).expect("a window ended");
    edge.request(1, &[("cart", 20), ("mail", 20)]);
    let second = edge.flush(1, ENDED, 20).expect("a window ended");
    let flush = edge.journal[&first].clone();
    edge.stored(first);
    assert!(!edge.journal.contains_key(&first) && edge.unstored.contains_key(&second));
    for kept in 2..=4 {
        edge.journal.insert(first, flush.clone());
        edge.journal.extend(untrimmed.range(Index(kept)..).map(|(at, r)| (*at, r.clone())));
        edge.crash();
        edge.journal.retain(|at, _| *at > first);
    }
}

#[test]
fn many_samples_are_cut_into_parts() {
    let mut state = TestEdge::new().state;
    let long = "x".repeat(10_000);
    let mut samples = tributary_model::RequestSamplesBuilder::new(&Tenant::default());
    for number in 0..1000 {
        samples.add(
            &mut vec![("a", &number.to_string()), ("b", &long)],
            &[(Timestamp::from_ms(1), 1.0.into())],
        );
    }
    state.merge_samples(Index(1), producer(1), samples.finish());
    let flush = state
        .prepare_flush(producer(1), ENDED, Timestamp::EPOCH, SHARDS, |_| false)
        .expect("there are samples");
    let largest =
        state.flush(Index(2), flush).encode().iter().map(|batch| batch.payload.len()).max();
    assert!(largest.is_some_and(|bytes| bytes < 2 * BATCH_TARGET_BYTES), "{largest:?}");
}

#[test]
fn many_points_of_one_series_are_cut_into_parts() {
    let mut state = TestEdge::new().state;
    for request in 0..40 {
        let mut samples = tributary_model::RequestSamplesBuilder::new(&Tenant::default());
        let times = request * 10_000..(request + 1) * 10_000;
        let points: Vec<_> = times.map(|ms| (Timestamp::from_ms(ms), 1.0.into())).collect();
        samples.add(&mut vec![("a", "b")], &points);
        state.merge_samples(Index(request as u64), producer(1), samples.finish());
    }
    let flush = state
        .prepare_flush(producer(1), ENDED, Timestamp::EPOCH, SHARDS, |_| false)
        .expect("there are samples");
    let mut merged = DeltaSet::default();
    for batch in state.flush(Index(40), flush).encode() {
        assert!(batch.payload.len() < 2 * BATCH_TARGET_BYTES);
        merged.merge(DeltaSet::decode(&batch.payload).expect("valid"));
    }
    let series = merged.tenants.values().flat_map(|tenant| tenant.samples.values());
    assert_eq!(series.map(|series| series.points.len()).collect::<Vec<_>>(), [400_000]);
}

#[test]
fn a_replay_leaves_out_the_same_labels_unless_a_request_is_missing() {
    let requests = ["a", "b"].map(|job| {
        let mut samples = tributary_model::RequestSamplesBuilder::new(&Tenant::default());
        for number in 0..20 {
            samples.add(
                &mut vec![("job", job), ("n", &number.to_string())],
                &[(Timestamp::from_ms(1), 1.0.into())],
            );
        }
        samples.finish()
    });
    let with = |requests: &[RequestSamples]| {
        let mut state = state();
        for (at, request) in (1..).map(Index).zip(requests) {
            state.merge_samples(at, producer(1), request.clone());
        }
        state
    };
    let mut live = with(&requests);
    let is_known = |row: &SampleRow<'_>| row.labels.contains(&b'a');
    let flush = live
        .prepare_flush(producer(1), ENDED, Timestamp::EPOCH, SHARDS, is_known)
        .expect("has samples");
    let record = Record::decode(&Record::Flush(flush.clone()).encode().into()).unwrap();
    let replayed = |requests| with(requests).apply(Index(3), record.clone()).unwrap().unwrap();
    let has_all_labels = |batch: &DeltaBatch| DeltaSet::decode(&batch.payload).is_ok();
    let batches = live.flush(Index(3), flush).encode();
    assert!(!batches.iter().all(has_all_labels));
    assert_eq!(replayed(&requests), batches);
    assert!(replayed(&requests[1..]).iter().all(has_all_labels));
}

#[test]
fn large_groups_of_one_shard_are_cut_into_small_batches_and_the_last_one_has_the_watermark() {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let groups =
        (0..).map(|number| Group { span_name: format!("{number:1024}"), ..Group::default() });
    let groups = groups.filter(|group| group.id(&tenant).shard(SHARDS) == 0).take(2000);
    let mut deltas = RequestDeltas::new(layout.id());
    let mut definitions = Vec::new();
    let window = deltas.add_window(WindowEnd(10_000));
    for (number, group) in (0..).map(GroupNumber).zip(groups) {
        deltas.add_cell(
            GroupIndex(u32::MAX),
            number,
            window,
            tributary_otlp::Observation::from_duration(&layout, 3_000_000),
        );
        definitions.push(GroupDefinition { number, tenant: tenant.clone(), group });
    }
    let Record::Request(RequestRecord { header, .. }) = request(1, &[]) else { unreachable!() };
    let define =
        DefinitionsRecord { producer: producer(1), layouts: vec![layout], groups: definitions };
    let mut live = state();
    let mut replayed = state();
    for state in [&mut live, &mut replayed] {
        state.apply(Index(1), Record::Definitions(define.clone())).unwrap();
        state.apply(Index(2), Record::decode(&header.record(&deltas)).unwrap()).unwrap();
    }
    let flush = live
        .prepare_flush(producer(1), ENDED, Timestamp::from_secs(10), SHARDS, |_| false)
        .expect("has data");
    let again = replayed.apply(Index(3), Record::Flush(flush.clone())).unwrap();
    let batches = live.flush(Index(3), flush).encode();
    assert!(again.as_ref() == Some(&batches));
    let mut sum = DeltaSet::default();
    for batch in &batches {
        sum.merge(DeltaSet::decode(&batch.payload).unwrap());
    }
    let groups = sum.tenants[&tenant].layouts.values().map(|layout| layout.groups.len());
    assert_eq!(groups.sum::<usize>(), 2001, "the groups and their aggregate");
    assert!(sum.clone().with_aggregates() == sum);
    let batches: Vec<_> = batches.into_iter().filter(|batch| batch.shard == ShardId(0)).collect();
    let numbers: Vec<_> =
        batches.iter().map(|batch| (batch.shard.0, batch.seq.0, batch.watermark_ms)).collect();
    let none = i64::MIN;
    let expected = [(0, 1, none), (0, 2, none), (0, 3, none), (0, 4, none), (0, 5, 10_000)];
    assert_eq!(numbers, expected, "the last one is empty");
    assert!(batches.iter().all(|batch| batch.payload.len() < BATCH_TARGET_BYTES + 2000));
    assert_eq!(replayed.last_seq(producer(1), ShardId(0)), Seq(5));
}

#[test]
fn a_flush_without_data_has_no_batches_and_needs_no_ack() {
    let mut state = state();
    let last_seqs = vec![Seq(4), Seq(3), Seq(2), Seq(1)];
    let flush = FlushRecord {
        producer: producer(1),
        scope: FlushScope::All,
        watermark: Timestamp::EPOCH,
        last_seqs: last_seqs.clone(),
        known_series: Vec::new(),
        batches: BTreeMap::new(),
    };
    let flushed = state.apply(Index(9), Record::Flush(flush)).expect("a flush refers to no group");
    let flushed = flushed.expect("a flush returns batches");
    assert_eq!((flushed.len(), state.unstored.len()), (0, 0));
    let last: Vec<_> =
        (0..SHARDS).map(|shard| state.last_seq(producer(1), ShardId(shard))).collect();
    assert_eq!(last, last_seqs, "its batch numbers apply all the same");
}

#[test]
fn a_request_with_undefined_groups_fails_and_changes_nothing() {
    let mut state = state();
    state.apply(Index(1), Record::Boot { producer: producer(1) }).expect("it names nothing");
    let unreadable = state.apply(Index(2), request(1, &[("cart", 10)]));
    assert_eq!(unreadable.unwrap_err(), DecodeError::Bad("layout: not defined before"));
    assert!(state.first_open(producer(1)).is_none());
    // Another producer's definitions do not apply.
    state.apply(Index(3), define(2)).expect("it names nothing");
    let unreadable = state.apply(Index(4), request(1, &[("cart", 10)]));
    assert_eq!(unreadable.unwrap_err(), DecodeError::Bad("group: not defined before"));
    state.apply(Index(5), request(2, &[("cart", 10)])).expect("defined");
}

/// The state of an edge whose journal begins with a checkpoint.
fn after(checkpoint: &Record) -> JournalState {
    let mut next = state();
    next.apply(Index(1), checkpoint.clone()).expect("it names no group");
    next
}

#[test]
fn a_checkpoint_remembers_damaged_producers() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.state.skip_damage();
    edge.boot(2);
    for state in [&edge.state, &after(&edge.state.checkpoint(None))] {
        assert_eq!(state.damaged_producers(), BTreeSet::from([producer(1)]));
    }
}

#[test]
fn a_checkpoint_ends_the_producers_and_flushes_that_it_does_not_name() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.boot(2);
    edge.request(1, &[("cart", 10), ("pay", 10)]);
    let first = edge.flush(1, ENDED, 10).expect("a window ended");
    edge.request(1, &[("cart", 20)]);
    let second = edge.flush(1, ENDED, 20).expect("a window ended");
    let Record::Checkpoint(mut checkpoint) = edge.state.checkpoint(Some(first)) else {
        panic!("a checkpoint")
    };
    checkpoint.producers.retain(|entry| entry.producer == producer(1));
    edge.state.apply(Index(edge.next), Record::Checkpoint(checkpoint)).expect("it names no group");
    assert!(!edge.state.is_unstored(first) && edge.state.is_unstored(second));
    assert_eq!(edge.state.producers_except(None), [producer(1)]);
}

/// Replays an edge's journal with some records damaged. Returns the batches of each flush.
fn replay_without(
    edge: &TestEdge,
    damaged: &[Index],
) -> (TestEdge, BTreeMap<Index, Vec<DeltaBatch>>) {
    let mut next = TestEdge::new();
    let mut flushed = BTreeMap::new();
    for (at, record) in &edge.journal {
        if damaged.contains(at) {
            next.state.skip_damage();
        } else if let Some(batches) = next.state.apply(*at, record.clone()).expect("all is defined")
        {
            flushed.insert(*at, batches);
        }
    }
    next.state.end_replay();
    next.next = edge.next;
    (next, flushed)
}

/// The services and window ends (in seconds) that batches contain.
fn spans(batches: &[DeltaBatch]) -> Vec<(String, i64)> {
    let contents = batches
        .iter()
        .map(|batch| DeltaSet::decode(&batch.payload).expect("its own").without_aggregates());
    let mut spans = Vec::new();
    for tenant in contents.flat_map(|content| content.tenants.into_values()) {
        let groups = tenant.layouts.into_values().flat_map(|layout| layout.groups.into_values());
        for content in groups {
            spans.extend(
                content.windows.keys().map(|end| (content.group.service.to_string(), end.0 / 1000)),
            );
        }
    }
    spans.sort();
    spans
}

#[test]
fn a_damaged_request_only_loses_its_own_spans() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.request(1, &[("cart", 10)]);
    edge.request(1, &[("search", 10)]);
    edge.request(1, &[("pay", 20)]);
    let first = edge.flush(1, ENDED, 10).expect("a window ended");
    let second = edge.flush(1, ENDED, 20).expect("a window ended");
    let (next, flushed) = replay_without(&edge, &[Index(2)]);
    assert_eq!(spans(&flushed[&first]), [("search".into(), 10)]);
    assert_eq!(flushed[&second], edge.unstored[&second]);
    // The shards still get all batch numbers, some with an empty batch.
    let names = |batches: &[DeltaBatch]| {
        batches.iter().map(|batch| (batch.shard, batch.seq)).collect::<Vec<_>>()
    };
    assert_eq!(names(&flushed[&first]), names(&edge.unstored[&first]));
    assert_eq!(next.state.dropped_deltas(), 0);
}

#[test]
fn windows_open_at_a_damaged_flush_are_dropped_and_later_ones_are_kept() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.request(1, &[("cart", 10), ("pay", 20)]);
    let damaged = edge.flush(1, ENDED, 10).expect("a window ended");
    edge.request(1, &[("mail", 20)]);
    let behind = edge.flush(1, ENDED, 20).expect("a window ended");
    let (next, flushed) = replay_without(&edge, &[damaged]);
    assert_eq!(spans(&flushed[&behind]), [("mail".into(), 20)]);
    assert_eq!(next.state.dropped_deltas(), 2);
    assert_eq!(next.state.damaged_producers(), BTreeSet::from([producer(1)]));
}

/// The damaged record may have been a flush. In that case the shards have its batch numbers, and
/// reject these batches.
#[test]
fn windows_open_at_damage_at_the_journals_end_are_sent_with_the_next_number() {
    let mut edge = TestEdge::new();
    edge.boot(1);
    edge.request(1, &[("cart", 10), ("cart", 20)]);
    let damaged = edge.flush(1, ENDED, 10).expect("a window ended");
    edge.request(1, &[("cart", 20)]);
    let (mut next, _) = replay_without(&edge, &[damaged]);
    let part_end = next.state.first_part_end(producer(1), 1, Timestamp::MAX);
    assert_eq!(part_end, None, "further parts would get later numbers");
    let whole = next.flush(1, FlushScope::All, 0).expect("windows are open");
    let name = |batch: &DeltaBatch| (batch.shard, batch.seq);
    assert_eq!(name(&next.unstored[&whole][0]), name(&edge.unstored[&damaged][0]));
    assert_eq!(spans(&next.unstored[&whole]), [("cart".into(), 10), ("cart".into(), 20)]);
}
