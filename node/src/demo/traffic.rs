//! Sends the shop's visits to the receiver of an edge at a constant rate, beginning with those of
//! the past hour.

use std::iter::successors;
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
use tributary_time::{Millis, Timestamp};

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
    /// The past period whose visits to the demo shop still have to be sent. The latest are sent
    /// first, so that the web UI never shows a drop in traffic.
    missed: Range<Timestamp>,
    /// Whether this is the region of the demo's incident, in which `payment` gets its faulty
    /// version.
    has_incident: bool,
}

/// The progress of the demo traffic, which is saved so that a restart can continue it.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Progress {
    /// The time up to which the demo's visits have been sent, which is that of the next visit.
    #[serde(rename = "sent_ms")]
    sent_to: Timestamp,
    #[serde(rename = "incident_ms")]
    incident: Timestamp,
}

const VISIT_INTERVAL: Millis = Millis::from_ms(250);
/// The longest period whose visits are sent in one request.
const REQUEST_PERIOD: Millis = Millis::MINUTE;
/// The length of the generated history. After a longer downtime, the traffic begins anew with
/// another incident.
const HISTORY: Millis = Millis::HOUR;
const INCIDENT_AGE: Millis = Millis::from_mins(20);
/// How often the progress is saved. At most this much traffic is sent twice if the process is
/// killed.
const SAVE_EVERY: Millis = Millis::from_secs(10);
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
        let shop = Shop::new(seed_for(seed, region) ^ progress.sent_to.as_ms() as u64);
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
            missed: Range::default(),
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
        let mut saved_to = Timestamp::EPOCH;
        loop {
            let sent = self.send().await;
            if let Err(error) = &sent
                && !is_failing
            {
                warn!(%error, receiver = %self.receiver, "cannot send the demo's spans");
            }
            is_failing = sent.is_err();
            if self.progress.sent_to >= saved_to + SAVE_EVERY {
                saved_to = self.progress.sent_to;
                self.save().await;
            }
            if is_failing || self.missed.is_empty() {
                sleep(VISIT_INTERVAL.to_duration()).await;
            }
        }
    }

    /// Sends the visits that are due, and some of those that were missed.
    async fn send(&mut self) -> Result<(), tonic::Status> {
        let now = self.clock.now().floor(VISIT_INTERVAL);
        if self.progress.sent_to < now - HISTORY {
            self.progress = Progress { sent_to: now - HISTORY, incident: now - INCIDENT_AGE };
        }
        if self.progress.sent_to < now - REQUEST_PERIOD {
            self.missed = std::mem::replace(&mut self.progress.sent_to, now)..now;
        }
        if self.has_incident {
            self.shop.incident = self.progress.incident;
        }
        let missed_from = self.missed.start.max(self.missed.end - REQUEST_PERIOD);
        let periods = [missed_from..self.missed.end, self.progress.sent_to..now];
        let ends = periods.into_iter().flat_map(visit_times);
        let resource_spans = ends.flat_map(|end| self.shop.visit(end)).collect();
        self.client.export(ExportTraceServiceRequest { resource_spans }).await?;
        self.missed.end = missed_from;
        self.progress.sent_to = now.max(self.progress.sent_to);
        Ok(())
    }

    /// Saves the progress. If this fails, a later start sends some visits again.
    async fn save(&self) {
        let text = serde_json::to_vec(&self.progress).expect("numbers can be encoded");
        let _ = self.files.replace(&self.path, text.into()).await;
    }
}

fn visit_times(period: Range<Timestamp>) -> impl Iterator<Item = Timestamp> {
    successors(Some(period.start), |time| time.checked_add(VISIT_INTERVAL))
        .take_while(move |time| *time < period.end)
}

/// Derives the seed of one region or edge, so that its traces have ids of their own.
pub(crate) fn seed_for(seed: u64, name: &str) -> u64 {
    name.bytes().fold(seed, |seed, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte)))
}
