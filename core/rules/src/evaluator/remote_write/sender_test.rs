//! Requests with bad series, to the kinds of receivers that exist.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use async_trait::async_trait;
use tributary_access::{Access, Limits};
use tributary_edge::remote_write::{Decoder, SeriesChecks, WriteMessage, decompress};
use tributary_model::{Labels, SeriesId, Tenant};
use tributary_prometheus::Version;
use tributary_receivers::WriteFormat;
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::RemoteWriteClient;
use crate::evaluator::remote_write::suspects::PROBES;

const SERIES: usize = 1000;
const NOW: Timestamp = Timestamp::from_secs(20_000 * 86_400);

#[derive(Clone, Copy, Default, PartialEq)]
enum Kind {
    /// It stores nothing of a request that it rejects, as Prometheus does with version 1.0.
    #[default]
    Atomic,
    /// It stores the good series, and rejects older samples than their latest, as Mimir does.
    Partial,
    /// It stores the good series, and reports how many samples it has not stored.
    Reporting,
}

#[derive(Default)]
struct Receiver {
    kind: Kind,
    bad: Mutex<BTreeSet<SeriesId>>,
    stored: Mutex<BTreeMap<SeriesId, Vec<Timestamp>>>,
    requests: Mutex<usize>,
}

#[async_trait]
impl RemoteWriteClient for Receiver {
    async fn send(&self, _: &Tenant, body: Bytes, _samples: u64) -> Outcome {
        *self.requests.lock() += 1;
        let account = Access::default().account(&Tenant::default());
        let checks = SeriesChecks::new(&account, &Limits::default(), NOW, Duration::MAX);
        let format = WriteFormat { is_version_2: false, is_zstd: false };
        let bytes = decompress(format, &body, &mut ()).unwrap();
        let message = WriteMessage::new(format, &bytes, &mut ()).unwrap();
        let decoder = Decoder {
            checks,
            ha_labels: &Default::default(),
            verdicts: &Default::default(),
            external: &Default::default(),
        };
        let request = decoder.decode(&message, &mut ()).unwrap().samples;
        let mut stored = self.stored.lock();
        let mut good = Vec::new();
        let mut rejected = 0;
        let mut reason = None;
        for row in request.rows() {
            let is_old =
                stored.get(&row.id).and_then(|times| times.last()) >= Some(&row.points[0].0);
            let is_bad = self.bad.lock().contains(&row.id);
            if is_bad || is_old {
                rejected += row.points.len() as u64;
                reason.get_or_insert(if is_bad { "invalid" } else { "out of order" });
            } else {
                good.push((row.id, row.points.iter().map(|point| point.0).collect::<Vec<_>>()));
            }
        }
        if reason.is_none() || self.kind != Kind::Atomic {
            for (id, times) in good {
                stored.entry(id).or_default().extend(times);
            }
        }
        match reason.map(String::from) {
            None => Outcome::accepted(),
            Some(reason) if self.kind == Kind::Reporting => Outcome::Accepted { rejected, reason },
            Some(reason) => Outcome::Rejected { reason },
        }
    }
}

impl Receiver {
    fn samples(&self) -> usize {
        self.stored.lock().values().map(Vec::len).sum()
    }
}

fn labels(index: usize) -> Labels {
    Labels::from_pairs([("__name__", "level"), ("tank", format!("{index:04}").as_str())])
}

fn id(index: usize) -> SeriesId {
    SeriesId::from_labels(&Tenant::default(), &labels(index))
}

/// Two samples of each series.
fn request(series: Range<usize>, chunk: i64) -> Vec<SeriesPoints> {
    let points =
        [0, 1].map(|index| (NOW + Millis::from_ms(2 * chunk + index - 100), 1.0_f64.into()));
    series.map(|index| (labels(index), points.to_vec())).collect()
}

fn start(kind: Kind, bad: impl IntoIterator<Item = usize>) -> (Sender, Arc<Receiver>) {
    let bad = bad.into_iter().map(id);
    let receiver =
        Arc::new(Receiver { kind, bad: Mutex::new(bad.collect()), ..Receiver::default() });
    let target = RemoteWriteTarget {
        name: "other".into(),
        tenant: None,
        selectors: Vec::new(),
        version: Version::One,
        delay: Duration::ZERO,
        max_wait: Duration::ZERO,
        resend: Duration::ZERO,
        client: receiver.clone(),
    };
    (Sender::new(target, Tenant::default(), Arc::default()), receiver)
}

/// Sends two samples of each series, and returns the number of requests that this took.
async fn send_chunk(sender: &Sender, receiver: &Receiver, chunk: i64) -> usize {
    sender.begin_chunk();
    sender.send(&request(0..SERIES, chunk), Known::Nothing).await;
    std::mem::take(&mut *receiver.requests.lock())
}

