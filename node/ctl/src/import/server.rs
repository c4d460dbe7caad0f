//! Requests to the source or the target of an import, which are repeated while that is down or
//! busy.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use reqwest::header::{HeaderMap, HeaderName};
use reqwest::{Client, Method, RequestBuilder, StatusCode};
use tokio::time::{Instant, sleep};
use tributary_http_client::{self as http_client, describe};
use tributary_link::ClientTls;

/// The maximum size of a response, in bytes.
pub(super) const MAX_RESPONSE_BYTES: usize = 64 << 20;
const TIMEOUT: Duration = Duration::from_secs(300);
/// The time for which a request is retried.
const PATIENCE: Duration = Duration::from_secs(120);
const MAX_BACKOFF: Duration = Duration::from_secs(8);
const MAX_REASON_CHARS: usize = 500;

pub(super) struct Server {
    client: Client,
    url: String,
    /// Whether the server has ever responded. Until then, a failure means that the URL is wrong.
    has_answered: std::cell::Cell<bool>,
}

pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    /// The body, or `None` if it is larger than [`MAX_RESPONSE_BYTES`].
    pub(super) body: Option<Vec<u8>>,
}

impl Server {
    pub(super) fn new(url: &str, ca_file: String, headers: Vec<(String, String)>) -> Result<Self> {
        let parsed =
            reqwest::Url::parse(url).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        ensure!(
            parsed.is_some_and(|url| url.password().is_none()),
            "a URL has to begin with http:// or https://, and cannot have a password"
        );
        let header = |(name, value): (String, String)| {
            let parsed = HeaderName::try_from(&name).ok().zip(value.parse().ok());
            parsed.with_context(|| format!("the header {name} has characters that are not allowed"))
        };
        let headers = headers.into_iter().map(header).collect::<Result<_>>()?;
        let builder = http_client::builder(url, &ClientTls { ca_file, ..ClientTls::default() })?;
        let client = builder.default_headers(headers).timeout(TIMEOUT).build()?;
        Ok(Server { client, url: url.trim_end_matches('/').into(), has_answered: false.into() })
    }

    /// Sends a request to a path below `/api/v1`. The last response of a server that stays busy is
    /// returned.
    pub(super) async fn ask(
        &self,
        method: Method,
        path: &str,
        build: impl Fn(RequestBuilder) -> RequestBuilder,
    ) -> Result<Answer> {
        let url = format!("{}/api/v1/{path}", self.url);
        let began = Instant::now();
        let mut backoff = Duration::from_millis(250);
        loop {
            let answer =
                exchange(build(self.client.request(method.clone(), &url))).await.map_err(describe);
            self.has_answered.set(self.has_answered.get() || answer.is_ok());
            let problem = match &answer {
                Ok(answer) => {
                    matches!(answer.status.as_u16(), 429 | 502..=504).then(|| answer.problem())
                }
                Err(problem) => Some(problem.clone()),
            };
            let problem = match problem {
                Some(problem) if self.has_answered.get() && began.elapsed() < PATIENCE => problem,
                _ => return answer.map_err(anyhow::Error::msg).context(url),
            };
            if backoff == MAX_BACKOFF {
                eprintln!("Waiting for {url}: {problem}");
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
    }
}

impl Answer {
    pub(super) fn problem(&self) -> String {
        let Some(body) = &self.body else {
            return format!("the answer has more than {MAX_RESPONSE_BYTES} bytes");
        };
        format!(
            "it answers {}: {}",
            self.status,
            String::from_iter(String::from_utf8_lossy(body).trim().chars().take(MAX_REASON_CHARS))
        )
    }
}

async fn exchange(request: RequestBuilder) -> reqwest::Result<Answer> {
    let mut response = request.send().await?;
    let status = response.status();
    let headers = response.headers().clone();
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
            return Ok(Answer { status, headers, body: None });
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Answer { status, headers, body: Some(body) })
}
