//! Tests of a sender against a shard with scripted answers, on paused time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use async_trait::async_trait;
use tokio::task::JoinHandle;
use tributary_journal::disk::memory::MemoryDisk;
use tributary_proto::testing::TokioClock;
use tributary_proto::{BootId, EdgeId};

use super::*;

const SHARD: ShardId = ShardId(3);

type Answer = Result<Ack, ProposeError>;

/// A shard that returns the given answers in order, and then `Applied`. It records each proposal with its time.
struct ScriptedShard {
    began: Instant,
    answers: Mutex<VecDeque<Answer>>,
    proposed: Mutex<Vec<(u128, ProducerMessage)>>,
}

#[async_trait]
impl Shards for ScriptedShard {
    async fn count(&self) -> u16 {
        4
    }

    async fn propose(&self, shard: ShardId, message: ProducerMessage) -> Answer {
        assert_eq!(shard, SHARD);
        self.proposed.lock().unwrap().push((self.began.elapsed().as_millis(), message));
        self.answers.lock().unwrap().pop_front().unwrap_or(Ok(Ack::Applied))
    }
}

struct Running {
    shards: Arc<ScriptedShard>,
    metrics: Arc<EdgeMetrics>,
    outbox: Outbox,
    closed: Arc<Notify>,
    latest: watch::Sender<Latest>,
    stop: watch::Sender<bool>,
    sender: JoinHandle<()>,
    _outbox_runs: watch::Sender<bool>,
}

/// Starts a sender whose outbox has these messages.
async fn run(
    messages: impl IntoIterator<Item = ProducerMessage>,
    answers: impl IntoIterator<Item = Answer>,
) -> Running {
    let shards = Arc::new(ScriptedShard {
        began: Instant::now(),
        answers: Mutex::new(answers.into_iter().collect()),
        proposed: Mutex::default(),
    });
    let metrics = Arc::new(EdgeMetrics::default());
    let disk = Arc::new(MemoryDisk::new());
    let (service, outbox) = Outbox::open(disk, "outbox".into(), 1 << 30).await.expect("opens");
    let (_outbox_runs, outbox_stops) = Shutdown::channel();
    tokio::spawn(service.run(outbox_stops));
    let messages = messages.into_iter().collect();
    outbox.append(&mut BTreeMap::from([(SHARD, messages)]), &metrics).await.expect("has room");
    let (latest, receiver) = watch::channel(Latest::default());
    let closed = Arc::new(Notify::new());
    let sender = ShardSender {
        shard: SHARD,
        shards: shards.clone(),
        outbox: outbox.clone(),
        clock: Arc::new(TokioClock::starting_at_ns(20_000_000_000)),
        metrics: metrics.clone(),
        current: Some(producer()),
        damaged: Arc::new(BTreeSet::from([damaged()])),
        closed: closed.clone(),
        latest: receiver,
    };
    let (stop, stopped) = Shutdown::channel();
    let sender = tokio::spawn(sender.run(stopped));
    Running { shards, metrics, outbox, closed, latest, stop, sender, _outbox_runs }
}

impl Running {
    /// Waits until the sender has sent everything. Returns the proposals with their times.
    async fn finish(self) -> (Vec<(u128, ProducerMessage)>, Arc<EdgeMetrics>) {
        drop(self.latest);
        self.sender.await.expect("the sender does not panic");
        (std::mem::take(&mut *self.shards.proposed.lock().unwrap()), self.metrics)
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
    batch_of(producer(), seq)
}

fn batch_of(producer: ProducerId, seq: u64) -> ProducerMessage {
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
    let close = ProducerMessage::Close { producer: damaged() };
    let answers = [Ok(Ack::Applied), unavailable(), Ok(Ack::Duplicate)];
    let sender = run([batch(1), batch(2), close.clone()], answers).await;
    let outbox = sender.outbox.clone();
    let (proposed, metrics) = sender.finish().await;
    assert_eq!(messages(proposed), [batch(1), batch(2), batch(2), close]);
    assert_eq!((metrics.batches_acked.get(), metrics.proposals_retried.get()), (2, 1));
    assert!(outbox.waiting(SHARD).is_empty(), "acknowledged messages are removed");
}

#[tokio::test(start_paused = true)]
async fn the_newest_watermark_follows_when_the_outbox_is_empty() {
    let sender = run([batch(1)], []).await;
    let watermark = |watermark_ms| Some(Watermark { after: Seq(1), watermark_ms });
    let exemplars = Bytes::from_static(b"spans");
    // The batch has this watermark already.
    sender.latest.send_modify(|latest| latest.watermark = watermark(10_000));
    tokio::time::sleep(Duration::from_secs(1)).await;
    for watermark_ms in [20_000, 30_000] {
        sender.latest.send_modify(|latest| {
            (latest.watermark, latest.exemplars) =
                (watermark(watermark_ms), Some(exemplars.clone()));
            latest.exemplars_set = 1;
        });
    }
    let (proposed, _) = sender.finish().await;
    let newest =
        ProducerMessage::Watermark { producer: producer(), after: Seq(1), watermark_ms: 30_000 };
    let exemplars = ProducerMessage::Exemplars { producer: producer(), payload: exemplars };
    assert_eq!(messages(proposed), [batch(1), newest, exemplars]);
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
    assert_eq!(sender.shards.proposed.lock().unwrap().len(), 1);
    assert_eq!(sender.outbox.waiting(SHARD), Index(0)..Index(2));
}

#[tokio::test(start_paused = true)]
async fn rejected_batches_of_an_earlier_process_are_dropped_and_counted() {
    for rejection in [Ok(Ack::DigestMismatch), Ok(Ack::ProducerClosed), malformed()] {
        let (proposed, metrics) = run([batch_of(damaged(), 1)], [rejection]).await.finish().await;
        assert_eq!(proposed.len(), 1);
        assert_eq!((metrics.batches_dropped.get(), metrics.batches_rejected.get()), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn empty_batches_take_the_place_of_those_that_damage_has_lost() {
    let later = batch_of(damaged(), 7);
    let gap = |seq| Ok(Ack::OutOfSequence(Seq(seq)));
    let answers = [gap(5), Ok(Ack::Applied), gap(6), Ok(Ack::Applied)];
    let (proposed, metrics) = run([later.clone()], answers).await.finish().await;
    let seqs: Vec<_> = messages(proposed)
        .into_iter()
        .map(|message| match message {
            ProducerMessage::Batch(batch) => (batch.seq.0, batch.payload.len()),
            other => panic!("{other:?}"),
        })
        .collect();
    let empty = DeltaSet::default().encode().len();
    assert_eq!(seqs, [(7, 6), (5, empty), (7, 6), (6, empty), (7, 6)]);
    assert_eq!((metrics.batches_dropped.get(), metrics.batches_acked.get()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_does_not_wait_for_an_unavailable_shard() {
    let sender = run([batch(1)], (0..1000).map(|_| unavailable())).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(sender.metrics.unacked_since.oldest_ms(), Some(10_000));
    let stopping = Instant::now();
    sender.stop.send_replace(true);
    let (proposed, _) = sender.finish().await;
    assert_eq!(stopping.elapsed(), Duration::ZERO);
    assert!(proposed.len() > 30, "expected one proposal every two seconds: {}", proposed.len());
}
