//! Tests of a sender against a shard with scripted responses, on paused time.

use std::collections::{BTreeMap, VecDeque};

use async_trait::async_trait;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tributary_disk::Files;
use tributary_disk::memory::MemoryDisk;
use tributary_proto::link::{ReportLoss, ShardProgress};
use tributary_proto::{BootId, DeltaBatch, Digest, EdgeId};
use tributary_runtime::testing::TokioClock;
use tributary_time::Timestamp;

use super::*;
use crate::delivery::outbox::Confirmation;

const SHARD: ShardId = ShardId(3);

type Answer = Result<Ack, ProposeError>;

/// A shard that returns the given responses in order, and then `Applied`. It records each proposal
/// with its time.
struct ScriptedShard {
    began: Instant,
    answers: Mutex<VecDeque<Answer>>,
    proposed: Mutex<Vec<(u128, ProducerMessage)>>,
    /// The length of each proposed batch range, or `None` if the shard takes only single messages.
    range_lengths: Mutex<Option<Vec<usize>>>,
    progress: Mutex<ShardProgress>,
    is_refusing_reports: Mutex<bool>,
    reports: Mutex<Vec<ReportLoss>>,
}

#[async_trait]
impl Shards for ScriptedShard {
    async fn count(&self) -> u16 {
        4
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Answer {
        assert_eq!(shard, SHARD);
        self.proposed.lock().push((self.began.elapsed().as_millis(), message));
        self.answers.lock().pop_front().unwrap_or(Ok(Ack::Applied))
    }

    async fn propose_batch_range(
        &self,
        shard: ShardId,
        batches: &[ProducerMessage],
    ) -> Vec<Answer> {
        let Some(range_lengths) = &mut *self.range_lengths.lock() else { return Vec::new() };
        range_lengths.push(batches.len());
        batches
            .iter()
            .filter_map(|batch| self.propose(shard, batch.clone()).now_or_never())
            .collect()
    }

    fn progress(&self, _: ShardId) -> ShardProgress {
        *self.progress.lock()
    }

    async fn report_loss(&self, _: EdgeId, report: ReportLoss) -> Result<(), String> {
        if *self.is_refusing_reports.lock() {
            return Err("no quorum".into());
        }
        self.reports.lock().push(report);
        Ok(())
    }
}

struct Running {
    shards: Arc<ScriptedShard>,
    metrics: Arc<EdgeMetrics>,
    outbox: Outbox,
    closed: Arc<Notify>,
    latest: watch::Sender<Latest>,
    exemplars: Arc<ExemplarQueue>,
    stop: watch::Sender<bool>,
    sender: JoinHandle<Option<ShardSender>>,
    _outbox_stop: watch::Sender<bool>,
}

/// Starts a sender whose outbox has these messages.
async fn run(
    messages: impl IntoIterator<Item = ProducerMessage>,
    answers: impl IntoIterator<Item = Answer>,
) -> Running {
    run_on(Arc::new(MemoryDisk::new()), messages, answers).await
}

/// Starts a sender that keeps its reports of losses on this disk. The outbox is always a new one.
async fn run_on(
    files: Arc<MemoryDisk>,
    messages: impl IntoIterator<Item = ProducerMessage>,
    answers: impl IntoIterator<Item = Answer>,
) -> Running {
    let shards = Arc::new(ScriptedShard {
        began: Instant::now(),
        answers: Mutex::new(answers.into_iter().collect()),
        proposed: Mutex::default(),
        range_lengths: Mutex::default(),
        progress: Mutex::default(),
        is_refusing_reports: Mutex::default(),
        reports: Mutex::default(),
    });
    let metrics = Arc::new(EdgeMetrics::default());
    let disk = Arc::new(MemoryDisk::new());
    let (service, outbox) =
        Outbox::open(disk, "outbox".into(), 1 << 30, Arc::default()).await.expect("opens");
    let (_outbox_stop, outbox_shutdown) = Shutdown::channel();
    tokio::spawn(service.run(outbox_shutdown));
    let messages = messages.into_iter().collect();
    outbox.append(&mut BTreeMap::from([(SHARD, messages)]), &metrics).await.expect("it fits");
    let (latest, receiver) = watch::channel(Latest::default());
    let closed = Arc::new(Notify::new());
    let exemplars = Arc::<ExemplarQueue>::default();
    let sender = ShardSender {
        shard: SHARD,
        shards: shards.clone(),
        outbox: outbox.clone(),
        clock: Arc::new(TokioClock::starting_at(Timestamp::from_secs(20).into())),
        metrics: metrics.clone(),
        edge: producer().edge,
        current: Some(producer()),
        damaged: Arc::new(BTreeSet::from([damaged()])),
        closed: closed.clone(),
        latest: receiver,
        exemplars: exemplars.clone(),
        timeline: Timeline::default(),
        in_step: None,
        marks: BackupMarks::default(),
        checked_timeline: Timeline::default(),
        damage_report: DamageReport::open(files.clone(), "edge", false).await.expect("opens"),
        reported_losses: ReportedLosses::new(files, "edge", SHARD),
    };
    let (stop, stopped) = Shutdown::channel();
    let sender = tokio::spawn(sender.run(stopped));
    Running { shards, metrics, outbox, closed, latest, exemplars, stop, sender, _outbox_stop }
}

impl Running {
    /// Waits until the sender has sent everything. Returns the proposals with their times.
    async fn finish(self) -> (Vec<(u128, ProducerMessage)>, Arc<EdgeMetrics>) {
        drop(self.latest);
        self.sender.await.expect("the sender does not panic");
        (std::mem::take(&mut *self.shards.proposed.lock()), self.metrics)
    }
}

fn messages(proposed: Vec<(u128, ProducerMessage)>) -> Vec<ProducerMessage> {
    proposed.into_iter().map(|(_, message)| message).collect()
}

fn producer() -> ProducerId {
    ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) }
}

