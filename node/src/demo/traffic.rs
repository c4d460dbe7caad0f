//! Sends the shop's visits to the receiver of an edge at a constant rate, beginning with those of
//! the past hour.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tonic::transport::{Channel, Endpoint};
use tracing::warn;
use tributary_disk::Files;
use tributary_runtime::{Clock, Shutdown};

use super::shop::Shop;

pub struct Traffic {
    shop: Shop,
    receiver: SocketAddr,
    client: TraceServiceClient<Channel>,
    clock: Arc<dyn Clock>,
    files: Arc<dyn Files>,
    /// The path of the file in which `progress` is saved.
    path: String,
    progress: Progress,
    /// Times whose visits were missed. The latest are sent first, so that the web UI never shows a
    /// drop.
    missed_ms: Range<i64>,
    /// Whether this is the region that gets the new version.
    has_incident: bool,
}

/// The progress of the demo traffic, which is saved so that a restart can continue it.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Progress {
    /// The time of the next visit.
    sent_ms: i64,
    incident_ms: i64,
}

const VISIT_INTERVAL_MS: i64 = 250;
/// The longest period whose visits are sent in one request.
const REQUEST_MS: i64 = 60_000;
/// The length of the generated history. After a longer downtime, the traffic begins anew with
/// another incident.
const HISTORY_MS: i64 = 3_600_000;
const INCIDENT_AGE_MS: i64 = 20 * 60_000;
/// How often the progress is saved. At most this much traffic is sent twice if the process is
/// killed.
const SAVE_EVERY_MS: i64 = 10_000;
const TIMEOUT: Duration = Duration::from_secs(5);

impl Traffic {
    /// Prepares the traffic of one region, and continues from the saved progress if there is any.
    /// `receiver` is an OTLP/gRPC port. Each region gets different visits from the same seed.
    pub async fn open(
        seed: u64,
        region: &str,
        receiver: SocketAddr,
        clock: Arc<dyn Clock>,
        files: Arc<dyn Files>,
    ) -> Result<Self> {
        let path = format!("demo-{}.json", region.replace('/', "-"));
        let saved = files.read(&path).await?.and_then(|text| serde_json::from_slice(&text).ok());
        let progress: Progress = saved.unwrap_or_default();
        // A later start must not repeat the ids of traces.
        let shop = Shop::new(seed_for(seed, region) ^ progress.sent_ms as u64);
        let endpoint = Endpoint::from_shared(format!("http://{receiver}"))?.timeout(TIMEOUT);
        let client = TraceServiceClient::new(endpoint.connect_lazy());
        Ok(Traffic {
            shop,
            receiver,
            client,
            clock,
            files,
            path,
            progress,
            missed_ms: 0..0,
            has_incident: region.contains("eu"),
        })
    }

    pub async fn run(mut self, shutdown: Shutdown) {
        tokio::select! {
            () = shutdown.requested() => {}
            () = self.send_forever() => {}
        }
        self.save().await;
    }

    async fn send_forever(&mut self) {
        let mut is_failing = false;
        let mut saved_ms = 0;
        loop {
            let sent = self.send().await;
            if let Err(error) = &sent
                && !is_failing
            {
                warn!(%error, receiver = %self.receiver, "cannot send the demo's spans");
            }
            is_failing = sent.is_err();
            if self.progress.sent_ms >= saved_ms + SAVE_EVERY_MS {
                saved_ms = self.progress.sent_ms;
                self.save().await;
            }
            if is_failing || self.missed_ms.is_empty() {
                sleep(Duration::from_millis(VISIT_INTERVAL_MS as u64)).await;
            }
        }
    }

    /// Sends the visits that are due, and some of those that were missed.
    async fn send(&mut self) -> Result<(), tonic::Status> {
        let now_ms = self.clock.now_ms() / VISIT_INTERVAL_MS * VISIT_INTERVAL_MS;
        if self.progress.sent_ms < now_ms - HISTORY_MS {
            self.progress =
                Progress { sent_ms: now_ms - HISTORY_MS, incident_ms: now_ms - INCIDENT_AGE_MS };
        }
        if self.progress.sent_ms < now_ms - REQUEST_MS {
            self.missed_ms = std::mem::replace(&mut self.progress.sent_ms, now_ms)..now_ms;
        }
        let nanoseconds = |time_ms: i64| time_ms as u64 * 1_000_000;
        if self.has_incident {
            self.shop.incident_ns = nanoseconds(self.progress.incident_ms);
        }
        let missed_from_ms = self.missed_ms.start.max(self.missed_ms.end - REQUEST_MS);
        let times_ms = [missed_from_ms..self.missed_ms.end, self.progress.sent_ms..now_ms];
        let ends_ms =
            times_ms.into_iter().flat_map(|times_ms| times_ms.step_by(VISIT_INTERVAL_MS as usize));
        let resource_spans =
            ends_ms.flat_map(|end_ms| self.shop.visit(nanoseconds(end_ms))).collect();
        self.client.export(ExportTraceServiceRequest { resource_spans }).await?;
        self.missed_ms.end = missed_from_ms;
        self.progress.sent_ms = now_ms.max(self.progress.sent_ms);
        Ok(())
    }

    /// Saves the progress. If this fails, a later start sends some visits again.
    async fn save(&self) {
        let text = serde_json::to_vec(&self.progress).expect("numbers can be encoded");
        let _ = self.files.replace(&self.path, text.into()).await;
    }
}

/// Derives the seed of one region or edge, so that its traces have ids of their own.
pub(crate) fn seed_for(seed: u64, name: &str) -> u64 {
    name.bytes().fold(seed, |seed, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte)))
}
