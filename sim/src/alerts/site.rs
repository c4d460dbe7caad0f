//! A site: one service, which is named after its region, a client with a queue, and an edge.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::sleep;
use tributary_model::{Labels, METRIC_NAME, Signal, Tenant};
use tributary_receivers::{Consumer, ExportRequest, SourceOffset};
use tributary_time::{Millis, Timestamp};

use super::rules::DAYS;
use crate::clock::now;
use crate::cluster::{Cores, EdgeNode};
use crate::plan::Fault;
use crate::random::{between, one_in, one_of};
use crate::traffic::requests_ending_at;

pub(crate) const WINDOW: Millis = Millis::from_secs(10);
/// The healthy spans of a service in each window.
const USUAL_SPANS: u64 = 10;
const STRAGGLER_DELAY: Millis = Millis::MINUTE;
const RETRY_BACKOFF: Duration = Duration::from_millis(500);

pub(crate) struct Site {
    pub(crate) region: &'static str,
    pub(super) number: u16,
    pub(super) edge: RefCell<Rc<EdgeNode>>,
    /// Whether the spans reach the edge through a Kafka source.
    pub(super) has_source: bool,
    /// Whether one span of each window is a minute late.
    has_stragglers: bool,
    /// Whether the client keeps all data in its queue.
    pub(super) is_holding: Cell<bool>,
    /// The data that the edge has not acknowledged, each with the time from which on it is sent.
    queue: RefCell<Vec<(Timestamp, Queued)>>,
    /// Signals that the service has begun or ended an episode.
    changed: Notify,
    /// What the service has done, by the end of the window.
    pub(crate) windows: RefCell<BTreeMap<Timestamp, Window>>,
    pub(crate) disturbances: RefCell<Vec<Disturbance>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) healthy: u64,
    pub(crate) failed: u64,
    /// The value of the sample `up` in the middle of the window.
    pub(crate) is_up: bool,
}

/// A period in which the data of a site was not on time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Disturbance {
    pub(crate) kind: Lateness,
    pub(crate) from: Timestamp,
    pub(crate) to: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lateness {
    /// The cores can know that spans are missing.
    Known,
    /// Nothing tells the missing data from an outage of the service.
    Unknown,
    /// The edge has lost its disk, and with it an unknown part of the data of this period.
    Lost,
}

#[derive(Clone)]
enum Queued {
    Spans(Bytes),
    Up(Timestamp, bool),
}

const HEALTHY: Window = Window { healthy: USUAL_SPANS, failed: 0, is_up: true };

impl Site {
    /// Starts the edge, and sends it four days of history.
    pub(super) async fn start(number: u16, region: &'static str, cores: &Cores) -> Self {
        let plan = &cores.surroundings.plan;
        let site = Site {
            region,
            number,
            // Edges with odd numbers forward nothing.
            edge: Rc::new(EdgeNode::start(2 * number + 1, region, cores).await).into(),
            has_source: plan.has(Fault::BrokerOutages) && number % 2 == 1,
            has_stragglers: plan.has(Fault::ClientQueues) && one_in(4),
            is_holding: Cell::new(false),
            queue: RefCell::default(),
            changed: Notify::new(),
            windows: RefCell::default(),
            disturbances: RefCell::default(),
        };
        for _ in 0..30 {
            // Some of these leave the range of the rule `days` during the scenario.
            let near_the_start = DAYS - Millis::from_secs(between(0..1800) as i64);
            let any = Millis::from_secs(between(7200..4 * 86_400) as i64);
            let end = (now() - one_of([near_the_start, any])).floor(WINDOW);
            let window = Window { healthy: between(1..9), ..HEALTHY };
            if !site.windows.borrow().contains_key(&end) {
                site.windows.borrow_mut().insert(end, window);
                let body = requests_ending_at(region, end - WINDOW / 2, window.healthy, 0);
                site.edge().send(body).await;
            }
        }
        site
    }

    pub(super) fn edge(&self) -> Rc<EdgeNode> {
        self.edge.borrow().clone()
    }