/// A producer of an earlier process, with damaged journal records.
fn damaged() -> ProducerId {
    ProducerId { boot: BootId([3; 8]), ..producer() }
}

fn batch(seq: u64) -> ProducerMessage {
    batch_from(producer(), seq)
}

fn batch_from(producer: ProducerId, seq: u64) -> ProducerMessage {
    ProducerMessage::Batch(DeltaBatch {
        producer,
        shard: SHARD,
        seq: Seq(seq),
        digest: Digest(seq.into()),
        watermark_ms: 10_000,
        payload: Bytes::from_static(b"opaque"),
    })
}

fn unavailable() -> Answer {
    Err(ProposeError::Unavailable { shard: SHARD, reason: "it moves".into() })
}

fn malformed() -> Answer {
    Err(ProposeError::Malformed { shard: SHARD, reason: "it cannot be read".into() })
}

#[tokio::test(start_paused = true)]
async fn messages_are_sent_in_order_each_after_the_ack_of_the_one_before() {
    let close = ProducerMessage::Close { producer: damaged(), after: Seq(0) };
    let answers = [Ok(Ack::Applied), unavailable(), Ok(Ack::Duplicate)];
    let sender = run([batch(1), batch(2), close.clone()], answers).await;
    let outbox = sender.outbox.clone();
    let (proposed, metrics) = sender.finish().await;
    assert_eq!(messages(proposed), [batch(1), batch(2), batch(2), close]);
    assert_eq!((metrics.batches_acked.get(), metrics.proposals_retried.get()), (2, 1));
    assert!(outbox.waiting(SHARD).is_empty(), "acknowledged messages are removed");
}

#[tokio::test(start_paused = true)]
async fn a_backlog_goes_in_batch_ranges_that_end_where_the_cursor_is_saved() {
    let close = ProducerMessage::Close { producer: damaged(), after: Seq(0) };
    let backlog: Vec<_> = (1..=140).map(batch).chain([close]).collect();
    let sender = run(backlog.clone(), []).await;
    let shards = sender.shards.clone();
    *shards.range_lengths.lock() = Some(Vec::new());
    let (proposed, metrics) = sender.finish().await;
    assert_eq!(messages(proposed), backlog);
    assert_eq!(*shards.range_lengths.lock(), Some(vec![64, 64, 12]));
    assert_eq!(metrics.batches_acked.get(), 140);
}

#[tokio::test(start_paused = true)]
async fn a_batch_range_goes_on_from_its_first_batch_without_an_acknowledgement() {
    let out_of_sequence = Ok(Ack::OutOfSequence(Seq(2)));
    let first_responses = [Ok(Ack::Applied), unavailable(), out_of_sequence];
    let sender = run((1..=3).map(batch), first_responses).await;
    *sender.shards.range_lengths.lock() = Some(Vec::new());
    let (proposed, metrics) = sender.finish().await;
    assert_eq!(messages(proposed), [1, 2, 3, 2, 3].map(batch));
    assert_eq!(metrics.batches_acked.get(), 3);
}

