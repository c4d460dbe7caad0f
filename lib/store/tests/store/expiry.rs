//! Groups and series without retained data lose their labels and sums. The others stay as they are.

use std::collections::BTreeMap;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Group, GroupContent, GroupId, Labels, Layout, Limit, SampleValue,
    SeriesContent, SeriesId, Tenant, WindowEnd,
};
use tributary_proto::{Ack, BootId, EdgeId, ProducerId, ProducerMessage, Seq, ShardId};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{
    DeleteId, DeleteRequest, Options, RetentionCutoffs, SetRetention, ShardCommand, TimeRange,
};
use tributary_time::{Millis, Timestamp};

use crate::support::{RunningStore, batch_of, everything, midnight, noon, since};

/// The 15th of January, March and May, in days since 1970.
const JANUARY: i64 = 14;
const MARCH: i64 = 31 + 28 + 14;
const MAY: i64 = 31 + 28 + 31 + 30 + 14;

struct Running {
    store: RunningStore,
}

impl Running {
    async fn open(disk: &MemoryDisk) -> Self {
        let options = Options { shards: 1, ..Options::default() };
        Running { store: RunningStore::start(disk, options).await.expect("opens") }
    }

    async fn end(self) {
        self.store.stop().await;
    }

    async fn apply(&self, command: impl Into<ShardCommand>) {
        assert_eq!(self.store.propose(ShardId(0), command).await, Ok(Ack::Applied));
    }

    /// Moves all retention cutoffs to `day`, and expires the series that have no data left.
    async fn cut(&self, day: i64) {
        let until = midnight(day);
        let kept = RetentionCutoffs {
            raw: until,
            minutes: until,
            hours: until,
            exemplars: until,
            samples: until,
        };
        self.apply(SetRetention { tenant: "default".into(), cutoffs: kept }).await;
        self.store.expire_series(&Tenant::default()).await.expect("the shard answers");
    }

    /// Returns the numbers of groups and of series whose labels are stored.
    async fn named(&self) -> (usize, usize) {
        let view = self.store.views().remove(0);
        let groups = view.groups(&Tenant::default()).await;
        let series = view.series(&Tenant::default()).await;
        (groups.expect("it can be read").len(), series.expect("it can be read").len())
    }

    /// Returns the value of a group's counter.
    async fn total(&self, number: u8) -> u128 {
        let view = self.store.views().remove(0);
        let tenant = Tenant::default();
        let ids = [group(number).id(&Tenant::default())];
        let histories = view
            .group_histories(&tenant, &ids, since(Timestamp::MAX - Millis::ONE), &everything())
            .await;
        let history = histories.expect("it can be read").remove(0);
        history.layouts.values().map(|layout| layout.opening.count / 1024).sum()
    }
}

fn group(number: u8) -> Group {
    Group { service: format!("s{number}"), ..Group::default() }
}

/// Returns a batch with one span for each of `groups` at noon of `day`, and one sample for each
/// series with the same number.
fn batch(seq: u64, day: i64, groups: &[u8]) -> ProducerMessage {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let noon = noon(day);
    let mut content = DeltaSet::default();
    for number in groups {
        let mut delta = Delta::default();
        delta.observe(&layout, 5_000_000);
        let windows = BTreeMap::from([(WindowEnd::at(noon), delta)]);
        let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
        let id: GroupId = group(*number).id(&tenant);
        layout_content.groups.insert(id, GroupContent { group: group(*number), windows });
        let labels = Labels::from_pairs([("__name__", format!("m{number}"))]);
        let points = BTreeMap::from([(noon, SampleValue::Float(0))]);
        let id = SeriesId::from_labels(&tenant, &labels);
        content.tenant(&tenant).samples.insert(id, SeriesContent { labels, points });
    }
    batch_of(ShardId(0), seq, noon, &content)
}

#[tokio::test]
async fn a_series_without_retained_data_expires_and_starts_again_at_zero() {
    let disk = MemoryDisk::new();
    let running = Running::open(&disk).await;
    running.apply(batch(1, JANUARY, &[1, 2, 3])).await;
    running.store.checkpoint().await.expect("writes");
    running.apply(batch(2, MARCH, &[1])).await;
    // The cutoff is the start of March, so January's data has expired.
    running.cut(MARCH - 14).await;
    assert_eq!(running.store.metrics().series_expired.get(), 2);
    assert_eq!([running.total(1).await, running.total(2).await], [2, 0], "before a checkpoint");
    running.store.checkpoint().await.expect("writes");
    assert_eq!(running.named().await, (1, 1));
    // An expired group gets new data.
    running.apply(batch(3, MAY, &[2])).await;

    assert_eq!([running.total(1).await, running.total(2).await], [2, 1]);
    running.end().await;
    let running = Running::open(&disk.reopen()).await;
    assert_eq!(running.named().await, (2, 2));
    assert_eq!([running.total(1).await, running.total(2).await], [2, 1], "after a start");
    // No series is left to expire.
    running.store.expire_series(&Tenant::default()).await.expect("the shard answers");
    assert_eq!(running.store.metrics().series_expired.get(), 0);
    running.end().await;
}

