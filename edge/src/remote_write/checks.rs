//! The checks on a series and its samples. Samples that fail are rejected, and the rest of their
//! request is stored, as in Mimir.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use tributary_access::{Account, Limits, SeriesLimits};
use tributary_model::{
    Limit, LimitExceeded, MAX_AHEAD, METRIC_NAME, Point, RequestSamplesBuilder, SampleExemplar,
    SeriesId, Tenant,
};
use tributary_otlp::metrics::Temporality;
use tributary_time::{Millis, Timestamp};

/// The number of characters of a metric's name that an error quotes.
pub(crate) const MAX_NAME_CHARS: usize = 200;

/// Checks the series and samples of one request against the tenant's limits, and counts those that
/// it rejects.
pub struct SeriesChecks<'a> {
    account: &'a Account,
    limits: SeriesLimits,
    now: Timestamp,
    /// The earliest timestamp that is accepted for a sample.
    oldest_sample: Timestamp,
    /// The earliest timestamp that is accepted for a delta.
    oldest_delta: Timestamp,
    pub(crate) rejected: Rejected,
    /// The series that this request has made active. They are made inactive again unless the
    /// request is read to its end.
    new_series: Vec<SeriesId>,
}

/// The number of rejected samples by reason, and what was wrong with the first of each.
#[derive(Debug, Default)]
pub struct Rejected(BTreeMap<&'static str, (u64, String)>);

impl<'a> SeriesChecks<'a> {
    /// Creates the checks for one request. `retention` is how long the tenant's samples are kept.
    pub fn new(account: &'a Account, limits: &Limits, now: Timestamp, retention: Duration) -> Self {
        // Idle series are forgotten by this call, which frees capacity for those of the request.
        account.count_active_series();
        SeriesChecks {
            account,
            limits: limits.series_limits(&account.tenant),
            now,
            oldest_sample: oldest_kept(now, retention),
            oldest_delta: oldest_kept(now, retention),
            rejected: Rejected::default(),
            new_series: Vec::new(),
        }
    }

    /// Sets the retention of the tenant's deltas. Data points with delta temporality that are older
    /// are rejected.
    pub(crate) fn with_deltas(mut self, retention: Duration) -> Self {
        self.oldest_delta = oldest_kept(self.now, retention);
        self
    }

    pub(crate) fn tenant(&self) -> &Tenant {
        &self.account.tenant
    }

    /// Removes the points that are older than the retention or too far in the future, and counts
    /// them as rejected.
    pub(crate) fn keep_storable(&mut self, points: &mut Vec<Point>) {
        points.retain(|(time, _)| self.is_storable(*time, Temporality::Cumulative, 1));
    }

    /// Returns whether a timestamp is within the retention and not too far ahead. If it is not,
    /// `samples` samples are counted as rejected.
    #[inline]
    pub(crate) fn is_storable(
        &mut self,
        time: Timestamp,
        temporality: Temporality,
        samples: u64,
    ) -> bool {
        let oldest = match temporality {
            Temporality::Cumulative => self.oldest_sample,
            Temporality::Delta => self.oldest_delta,
        };
        let latest = self.now + MAX_AHEAD;
        let (reason, problem) = match time {
            old if old < oldest => ("too_old", "is older than the tenant's retention"),
            new if new > latest => ("too_far_ahead", "is more than 10 minutes ahead"),
            _ => return true,
        };
        self.rejected.add(reason, samples, || {
            format!("the timestamp {} {problem}: check the sender's clock", time.as_ms())
        });
        false
    }

    /// Adds a series to `samples` if it is within the tenant's limits, and returns whether it is.
    pub(crate) fn add(
        &mut self,
        samples: &mut RequestSamplesBuilder,
        labels: &mut Vec<(&str, &str)>,
        points: &[Point],
    ) -> bool {
        let added = samples.add_if(labels, points, |id, labels, bytes| {
            self.limits.check(labels, bytes)?;
            let Some(limit) = self.limits.active_series else { return Ok(()) };
            if self.account.admit_series(id, limit)? {
                self.new_series.push(id);
            }
            Ok::<_, LimitExceeded>(())
        });
        if let Err(over) = added {
            self.rejected.add(over.limit.name, points.len() as u64, || describe(over, labels));
        }
        added.is_ok()
    }

    /// Returns whether a series' labels are within the limits, and counts a rejection if not. The
    /// series is not counted as active.
    pub(crate) fn allows(&mut self, labels: &[(&str, &str)], bytes: usize) -> bool {
        if let Err(over) = self.limits.check(labels, bytes) {
            self.rejected.add(over.limit.name, 1, || describe(over, labels));
            return false;
        }
        true
    }

    /// Adds the exemplars of a series, which count as a second active series.
    pub(crate) fn add_exemplars(
        &mut self,
        samples: &mut RequestSamplesBuilder,
        labels: &[(&str, &str)],
        exemplars: &[(Timestamp, SampleExemplar)],
    ) {
        let mut points = Vec::new();
        for (time, exemplar) in exemplars {
            match Limit::EXEMPLAR_BYTES.check(exemplar.labels.bytes()) {
                Ok(()) => points.push((*time, exemplar.into())),
                Err(over) => self.rejected.add(over.limit.name, 1, || describe(over, labels)),
            }
        }
        self.keep_storable(&mut points);
        if !points.is_empty() {
            self.add(samples, &mut [labels, &[SampleExemplar::LABEL]].concat(), &points);
        }
    }

    pub(crate) fn finish(mut self) -> Rejected {
        self.new_series.clear();
        std::mem::take(&mut self.rejected)
    }
}

/// Says which metric exceeds a limit, and which of its labels if a value is too long.
fn describe(over: LimitExceeded, labels: &[(&str, &str)]) -> String {
    let quoted = |text: &str| text.chars().take(MAX_NAME_CHARS).collect::<String>();
    let metric = labels.iter().find(|(name, _)| *name == METRIC_NAME);
    let metric = quoted(metric.map_or("", |(_, value)| value));
    match labels.iter().find(|(_, value)| value.len() == over.found) {
        Some((name, _)) if over.limit.name == Limit::LABEL_VALUE_LENGTH.name => {
            format!("{over}, in the label {:?} of the metric {metric:?}", quoted(name))
        }
        _ => format!("{over}, in the metric {metric:?}"),
    }
}

impl Drop for SeriesChecks<'_> {
    fn drop(&mut self) {
        self.account.forget_series(self.new_series.drain(..));
    }
}

fn oldest_kept(now: Timestamp, retention: Duration) -> Timestamp {
    now.saturating_sub(Millis::from_duration(retention)).max(Timestamp::EPOCH)
}

impl Rejected {
    pub(crate) fn add(
        &mut self,
        reason: &'static str,
        count: u64,
        problem: impl FnOnce() -> String,
    ) {
        self.0.entry(reason).or_insert_with(|| (0, problem())).0 += count;
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64, &str)> {
        self.0.iter().map(|(reason, (count, problem))| (*reason, *count, &problem[..]))
    }

    pub(crate) fn total(&self) -> u64 {
        self.0.values().map(|(count, _)| count).sum()
    }

    /// Returns the error message for the sender, or `None` if nothing was rejected.
    pub fn message(&self) -> Option<String> {
        let mut message = String::new();
        for (_, count, problem) in self.iter() {
            let _ = write!(message, "{count} samples were rejected: {problem}; ");
        }
        if message.is_empty() {
            return None;
        }
        Some(message + "all other samples were stored")
    }
}
