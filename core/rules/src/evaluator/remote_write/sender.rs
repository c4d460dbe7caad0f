//! Sends series to a target, until it has accepted or rejected each of them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tracing::warn;
use tributary_prometheus::{SeriesPoints, encode_write_request};
use tributary_proto::{Backoff, Outcome};

use super::metrics::TargetMetrics;
use crate::cluster::remote_write_target::RemoteWriteTarget;

const LOG_EVERY: Duration = Duration::from_secs(60);

pub(super) struct Sender {
    pub(super) target: RemoteWriteTarget,
    pub(super) metrics: Arc<TargetMetrics>,
    logged: Mutex<Option<Instant>>,
}

impl Sender {
    pub(super) fn new(target: RemoteWriteTarget, metrics: Arc<TargetMetrics>) -> Self {
        Sender { target, metrics, logged: Mutex::default() }
    }

    /// Sends series in one request. `may_be_known`: whether the target may have got some of them
    /// before.
    ///
    /// Prometheus rejects a whole request if it has one of its samples already. So a request that
    /// may be such a repetition is divided, until the new series have got through without the known
    /// ones.
    pub(super) async fn send(&self, series: &[SeriesPoints], mut may_be_known: bool) {
        let mut waiting = vec![series];
        let mut backoff = Backoff::outgoing();
        while let Some(series) = waiting.pop() {
            let samples = series.iter().map(|(_, points)| points.len() as u64).sum();
            match self
                .target
                .client
                .send(encode_write_request(series, self.target.version).into(), samples)
                .await
            {
                Outcome::Accepted { .. } => self.metrics.sent.add(samples),
                Outcome::TooLarge { .. } if series.len() > 1 => waiting.extend(halves(series)),
                Outcome::Rejected { .. } if may_be_known && series.len() > 1 => {
                    waiting.extend(halves(series));
                }
                Outcome::Rejected { reason } if may_be_known => {
                    self.metrics.repeated.add(samples);
                    self.log(&format!(
                        "it rejects samples that it may have got before a failure: {reason}"
                    ));
                }
                Outcome::Rejected { reason } | Outcome::TooLarge { reason } => {
                    self.metrics.rejected.add(samples);
                    self.log(&format!("samples are dropped, because {reason}"));
                }
                ref failure @ Outcome::Unavailable { retry_after, .. } => {
                    self.report_failure(&failure.log_text());
                    waiting.push(series);
                    sleep(backoff.next_delay_after(retry_after)).await;
                    may_be_known = true;
                }
            }
        }
    }

    pub(super) fn report_failure(&self, reason: &str) {
        self.metrics.failures.add(1);
        self.log(&format!("its samples wait: {reason}"));
    }

    fn log(&self, problem: &str) {
        let mut logged = self.logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            *logged = Some(Instant::now());
            warn!(
                target_name = self.target.name,
                "remote write to a target has a problem: {problem}"
            );
        }
    }
}

/// The second half comes first, as a stack takes them.
fn halves(series: &[SeriesPoints]) -> [&[SeriesPoints]; 2] {
    let (first, second) = series.split_at(series.len() / 2);
    [second, first]
}
