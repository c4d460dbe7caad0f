//! Requests to the source or the target of an import, which are repeated while that is down or
//! busy.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use tokio::time::{Instant, sleep};
use tributary_http_client::{Endpoint, EndpointSettings, Request, Response};
use tributary_model::Tenant;
use tributary_runtime::{Backoff, Cause, Outcome};

use super::ImportArgs;

/// The maximum size of a response, in bytes.
pub(super) const MAX_RESPONSE_BYTES: usize = 64 << 20;
/// The time for which a request is retried.
const PATIENCE: Duration = Duration::from_secs(120);
/// The user is told about a delay from this length on.
const LONG_DELAY: Duration = Duration::from_secs(4);

pub(super) struct Server {
    endpoint: Endpoint,
    url: String,
    tenant: String,
    /// Whether the server has ever responded. Until then, a failure means that the URL is wrong.
    has_answered: Cell<bool>,
}

impl Server {
    pub(super) fn new(url: &str, settings: EndpointSettings, args: &ImportArgs) -> Result<Self> {
        let url = format!("{}/api/v1", url.trim_end_matches('/'));
        Ok(Server {
            endpoint: Endpoint::new(&url, settings)?,
            url,
            tenant: args.tenant.clone().unwrap_or_else(|| Tenant::default().to_string()),
            has_answered: false.into(),
        })
    }

    /// Sends a request to a path below `/api/v1`. The last response of a server that stays busy is
    /// returned.
    pub(super) async fn ask<'a>(&'a self, request: impl Fn() -> Request<'a>) -> Result<Response> {
        let url = format!("{}{}", self.url, request().path);
        let began = Instant::now();
        let mut backoff = Backoff::outgoing();
        loop {
            let request = Request {
                tenant: &self.tenant,
                max_response_bytes: MAX_RESPONSE_BYTES,
                ..request()
            };
            let result = self.endpoint.send(request).await;
            self.has_answered.set(self.has_answered.get() || result.is_ok());
            let outcome = result.as_ref().map_or_else(Outcome::clone, Response::outcome);
            // Servers respond with 500 to a read that is too large, so a repetition would not help.
            let may_recover = match (&result, &outcome) {
                (Ok(response), Outcome::Unavailable { cause: Cause::Busy, .. }) => {
                    response.status != 500
                }
                (Ok(_), _) => false,
                (Err(_), _) => self.has_answered.get(),
            };
            let delay = match &outcome {
                Outcome::Unavailable { retry_after, .. }
                    if may_recover && began.elapsed() < PATIENCE =>
                {
                    backoff.next_delay_after(*retry_after)
                }
                _ => return result.map_err(|failure| anyhow!(failure.log_text())).context(url),
            };
            if delay >= LONG_DELAY {
                eprintln!("Waiting {} s for {url}: {}", delay.as_secs(), outcome.log_text());
            }
            sleep(delay).await;
        }
    }
}