    pub(super) async fn keep_sending(&self, is_calm: &Cell<bool>) -> Infallible {
        tokio::select! {
            never = self.serve(is_calm) => never,
            never = self.deliver() => never,
        }
    }

    /// Waits until the edge has all that is due.
    pub(super) async fn await_empty_queue(&self) {
        while self.next_due().is_some() {
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// The earliest time of the data that the edge may have and the cores may lack.
    pub(super) fn oldest_recent_data(&self) -> Timestamp {
        let disturbances = self.disturbances.borrow();
        let recent = disturbances.last().filter(|last| now() - last.to < Millis::MINUTE);
        let from = recent.map_or(now(), |last| last.from);
        if self.has_stragglers { from - STRAGGLER_DELAY } else { from }
    }

    /// Waits until the service has begun or ended an episode.
    pub(super) async fn await_change(&self) {
        self.changed.notified().await;
    }

    /// Puts the spans and the sample of each window into the queue. The service is healthy most of the
    /// time, and in between has an episode of one kind.
    async fn serve(&self, is_calm: &Cell<bool>) -> Infallible {
        let mut window = HEALTHY;
        let mut left = between(9..20);
        let mut end = now().floor(WINDOW) + WINDOW;
        loop {
            for number in 0..left {
                end = end + WINDOW;
                sleep((end - WINDOW / 2 - now()).to_duration()).await;
                let is_calm = is_calm.get();
                self.serve_window(end, if is_calm { HEALTHY } else { window }, is_calm);
                if number == 0 {
                    self.changed.notify_waiters();
                }
            }
            (window, left) = match between(0..5) {
                _ if window != HEALTHY => (HEALTHY, between(one_of([3..8, 4..20]))),
                0 => (Window { healthy: 0, ..HEALTHY }, between(3..12)),
                1 => (Window { is_up: false, ..HEALTHY }, between(1..5)),
                _ => (Window { failed: between(1..4), ..HEALTHY }, between(one_of([1..4, 4..25]))),
            };
        }
    }

    fn serve_window(&self, end: Timestamp, window: Window, is_calm: bool) {
        self.windows.borrow_mut().insert(end, window);
        let middle = end - WINDOW / 2;
        let late = u64::from(self.has_stragglers && !is_calm).min(window.healthy);
        let mut queue = self.queue.borrow_mut();
        queue.push((middle, Queued::Up(middle, window.is_up)));
        let parts =
            [(middle, window.healthy - late, window.failed), (middle + STRAGGLER_DELAY, late, 0)];
        for (due, healthy, failed) in parts.into_iter().filter(|(_, a, b)| a + b > 0) {
            queue.push((
                due,
                Queued::Spans(requests_ending_at(self.region, middle, healthy, failed)),
            ));
        }
    }

    async fn deliver(&self) -> Infallible {
        let mut offset = 0;
        loop {
            let next = self.next_due().filter(|_| !self.is_holding.get());
            match next {
                Some((index, queued)) if self.send(queued.clone(), offset).await => {
                    self.queue.borrow_mut().remove(index);
                    offset += 1;
                }
                _ => sleep(RETRY_BACKOFF).await,
            }
        }
    }

    fn next_due(&self) -> Option<(usize, Queued)> {
        let queue = self.queue.borrow();
        let index = queue.iter().position(|(due, _)| *due <= now())?;
        Some((index, queue[index].1.clone()))
    }

    /// Returns whether the edge has acknowledged the data.
    async fn send(&self, queued: Queued, offset: u64) -> bool {
        let edge = self.edge();
        match queued {
            Queued::Up(time, is_up) => {
                let labels =
                    Labels::from_pairs([(METRIC_NAME, "up"), ("service_name", self.region)]);
                edge.write_sample(labels, time, is_up.into()).await
            }
            Queued::Spans(body) => {
                let offset = SourceOffset { partition: 1, offset, time: now() };
                let request = ExportRequest {
                    offset: self.has_source.then_some(offset),
                    ..ExportRequest::new(Signal::Traces, Tenant::default(), body)
                };
                let sent =
                    edge.machine.call(|life| async move { life.handle.consume(request).await });
                matches!(sent.await, Some(Ok(_)))
            }
        }
    }
}