#[tokio::test]
async fn a_series_that_was_deleted_and_has_expired_does_not_affect_others() {
    let disk = MemoryDisk::new();
    let running = Running::open(&disk).await;
    running.apply(batch(1, JANUARY, &[1])).await;
    running.apply(batch(2, MAY, &[2])).await;
    running.store.checkpoint().await.expect("writes");
    let tenant = Tenant::default();
    let until_may = TimeRange { from: Timestamp::MIN, to: midnight(MAY + 1) };
    let series = Vec::new();
    let id = DeleteId(1);
    let deletion = DeleteRequest {
        id,
        tenant,
        groups: None,
        naming: Default::default(),
        series,
        range: until_may,
    };
    running.store.delete(deletion).await.expect("the shard answers");
    running.store.checkpoint().await.expect("writes");
    crate::support::compactions_beyond(&running.store, 0).await;
    running.cut(MARCH - 14).await;
    running.store.checkpoint().await.expect("writes");
    // The labels of a deleted series stay for as long as their day.
    assert_eq!(running.named().await, (1, 1));
    let view = running.store.views().remove(0);
    let found = view.find_series(&Tenant::default(), &[], midnight(MAY), Timestamp::MAX).await;
    let ids: Vec<_> = found.expect("it can be read").into_keys().collect();
    let samples = view.samples(&Tenant::default(), &ids, midnight(MAY), Timestamp::MAX).await;
    assert_eq!(samples.expect("it can be read"), [[]]);
    running.end().await;
}

#[tokio::test]
async fn only_deletes_that_hide_data_count_towards_the_limit() {
    let running = Running::open(&MemoryDisk::new()).await;
    running.apply(batch(1, JANUARY, &[1])).await;
    let delete = async |id: usize, metric: &str| {
        let deletion = DeleteRequest {
            id: DeleteId(id as u128),
            tenant: Tenant::default(),
            groups: None,
            naming: Default::default(),
            series: vec![Matcher::new("__name__", MatchOp::Equal, metric).expect("no regex")],
            range: TimeRange { from: Timestamp::EPOCH, to: midnight(MARCH) },
        };
        running.store.delete_in(ShardId(0), deletion).await
    };
    let allowed = Limit::DELETES.allowed;
    for id in 0..allowed {
        assert_eq!(delete(2 * id, "absent").await, Ok(Ack::Applied));
        assert_eq!(delete(2 * id + 1, "m1").await, Ok(Ack::Applied));
    }
    let refused = delete(2 * allowed, "m1").await.expect_err("one too many").to_string();
    assert!(refused.contains("limit deletes of 1000"), "{refused}");
    assert_eq!(delete(2 * allowed, "absent").await, Ok(Ack::Applied));
    running.end().await;
}

#[tokio::test]
async fn an_expired_producer_stays_closed() {
    let disk = MemoryDisk::new();
    let running = Running::open(&disk).await;
    let producer = |boot| ProducerId { edge: EdgeId([1; 16]), boot: BootId([boot; 8]) };
    let propose = async |command: ShardCommand| running.store.propose(ShardId(0), command).await;
    let sealed = |boot, watermark: Timestamp| ProducerMessage::Watermark {
        producer: producer(boot),
        after: Seq(0),
        watermark_ms: watermark.as_ms(),
    };
    running.apply(batch(1, JANUARY, &[1])).await;
    running.apply(ProducerMessage::Close { producer: producer(1), after: Seq(1) }).await;
    running.apply(sealed(2, midnight(MARCH))).await;
    let until = midnight(MAY);
    running.apply(ShardCommand::ExpireProducers { until }).await;
    // Producers expire only up to the lowest watermark of the live producers.
    assert_eq!(propose(ShardCommand::ExpireProducers { until }).await, Ok(Ack::Duplicate));
    assert_eq!(propose(batch(1, JANUARY, &[1]).into()).await, Ok(Ack::ProducerClosed));
    running.apply(sealed(3, midnight(MARCH) + Millis::ONE)).await;
    running.end().await;
    let running = Running::open(&disk.reopen()).await;
    let again = running.store.propose(ShardId(0), batch(1, JANUARY, &[1])).await;
    assert_eq!(again, Ok(Ack::ProducerClosed), "after a start");
    assert_eq!(running.store.views().remove(0).completeness().live.len(), 2);
    running.end().await;
}

#[tokio::test]
async fn the_index_cache_keeps_rows_only_as_long_as_their_run_exists() {
    let running = Running::open(&MemoryDisk::new()).await;
    let cached_bytes = || running.store.metrics().index_cache_bytes.get();
    running.apply(batch(1, JANUARY, &[1, 2, 3])).await;
    running.store.checkpoint().await.expect("writes");
    assert_eq!(running.named().await, (3, 3));
    let before = cached_bytes();
    assert!(before > 0);

    running.apply(batch(2, MARCH, &[1])).await;
    running.store.checkpoint().await.expect("writes");
    assert!(cached_bytes() >= before);

    running.cut(MAY).await;
    running.store.checkpoint().await.expect("writes");
    assert_eq!(cached_bytes(), 0);
    running.end().await;
}
