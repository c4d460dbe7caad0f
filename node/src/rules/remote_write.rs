//! The HTTP client for a target of remote write.

use std::sync::Arc;

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use tributary_config::RemoteWrite;
use tributary_http_client::{Endpoint, Request, Response};
use tributary_model::Tenant;
use tributary_prometheus::{Version, written_samples};
use tributary_query::parse_selector;
use tributary_rules::{RemoteWriteClient, RemoteWriteTarget};
use tributary_runtime::{Cause, Outcome};

struct HttpTarget {
    endpoint: Endpoint,
    version: Version,
}

pub(crate) fn remote_write_target(name: &str, config: &RemoteWrite) -> Result<RemoteWriteTarget> {
    let target = HttpTarget {
        endpoint: Endpoint::new(&config.url, config.endpoint_settings())?,
        version: config.version,
    };
    Ok(RemoteWriteTarget {
        name: name.into(),
        tenant: config.only_tenant().map(Tenant::new).transpose()?,
        selectors: config
            .selectors
            .iter()
            .map(|selector| parse_selector(selector))
            .collect::<Result<_, _>>()?,
        version: config.version,
        delay: config.delay.get(),
        max_wait: config.max_wait.get(),
        resend: config.resend.get(),
        client: Arc::new(target),
    })
}

#[async_trait]
impl RemoteWriteClient for HttpTarget {
    async fn send(&self, tenant: &Tenant, body: Bytes, samples: u64) -> Outcome {
        let headers = self.version.headers();
        let request = Request {
            headers: &headers,
            tenant: tenant.as_str(),
            body: vec![body],
            ..Request::default()
        };
        match self.endpoint.send(request).await {
            Ok(response) => classify_response(&response, self.version, samples),
            Err(failure) => failure,
        }
    }
}

fn classify_response(response: &Response, version: Version, samples: u64) -> Outcome {
    let written = written_samples(|name| response.header(name));
    match (response.outcome(), response.status.as_u16()) {
        (outcome @ Outcome::Unavailable { .. }, 200..=400) => outcome,
        (_, 200..300 | 400 | 415) if version == Version::Two && written.is_none() => {
            let reason = format!(
                r#"it answers {} without the headers of remote write 2.0, so set version: "1.0""#,
                response.status
            );
            Outcome::Unavailable {
                cause: Cause::Address,
                reason,
                detail: response.text(),
                retry_after: None,
            }
        }
        // Thanos responds with 409 to samples that are out of order.
        (Outcome::Rejected { .. }, _) | (_, 409) => match written {
            // The target has stored the valid part, and says how large that is.
            Some(written) if (1..samples).contains(&written) => {
                Outcome::Accepted { rejected: samples - written, reason: response.problem() }
            }
            _ => Outcome::Rejected { reason: response.problem() },
        },
        // Version 1.0 gives the headers no meaning.
        (outcome, 200..300) if version == Version::Two => match written {
            Some(written) if written < samples => Outcome::Accepted {
                rejected: samples - written,
                reason: format!("it has written only {written} of {samples} samples of a request"),
            },
            _ => outcome,
        },
        (outcome, _) => outcome,
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;

    /// The outcome of a request with 10 samples.
    fn outcome(version: Version, status: u16, written: Option<u64>) -> Outcome {
        let mut headers = HeaderMap::new();
        if let Some(written) = written {
            headers.insert("x-prometheus-remote-write-samples-written", written.into());
        }
        let response = Response::new(status.try_into().unwrap(), headers, Bytes::new());
        classify_response(&response, version, 10)
    }

    #[test]
    fn partial_write_counts_only_the_samples_that_the_target_has_not_written() {
        assert!(matches!(
            outcome(Version::Two, 400, Some(7)),
            Outcome::Accepted { rejected: 3, .. }
        ));
        assert!(matches!(outcome(Version::Two, 400, Some(0)), Outcome::Rejected { .. }));
        assert!(matches!(outcome(Version::One, 400, None), Outcome::Rejected { .. }));
        assert!(matches!(outcome(Version::One, 409, None), Outcome::Rejected { .. }));
    }

    #[test]
    fn samples_that_a_successful_response_does_not_confirm_count_as_rejected() {
        assert!(matches!(
            outcome(Version::Two, 204, Some(7)),
            Outcome::Accepted { rejected: 3, .. }
        ));
        assert!(matches!(
            outcome(Version::Two, 200, Some(0)),
            Outcome::Accepted { rejected: 10, .. }
        ));
        assert_eq!(outcome(Version::One, 204, Some(0)), Outcome::accepted());
    }

    #[test]
    fn samples_wait_for_a_failing_target_and_for_one_that_lacks_their_version() {
        assert!(matches!(outcome(Version::One, 500, None), Outcome::Unavailable { .. }));
        assert!(matches!(outcome(Version::Two, 204, None), Outcome::Unavailable { .. }));
        assert_eq!(outcome(Version::Two, 204, Some(10)), Outcome::accepted());
    }
}