#[tokio::test(start_paused = true)]
async fn the_newest_watermark_follows_when_the_outbox_is_empty() {
    let sender = run([batch(1)], []).await;
    let watermark = |ms| Some(Watermark { after: Seq(1), time: Timestamp::from_ms(ms) });
    let exemplars = Bytes::from_static(b"spans");
    // The batch has this watermark already.
    sender.latest.send_modify(|latest| latest.watermark = watermark(10_000));
    tokio::time::sleep(Duration::from_secs(1)).await;
    sender.exemplars.push(SHARD, exemplars.to_vec());
    for watermark_ms in [20_000, 30_000] {
        sender.latest.send_modify(|latest| latest.watermark = watermark(watermark_ms));
    }
    let (proposed, _) = sender.finish().await;
    let newest =
        ProducerMessage::Watermark { producer: producer(), after: Seq(1), watermark_ms: 30_000 };
    let exemplars = ProducerMessage::Exemplars { producer: producer(), payload: exemplars };
    assert_eq!(messages(proposed), [batch(1), newest, exemplars]);
}

#[tokio::test(start_paused = true)]
async fn exemplars_do_not_overtake_a_batch_that_arrives_while_the_shard_is_unavailable() {
    let sender = run([batch(1)], [unavailable()]).await;
    tokio::time::sleep(Duration::from_millis(10)).await;
    let mut flushed = BTreeMap::from([(SHARD, vec![batch(2)])]);
    sender.outbox.append(&mut flushed, &sender.metrics).await.expect("it fits");
    let payload = Bytes::from_static(b"spans");
    sender.exemplars.push(SHARD, payload.to_vec());
    let (proposed, _) = sender.finish().await;
    let exemplars = ProducerMessage::Exemplars { producer: producer(), payload };
    assert_eq!(messages(proposed), [batch(1), batch(1), batch(2), exemplars]);
}

