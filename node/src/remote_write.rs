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
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tributary_access::{Access, Caller, TenantSlots, Volume};
use tributary_edge::{EdgeHandle, IngestError, Sample, SampleDelivery};
use tributary_proto::{Counter, Metric};
use tributary_spanmetrics::{Labels, Tenant};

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
/// The maximum size of one series in a request, and of all samples in memory, where each has its own labels. Both keep a small
/// request from using much memory.
const MAX_SERIES_BYTES: usize = 2 << 20;
const MAX_DECODED_BYTES: usize = 128 << 20;
/// The field of a request that has its series.
const SERIES_TAG: u32 = 1;
/// The requests of one tenant that run or wait. Each of them holds one of the connections that all tenants share.
const MAX_WAITING: usize = 128;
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
    waiting: Arc<TenantSlots>,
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
            waiting: Arc::default(),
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
        let waiting = self.waiting.of(tenant, MAX_WAITING).try_acquire_owned();
        let _waiting = waiting.map_err(|_| {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("{MAX_WAITING} requests of this tenant wait already: try again"),
            )
        })?;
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
    let (mut samples, mut histograms, mut bytes, mut rest) = (Vec::new(), 0, 0, &decompressed[..]);
    while let Some(WrittenSeries { labels, samples: written, histograms: dropped }) =
        next_series(&mut rest)?
    {
        let label_bytes = labels
            .iter()
            .map(|label| size_of::<WrittenLabel>() + label.name.len() + label.value.len());
        bytes += written.len() * (size_of::<Sample>() + label_bytes.sum::<usize>());
        if bytes > MAX_DECODED_BYTES {
            return Err(
                "the request has too many samples and labels: lower max_samples_per_send".into()
            );
        }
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

fn next_series(rest: &mut &[u8]) -> Result<Option<WrittenSeries>, String> {
    let invalid = |error: prost::DecodeError| error.to_string();
    while !rest.is_empty() {
        let (tag, wire_type) = decode_key(rest).map_err(invalid)?;
        if (tag, wire_type) != (SERIES_TAG, WireType::LengthDelimited) {
            skip_field(wire_type, tag, rest, DecodeContext::default()).map_err(invalid)?;
        } else if prost::decode_length_delimiter(*rest).map_err(invalid)? > MAX_SERIES_BYTES {
            return Err(format!(
                "a series has more than {MAX_SERIES_BYTES} bytes: lower max_samples_per_send"
            ));
        } else {
            return WrittenSeries::decode_length_delimited(rest).map(Some).map_err(invalid);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body_with(series: &WrittenSeries) -> Vec<u8> {
        let mut request = Vec::new();
        prost::encoding::message::encode(SERIES_TAG, series, &mut request);
        snap::raw::Encoder::new().compress_vec(&request).expect("compresses")
    }

    #[test]
    fn a_small_request_that_would_fill_the_memory_is_refused() {
        let labels = vec![WrittenLabel { name: "long".into(), value: "x".repeat(1 << 20) }];
        let series = WrittenSeries {
            labels,
            samples: vec![WrittenSample::default(); 1000],
            histograms: vec![],
        };
        assert!(decode(&body_with(&series)).is_err_and(|reason| reason.contains("too many")));
    }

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
        let (samples, histograms) = decode(&body_with(&series)).expect("valid");
        assert_eq!(histograms, 2);
        assert_eq!((samples[0].value, samples[0].time_ms, samples.len()), (1.5, -7, 1));
        assert_eq!(samples[0].labels.get("__name__"), Some("up"));
        assert!(decode(b"\xff\xff\xff\xff\x7f").is_err() && decode(b"no").is_err());
    }
}