/// Returns the counters `sent`, `rejected` and `unconfirmed`.
fn counters(sender: &Sender) -> [u64; 3] {
    let TargetMetrics { sent, rejected, unconfirmed, .. } = &*sender.metrics;
    [sent, rejected, unconfirmed].map(Counter::get)
}

#[tokio::test]
async fn bad_series_costs_only_itself_and_is_searched_for_only_once() {
    let (sender, receiver) = start(Kind::Atomic, [617]);
    assert!(send_chunk(&sender, &receiver, 0).await <= 21);
    assert_eq!(send_chunk(&sender, &receiver, 1).await, 2);
    assert_eq!(receiver.samples(), 4 * 999);
    assert_eq!(counters(&sender), [4 * 999, 4, 0]);

    receiver.bad.lock().clear();
    assert_eq!(send_chunk(&sender, &receiver, 2).await, 2);
    assert_eq!(send_chunk(&sender, &receiver, 3).await, 1);
    assert_eq!(receiver.samples(), 4 * 999 + 4 * 1000);
}

#[tokio::test]
async fn buckets_of_a_bad_histogram_cost_only_themselves_although_they_are_far_apart() {
    let (sender, receiver) = start(Kind::Atomic, (0..SERIES).step_by(25));
    send_chunk(&sender, &receiver, 0).await;
    assert_eq!(receiver.samples(), 2 * 960);
    assert_eq!(counters(&sender), [2 * 960, 2 * 40, 0]);
}

#[tokio::test]
async fn target_that_rejects_everything_gets_a_bounded_number_of_requests() {
    let (sender, receiver) = start(Kind::Atomic, 0..SERIES);
    assert_eq!(send_chunk(&sender, &receiver, 0).await, 1 + EXTRA_REQUESTS);
    for chunk in 1..6 {
        assert!(send_chunk(&sender, &receiver, chunk).await <= 2 + PROBES + EXTRA_REQUESTS / 2);
    }
    assert!(send_chunk(&sender, &receiver, 6).await <= 1 + PROBES);
    let [sent, rejected, unconfirmed] = counters(&sender);
    assert_eq!([sent, rejected + unconfirmed], [0, 14 * 1000]);
}

#[tokio::test]
async fn many_bad_series_do_not_keep_the_bad_series_of_a_later_request_from_being_found() {
    let (sender, receiver) = start(Kind::Atomic, (0..600).chain([1617]));
    let mut stored = 0;
    for chunk in 0..4 {
        let before = receiver.samples();
        send_chunk(&sender, &receiver, chunk).await;
        sender.send(&request(SERIES..2 * SERIES, chunk), Known::Nothing).await;
        stored = receiver.samples() - before;
    }
    assert_eq!(stored, 2 * (400 + 999));
}

#[tokio::test]
async fn series_that_recovers_among_bad_ones_is_found_by_a_probe() {
    let bad = 2 * PROBES + 1;
    for recovered in [0, 1, 2] {
        let (sender, receiver) = start(Kind::Atomic, 0..bad);
        send_chunk(&sender, &receiver, 0).await;
        receiver.bad.lock().remove(&id(recovered));
        for chunk in 1..=3 {
            send_chunk(&sender, &receiver, chunk).await;
        }
        assert!(receiver.stored.lock().contains_key(&id(recovered)));
    }
}

#[tokio::test]
async fn repetition_of_a_stored_request_leaves_the_budget_to_other_requests() {
    let (sender, receiver) = start(Kind::Atomic, [1617]);
    send_chunk(&sender, &receiver, 0).await;
    sender.send(&request(0..SERIES, 0), Known::All).await;
    assert_eq!(*receiver.requests.lock(), 1 + REPETITION_REQUESTS);
    sender.send(&request(SERIES..2 * SERIES, 0), Known::Nothing).await;
    assert_eq!(receiver.samples(), 2 * 1999);
}

#[tokio::test]
async fn samples_that_a_rejected_request_has_stored_are_not_counted_as_rejected() {
    let (sender, receiver) = start(Kind::Partial, [617]);
    assert!(send_chunk(&sender, &receiver, 0).await < 3 * MAX_NEW_REASONS);
    assert_eq!(receiver.samples(), 2 * 999);
    assert_eq!(counters(&sender), [0, 0, 2 * 1000]);
}

#[tokio::test]
async fn request_is_not_repeated_if_the_target_says_how_much_it_has_stored() {
    let (sender, receiver) = start(Kind::Reporting, [617]);
    assert_eq!(send_chunk(&sender, &receiver, 0).await, 1);
    assert_eq!(counters(&sender), [2 * 999, 2, 0]);
}
