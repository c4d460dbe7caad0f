//! Finds the late periods of one batch while it is read.

use tributary_model::Tenant;
use tributary_proto::EdgeId;
use tributary_time::{Millis, Timestamp};

use crate::late_periods::{LateKind, LatePeriod};

/// The delay from which a window of spans is late even if its edge's watermark had not passed it.
/// Rules wait at least this long for each edge.
const LATE_SPANS: Millis = Millis::from_secs(20);
/// The delay from which the result of a rule is late.
const LATE_RESULTS: Millis = Millis::from_secs(30);
/// The delay from which data gets a period of its own, so that an import and the stragglers in the
/// same batch do not make all the time between them late.
const OLD: Millis = Millis::DAY;

/// The first and the last time of some data.
type Bounds = Option<(Timestamp, Timestamp)>;

pub(crate) struct Lateness {
    /// `None` for a batch of the evaluator.
    edge: Option<EdgeId>,
    /// `None` if the batch's sender had no clock.
    received: Option<Timestamp>,
    spans_before: Timestamp,
    samples_before: Timestamp,
    old_before: Timestamp,
    /// For each tenant, the late spans and the late samples, each by whether they are old.
    found: Vec<(Tenant, [[Bounds; 2]; 2])>,
}

impl Lateness {
    /// `watermark` is that of the producer before this batch.
    pub(crate) fn for_edge(edge: EdgeId, watermark: Timestamp, received: Timestamp) -> Self {
        let lateness = Lateness::for_evaluator(received);
        Lateness {
            edge: Some(edge),
            // Rules wait for a watermark beyond their timestamp, so the window that ends at the
            // watermark is still on time.
            spans_before: watermark.max(lateness.before(LATE_SPANS)),
            samples_before: lateness.before(Millis::ZERO),
            ..lateness
        }
    }

    pub(crate) fn for_evaluator(received: Timestamp) -> Self {
        let mut lateness = Lateness {
            edge: None,
            received: (received < Timestamp::MAX).then_some(received),
            spans_before: Timestamp::MIN,
            samples_before: Timestamp::MIN,
            old_before: Timestamp::MIN,
            found: Vec::new(),
        };
        lateness.samples_before = lateness.before(LATE_RESULTS);
        lateness.old_before = lateness.before(OLD);
        lateness
    }

    /// The data that is added from now on belongs to this tenant.
    pub(crate) fn begin_tenant(&mut self, tenant: &Tenant) {
        self.found.push((tenant.clone(), Default::default()));
    }

    pub(crate) fn add_spans(&mut self, window_end: Timestamp) {
        if window_end < self.spans_before {
            self.widen(0, window_end);
        }
    }

    pub(crate) fn add_sample(&mut self, time: Timestamp) {
        if time < self.samples_before {
            self.widen(1, time);
        }
    }

    pub(crate) fn into_periods(self) -> Vec<(Tenant, LatePeriod)> {
        let Lateness { edge, received, found, .. } = self;
        let samples = if edge.is_some() { LateKind::Samples } else { LateKind::Results };
        let mut periods = Vec::new();
        for (tenant, by_kind) in found {
            for (kind, bounds) in [LateKind::Spans, samples].into_iter().zip(by_kind) {
                for (from, to) in bounds.into_iter().flatten() {
                    let received = received.unwrap_or(to);
                    let delay = received.saturating_since(from);
                    let period =
                        LatePeriod { kind, from, to, delay, received, revision: received, edge };
                    periods.push((tenant.clone(), period));
                }
            }
        }
        periods
    }

    /// The time before which data has more than this delay.
    fn before(&self, delay: Millis) -> Timestamp {
        self.received.map_or(Timestamp::MIN, |received| received.saturating_sub(delay))
    }

    fn widen(&mut self, kind: usize, time: Timestamp) {
        let (_, by_kind) = self.found.last_mut().expect("a tenant section precedes all others");
        let bounds = &mut by_kind[kind][usize::from(time < self.old_before)];
        let (from, to) = bounds.unwrap_or((time, time));
        *bounds = Some((from.min(time), to.max(time)));
    }
}
