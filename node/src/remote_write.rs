//! `POST /api/v1/write`: samples of a Prometheus or a vmagent, by the remote write protocol 1.0.
//!
//! They go through the journal of this process's own edge, and are acknowledged once they are durable there. So a sender
//! repeats only what was not acknowledged, and a repeated sample changes nothing.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router};
use prost::Message;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tributary_access::{Access, Caller, TenantSlots, Volume};
use tributary_edge::{EdgeHandle, IngestError, Sample, SampleDelivery};
use tributary_proto::{Counter, Metric};
use tributary_spanmetrics::{Labels, Tenant};

#[derive(Clone, PartialEq, Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    series: Vec<WrittenSeries>,
}

#[derive(Clone, PartialEq, Message)]
struct WrittenSeries {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<WrittenLabel>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<WrittenSample>,
    /// Native histograms, which are not supported.
    #[prost(bytes = "vec", repeated, tag = "4")]
    histograms: Vec<Vec<u8>>,
}

#[derive(Clone, PartialEq, Message)]
struct WrittenLabel {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Clone, PartialEq, Message)]
struct WrittenSample {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(int64, tag = "2")]
    time_ms: i64,
}

/// The maximum size of a request, both compressed and decompressed. Prometheus sends some hundred kilobytes.
const MAX_BYTES: usize = 32 << 20;
/// Requests that are handled at the same time. Further ones wait, and their bodies are not read yet.
const MAX_REQUESTS: usize = 8;
/// How long a body may take to arrive.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(crate) struct RemoteWrite {
    edge: EdgeHandle,
    access: Arc<Access>,
    permits: Arc<Semaphore>,
    /// A tenant among others gets half of the permits at most.
    tenant_permits: Arc<TenantSlots>,
    metrics: Arc<RemoteWriteMetrics>,
}

#[derive(Debug, Default)]
pub(crate) struct RemoteWriteMetrics {
    samples: Counter,
    refused: Counter,
}

impl RemoteWriteMetrics {
    pub(crate) fn collect(&self) -> Vec<Metric> {
        vec![
            self.samples.metric(
                "tributary_remote_write_samples_total",
                "Samples that were stored from remote write requests.",
            ),
            self.refused.metric(
                "tributary_remote_write_requests_refused_total",
                "Remote write requests that were answered with an error.",
            ),
        ]
    }
}

impl RemoteWrite {
    pub(crate) fn new(edge: EdgeHandle, access: Arc<Access>) -> Self {
        let permits = Arc::new(Semaphore::new(MAX_REQUESTS));
        RemoteWrite {
            edge,
            access,
            permits,
            tenant_permits: Arc::default(),
            metrics: Arc::default(),
        }
    }

    pub(crate) fn metrics(&self) -> &Arc<RemoteWriteMetrics> {
        &self.metrics
    }

    pub(crate) fn router(self) -> Router {
        Router::new().route("/api/v1/write", post(write)).with_state(self)
    }
}

type Refusal = (StatusCode, String);

async fn write(
    State(target): State<RemoteWrite>,
    Extension(Caller { tenant, .. }): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    if let Err(over) = target.edge.admit_samples(&tenant) {
        target.metrics.refused.add(1);
        return (
            StatusCode::TOO_MANY_REQUESTS,
            [(RETRY_AFTER, over.retry_after_s)],
            over.to_string(),
        )
            .into_response();
    }
    let outcome = if is_version_1(&headers) {
        target.store(&tenant, body).await
    } else {
        Err((
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "only version 1.0 of remote write is supported: set protobuf_message to prometheus.WriteRequest".into(),
        ))
    };
    target.metrics.refused.add(u64::from(outcome.is_err()));
    outcome.into_response()
}

/// Prometheus names the message of other versions in the content type.
fn is_version_1(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let mut parameters = content_type.unwrap_or_default().split(';').skip(1).map(str::trim);
    parameters.all(|parameter| {
        parameter.strip_prefix("proto=").is_none_or(|message| message == "prometheus.WriteRequest")
    })
}