#[tokio::test(start_paused = true)]
async fn a_message_is_repeated_with_growing_pauses_until_it_is_acknowledged() {
    // A shard that has lost acknowledged data is retried like an unavailable one.
    let mut answers: Vec<_> = (0..9).map(|_| unavailable()).collect();
    answers[4] = Ok(Ack::OutOfSequence(Seq(1)));
    let (proposed, metrics) = run([batch(7)], answers).await.finish().await;
    let pauses: Vec<_> = proposed.windows(2).map(|pair| pair[1].0 - pair[0].0).collect();
    let least = [20, 40, 80, 160, 320, 640, 1280, 2000, 2000];
    assert_eq!(pauses.len(), least.len());
    for (pause, least) in pauses.iter().zip(least) {
        // Tokio's timer counts in whole milliseconds.
        assert!((least..=least + 1).contains(pause), "{pauses:?}");
    }
    assert!(proposed.iter().all(|(_, message)| *message == batch(7)), "the same bytes each time");
    assert_eq!((metrics.proposals_retried.get(), metrics.batches_rejected.get()), (9, 0));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_batch_of_this_process_is_kept_with_those_after_it() {
    for rejection in [Ok(Ack::DigestMismatch), malformed()] {
        let sender = run([batch(1), batch(2)], std::iter::repeat_n(rejection, 1000)).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(sender.outbox.waiting(SHARD), Index(0)..Index(2));
        sender.stop.send_replace(true);
        let (proposed, metrics) = sender.finish().await;
        assert!(messages(proposed).iter().all(|message| *message == batch(1)));
        assert_eq!((metrics.batches_rejected.get(), metrics.batches_acked.get()), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn an_edge_whose_producer_was_closed_ends() {
    let sender = run([batch(1), batch(2)], [Ok(Ack::ProducerClosed)]).await;
    sender.closed.notified().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(sender.shards.proposed.lock().len(), 1);
    assert_eq!(sender.outbox.waiting(SHARD), Index(0)..Index(2));
}

#[tokio::test(start_paused = true)]
async fn rejected_batches_of_an_earlier_process_are_dropped_and_counted() {
    for rejection in [Ok(Ack::DigestMismatch), Ok(Ack::ProducerClosed), malformed()] {
        let (proposed, metrics) = run([batch_from(damaged(), 1)], [rejection]).await.finish().await;
        assert_eq!(proposed.len(), 1);
        assert_eq!((metrics.batches_dropped.get(), metrics.batches_rejected.get()), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_declared_for_batches_that_damage_has_lost() {
    let later = batch_from(damaged(), 7);
    let (proposed, metrics) =
        run([later.clone()], [Ok(Ack::OutOfSequence(Seq(5)))]).await.finish().await;
    let gap = ProducerMessage::Gap { producer: damaged(), from: Seq(5), until: Seq(6) };
    assert_eq!(messages(proposed), [later.clone(), gap, later]);
    assert_eq!((metrics.batches_lost.get(), metrics.batches_acked.get()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_not_in_the_backup_are_sent_again_to_a_new_timeline() {
    let sender = run([batch(1), batch(2)], []).await;
    let answer_with = |timeline, backed_up| {
        *sender.shards.progress.lock() =
            ShardProgress { timeline, entries: 10, backed_up: Some(backed_up) };
    };
    let send_watermark = async |watermark_ms| {
        sender.latest.send_modify(|latest| {
            latest.watermark =
                Some(Watermark { after: Seq(2), time: Timestamp::from_ms(watermark_ms) });
        });
        tokio::time::sleep(Duration::from_secs(1)).await;
        messages(std::mem::take(&mut *sender.shards.proposed.lock()))
    };
    answer_with(0, 9);
    send_watermark(100_000).await;
    assert_eq!(sender.outbox.kept(SHARD), Index(0)..Index(2));

    // The restored shard has the first batch, and no longer knows its digest.
    answer_with(1, 0);
    sender.shards.answers.lock().extend([Ok(Ack::OutOfSequence(Seq(2))), Ok(Ack::DigestMismatch)]);
    let watermark =
        ProducerMessage::Watermark { producer: producer(), after: Seq(2), watermark_ms: 110_000 };
    assert_eq!(send_watermark(110_000).await, [watermark.clone(), batch(1), batch(2), watermark]);
    assert_eq!(sender.outbox.saved_cursor(SHARD), (Index(2), Timeline(1)));
    assert_eq!(sender.outbox.take_confirmation(SHARD), Confirmation::Doubtful);

    answer_with(1, 10);
    send_watermark(120_000).await;
    assert!(sender.outbox.kept(SHARD).is_empty());
    assert_eq!((sender.metrics.batches_lost.get(), sender.metrics.batches_rejected.get()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn only_a_batch_that_is_applied_completely_confirms_its_labels() {
    let cases = [
        (vec![Ok(Ack::Applied)], Confirmation::Complete),
        (vec![unavailable(), Ok(Ack::Applied)], Confirmation::Complete),
        (vec![unavailable(); 1000], Confirmation::Pending),
        (vec![unavailable(), Ok(Ack::Duplicate)], Confirmation::Doubtful),
        (vec![Ok(Ack::AppliedInPart)], Confirmation::Doubtful),
        (vec![Ok(Ack::OutOfSequence(Seq(1)))], Confirmation::Doubtful),
    ];
    for (answers, expected) in cases {
        let sender = run([batch(2)], answers).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(sender.outbox.take_confirmation(SHARD), expected);
        assert_ne!(sender.outbox.take_confirmation(SHARD), Confirmation::Doubtful);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_does_not_wait_for_an_unavailable_shard() {
    let sender = run([batch(1)], (0..1000).map(|_| unavailable())).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(sender.metrics.unacked_since.oldest(), Some(Timestamp::from_secs(10)));
    let stopping = Instant::now();
    sender.stop.send_replace(true);
    let (proposed, _) = sender.finish().await;
    assert_eq!(stopping.elapsed(), Duration::ZERO);
    assert!(proposed.len() > 30, "expected one proposal every two seconds: {}", proposed.len());
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_declared_only_after_the_cluster_has_recorded_the_loss() {
    let refusals = std::iter::repeat_n(Ok(Ack::OutOfSequence(Seq(1))), 1000);
    let running = run([batch_from(damaged(), 3)], refusals).await;
    for is_refusing in [true, false] {
        *running.shards.is_refusing_reports.lock() = is_refusing;
        sleep(Duration::from_secs(10)).await;
        let proposed = messages(running.shards.proposed.lock().clone());
        let has_gap = proposed.iter().any(|message| matches!(message, ProducerMessage::Gap { .. }));
        assert_eq!(has_gap, !is_refusing);
    }
}

#[tokio::test(start_paused = true)]
async fn losses_are_reported_again_to_a_new_timeline_even_after_a_restart() {
    let disk = Arc::new(MemoryDisk::new());
    disk.create_dir("edge").await.unwrap();
    DamageReport::open(disk.clone(), "edge", true).await.unwrap();
    let answers = [Ok(Ack::OutOfSequence(Seq(5)))];
    run_on(disk.clone(), [batch_from(damaged(), 7)], answers).await.finish().await;

    let sender = run_on(disk, [batch(1)], []).await;
    let shards = sender.shards.clone();
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(*shards.reports.lock(), []);

    shards.progress.lock().timeline = 1;
    *shards.is_refusing_reports.lock() = true;
    let watermark = Watermark { after: Seq(1), time: Timestamp::from_secs(80) };
    sender.latest.send_modify(|latest| latest.watermark = Some(watermark));
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(sender.outbox.saved_cursor(SHARD).1, Timeline(0), "a crash would begin again");

    *shards.is_refusing_reports.lock() = false;
    sender.finish().await;
    let journal_loss = ReportLoss { to_ms: 20_000, ..ReportLoss::default() };
    let batch_loss = ReportLoss { shard: Some(3), to_ms: 10_000, ..ReportLoss::default() };
    assert_eq!(*shards.reports.lock(), [journal_loss, batch_loss]);
}
