//! Writes imported samples to a core, by remote write.

use anyhow::{Result, bail};
use bytes::Bytes;
use http::StatusCode;
use tributary_http_client::Request;
use tributary_model::rfc3339;
use tributary_prometheus::{
    IMPORT_HEADER, SeriesPoints, Version, divide_into_requests, encode_write_request,
    written_samples,
};
use tributary_time::Timestamp;

use super::ImportArgs;
use crate::http_api::Server;

const REQUEST_SAMPLES: usize = 40_000;
/// The most float samples of one series in a message, so that the message stays within the core's
/// limit on its size.
const MESSAGE_FLOATS: usize = 10_000;
/// The most samples of one series in a message, if any of them is a histogram.
const MESSAGE_HISTOGRAMS: usize = 100;

pub(super) struct Target {
    server: Server,
    skips_rejected: bool,
}

impl Target {
    /// `until` is the end of the imported range.
    pub(super) fn new(args: &ImportArgs, until: Timestamp) -> Result<Self> {
        let server = Server::core(&args.core, &[(IMPORT_HEADER, &rfc3339::format(until))])?;
        Ok(Target { server, skips_rejected: args.skip_rejected })
    }

    /// Writes series to the core, and returns the number of samples that it has rejected.
    pub(super) async fn write(&self, series: Vec<SeriesPoints>) -> Result<u64> {
        let mut parts = Vec::new();
        for (labels, points) in series {
            let has_histograms = points.iter().any(|(_, value)| value.is_histogram());
            let max_points = if has_histograms { MESSAGE_HISTOGRAMS } else { MESSAGE_FLOATS };
            parts.extend(points.chunks(max_points).map(|part| (labels.clone(), part.to_vec())));
        }
        let mut rejected = 0;
        for request in divide_into_requests(&parts, REQUEST_SAMPLES) {
            let body = Bytes::from(encode_write_request(request, Version::One));
            let headers = Version::One.headers();
            let answer = self
                .server
                .ask(|| Request {
                    path: "/write",
                    headers: &headers,
                    body: vec![body.clone()],
                    ..Request::default()
                })
                .await?;
            // A request that is too large is rejected as a whole.
            let outcome = match answer.status {
                StatusCode::PAYLOAD_TOO_LARGE => (StatusCode::BAD_REQUEST, Some(0)),
                status => (status, written_samples(|name| answer.header(name))),
            };
            match outcome {
                (StatusCode::NO_CONTENT, Some(_)) => {}
                (StatusCode::BAD_REQUEST, Some(written)) if self.skips_rejected => {
                    eprintln!("Warning: {}", answer.problem());
                    rejected += request
                        .iter()
                        .map(|(_, points)| points.len() as u64)
                        .sum::<u64>()
                        .saturating_sub(written);
                }
                (StatusCode::BAD_REQUEST, Some(_)) => bail!(
                    "{}. Change the tenant's limits or retention, or add --skip-rejected",
                    answer.problem()
                ),
                _ => bail!("{}. Check --url, --tenant and the API key", answer.problem()),
            }
        }
        Ok(rejected)
    }
}
