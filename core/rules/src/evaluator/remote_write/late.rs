//! Sends the stored samples that have arrived after their time was sent (decision 0147).
//!
//! The shards know the periods of late samples, but not their series. So a period is read and sent
//! again, without the series that cannot have been late.

use tokio::time::Instant;
use tributary_model::{FeedKind, Labels, METRIC_NAME};
use tributary_prometheus::{SeriesPoints, divide_into_requests};
use tributary_proto::link::Levels;
use tributary_query::source::SourceError;
use tributary_store::{LateKind, LatePeriod};
use tributary_time::Millis;

use super::task::{
    Included, MAX_CHUNK, MIN_CHUNK, REQUEST_SAMPLES, ROUND_REQUESTS, SEND_EVERY,
    SMALL_CHUNK_SAMPLES, TargetTask,
};
use crate::cluster::remote_write_target::{LatePart, LateProgress, TargetPosition};
use crate::evaluator::role::Deposed;

/// The age above which late samples are not sent. Few targets take older ones.
const MAX_AGE: Millis = Millis::from_days(7);
/// Late periods that are at most this far apart are sent as one.
const JOINED_WITHIN: Millis = Millis::from_secs(30);
/// The most periods that wait. A further one is joined with the nearest.
const MAX_PARTS: usize = 64;
/// How often late samples are sent to a target that is available for others only.
const MAX_ATTEMPTS: u32 = 30;

impl TargetTask {
    /// Finds the periods that have become late since the last call. That has to precede each advance of
    /// the position, or samples that were on time would count as late.
    pub(super) async fn find_late_periods(&mut self) {
        let context = &self.context;
        if context.rules.cluster.membership().level < Levels::LATE_PERIODS {
            return;
        }
        let cursor =
            self.position.late.as_ref().map(|late| late.cursor.clone()).unwrap_or_default();
        let Ok(found) = context.resources.source.late_data(&context.tenant, &cursor).await else {
            return;
        };
        let TargetPosition { sent_until, chunk, .. } = &self.position;
        let begun_until = chunk.as_ref().map_or(*sent_until, |(end, _)| *end);
        let Some(late) = &mut self.position.late else {
            // A new target gets no history.
            self.position.late = Some(LateProgress { cursor: found.cursor, parts: Vec::new() });
            return;
        };
        late.cursor = found.cursor;
        let now = context.now();
        let min_delay = Millis::from_duration(self.sender.target.delay);
        for period @ LatePeriod { kind, to, delay, edge, .. } in found.periods {
            let Some(from) = context.rules.not_imported_from(&context.tenant, &period) else {
                continue;
            };
            let part = LatePart {
                are_results: kind == LateKind::Results,
                after: from.max(now - MAX_AGE) - Millis::ONE,
                until: to.min(begun_until),
                edge,
            };
            if kind != LateKind::Spans && delay > min_delay && part.after < part.until {
                self.late_pace.note(now, delay);
                add(&mut late.parts, part);
            }
        }
    }

    /// Sends late samples if that is due, but not for so long that the present falls behind.
    pub(super) async fn send_late_samples(&mut self) -> Result<(), Deposed> {
        self.is_sending_late |= self.late_pace.take_due(self.context.now());
        let began = Instant::now();
        while self.is_sending_late && began.elapsed() < SEND_EVERY {
            let Some(part) = self.late_parts().and_then(|parts| parts.first().copied()) else {
                self.is_sending_late = false;
                break;
            };
            let end = part.until.min(part.after + self.late_chunk_length);
            let late_edges = self.context.freshness().await.edges.into_iter().map(|edge| edge.edge);
            let read = self.read(part.after, end, &late_edges.collect(), Included::Stored).await;
            match read {
                Ok(mut series) => {
                    let samples: usize = series.iter().map(|(_, points)| points.len()).sum();
                    if samples < SMALL_CHUNK_SAMPLES {
                        self.late_chunk_length = MAX_CHUNK.min(2 * self.late_chunk_length);
                    }
                    let may_be_late = self.late_series_filter(part);
                    series.retain(|(labels, _)| may_be_late(labels));
                    let requests: Vec<_> = divide_into_requests(&series, REQUEST_SAMPLES).collect();
                    if !self.send_late_requests(&requests).await {
                        break;
                    }
                }
                Err(SourceError::TooMuch(_)) if end - part.after > MIN_CHUNK => {
                    self.late_chunk_length = (end - part.after) / 2;
                    continue;
                }
                Err(error) => {
                    self.sender.report_failure(&error.to_string());
                    break;
                }
            }
            if let Some(parts) = self.late_parts() {
                parts[0].after = end;
                parts.retain(|part| part.after < part.until);
            }
            self.save().await?;
        }
        Ok(())
    }

    /// Returns false if the requests have to be sent again after the next samples of the present. A target
    /// may respond to old samples with an error that looks temporary, and never take them.
    async fn send_late_requests(&mut self, requests: &[&[SeriesPoints]]) -> bool {
        self.late_attempts += 1;
        for round in requests.chunks(ROUND_REQUESTS) {
            if !self.sender.send_late(round, self.late_attempts < MAX_ATTEMPTS).await {
                return false;
            }
        }
        self.late_attempts = 0;
        true
    }

    fn late_parts(&mut self) -> Option<&mut Vec<LatePart>> {
        self.position.late.as_mut().map(|late| &mut late.parts)
    }

    /// Returns a function that tells whether a stored series may have late samples in a part. Recorded
    /// series are sent only for their own lateness, since a healing may have changed their values.
    fn late_series_filter(&self, part: LatePart) -> impl Fn(&Labels) -> bool + use<> {
        let context = self.context.clone();
        let loaded = context.tenant_rules();
        let feed = part.edge.map(|edge| context.rules.cluster.metadata().feed(edge));
        let feed = feed.filter(|feed| feed.max_lag.is_some());
        move |labels| {
            let is_fed = feed.as_ref().is_none_or(|feed| {
                feed.series(&context.tenant, FeedKind::Samples).any(|series| {
                    let has =
                        |(name, value)| series.get(name).is_none_or(|all| all.contains(value));
                    labels.iter().all(has)
                })
            });
            let metric = labels.get(METRIC_NAME).unwrap_or_default();
            is_fed && loaded.lineages().is_written_by_a_rule(metric, labels) == part.are_results
        }
    }
}

/// Adds a part to those that wait.
fn add(parts: &mut Vec<LatePart>, new: LatePart) {
    let is_full = parts.len() >= MAX_PARTS;
    let distance = |known: &LatePart| (new.after - known.until).max(known.after - new.until);
    let same_kind = parts.iter_mut().filter(|known| known.are_results == new.are_results);
    match same_kind.min_by_key(|known| distance(known)) {
        Some(known) if is_full || distance(known) <= JOINED_WITHIN => {
            known.after = known.after.min(new.after);
            known.until = known.until.max(new.until);
            known.edge = known.edge.filter(|_| known.edge == new.edge);
        }
        _ => parts.push(new),
    }
}