impl RemoteWrite {
    /// A sender drops what is answered with a status of 400 to 499, and repeats the rest.
    async fn store(&self, tenant: &Tenant, body: Body) -> Result<StatusCode, Refusal> {
        let bad = |reason: String| (StatusCode::BAD_REQUEST, reason);
        let own = self.tenant_permits.of(
            tenant,
            if self.access.is_shared(tenant) { MAX_REQUESTS / 2 } else { MAX_REQUESTS },
        );
        let _own_permit = own.acquire().await.expect("never closed");
        let _permit = self.permits.acquire().await.expect("never closed");
        let body = timeout(READ_TIMEOUT, to_bytes(body, MAX_BYTES)).await;
        // Prometheus would drop what is answered with the status for timeouts.
        let late = |_| (StatusCode::SERVICE_UNAVAILABLE, "the body did not arrive in time".into());
        let body = body.map_err(late)?.map_err(|error| bad(error.to_string()))?;
        let (samples, histograms) = decode(&body).map_err(bad)?;
        let count = samples.len() as u64;
        let written = self.edge.ingest_samples(tenant, samples, SampleDelivery::Soon).await;
        written.map_err(|error: IngestError| {
            if error.is_retryable() {
                (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
            } else {
                bad(error.to_string())
            }
        })?;
        self.metrics.samples.add(count);
        self.access.account(tenant).add(Volume::Samples, count);
        if histograms > 0 {
            return Err(bad(format!(
                "{histograms} native histograms were dropped, since they are not supported; all other samples were stored"
            )));
        }
        Ok(StatusCode::NO_CONTENT)
    }
}

/// Returns the samples, and the number of native histograms.
fn decode(body: &[u8]) -> Result<(Vec<Sample>, usize), String> {
    let length = snap::raw::decompress_len(body).map_err(|error| error.to_string())?;
    if length > MAX_BYTES {
        return Err(format!("the request has {length} bytes, and {MAX_BYTES} are allowed"));
    }
    let decompressed = snap::raw::Decoder::new().decompress_vec(body);
    let decompressed =
        decompressed.map_err(|error| format!("the body is no snappy block: {error}"))?;
    let request = WriteRequest::decode(&decompressed[..]).map_err(|error| error.to_string())?;
    let (mut samples, mut histograms) = (Vec::new(), 0);
    for WrittenSeries { labels, samples: written, histograms: dropped } in request.series {
        histograms += dropped.len();
        let pairs = labels.into_iter().map(|label| (label.name, label.value));
        let labels = Labels::from_pairs(pairs);
        if labels.is_empty() && !written.is_empty() {
            return Err("a series has no labels".into());
        }
        samples.extend(written.into_iter().map(|WrittenSample { value, time_ms }| Sample {
            labels: labels.clone(),
            time_ms,
            value,
        }));
    }
    Ok((samples, histograms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_versions_are_recognised_by_their_message() {
        let is_version_1 = |content_type: &'static str| {
            let value = axum::http::HeaderValue::from_static(content_type);
            super::is_version_1(&HeaderMap::from_iter([(CONTENT_TYPE, value)]))
        };
        assert!(super::is_version_1(&HeaderMap::new()) && is_version_1("application/x-protobuf"));
        assert!(is_version_1("application/x-protobuf;proto=prometheus.WriteRequest"));
        assert!(!is_version_1("application/x-protobuf; proto=io.prometheus.write.v2.Request"));
    }

    #[test]
    fn samples_are_read_and_histograms_counted() {
        let label = WrittenLabel { name: "__name__".into(), value: "up".into() };
        let series = WrittenSeries {
            labels: vec![label],
            samples: vec![WrittenSample { value: 1.5, time_ms: -7 }],
            histograms: vec![vec![], vec![]],
        };
        let request = WriteRequest { series: vec![series] }.encode_to_vec();
        let body = snap::raw::Encoder::new().compress_vec(&request).expect("compresses");
        let (samples, histograms) = decode(&body).expect("valid");
        assert_eq!(histograms, 2);
        assert_eq!((samples[0].value, samples[0].time_ms, samples.len()), (1.5, -7, 1));
        assert_eq!(samples[0].labels.get("__name__"), Some("up"));
        assert!(decode(b"\xff\xff\xff\xff\x7f").is_err() && decode(b"no").is_err());
    }
}
