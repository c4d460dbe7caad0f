//! The response of a server, and what it means for the request.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body_util::BodyExt;
use tributary_runtime::{Cause, Outcome};

/// The most bytes that are read beyond the limit of a body, in order to reach its trailers.
const MAX_SKIPPED_BYTES: usize = 4 << 20;
const MAX_TEXT_CHARS: usize = 500;
/// The minimum length of a secret that is redacted from a server's text. A shorter one would match
/// parts of ordinary words.
const MIN_SECRET_BYTES: usize = 6;

/// The beginnings of the responses with which Go and NGINX reject plain HTTP on a TLS port, and
/// VictoriaLogs and VictoriaMetrics reject an unknown path. Their status is 400.
const WRONG_ADDRESS_TEXTS: [&str; 3] =
    ["Client sent an HTTP request to an HTTPS server", "<html>", "unsupported path requested"];

#[derive(Default)]
pub struct Response {
    pub status: StatusCode,
    /// The headers and the trailers.
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Whether the body was longer than its limit, so that only its beginning is here.
    pub is_truncated: bool,
    /// The secrets of the request. Servers quote them when they reject them.
    pub(crate) secrets: Vec<String>,
}

impl Response {
    pub fn new(status: StatusCode, headers: HeaderMap, body: Bytes) -> Self {
        Response { status, headers, body, ..Response::default() }
    }

    /// Reads a response, and keeps at most `max_bytes` of its body.
    pub async fn read(response: reqwest::Response, max_bytes: usize) -> reqwest::Result<Self> {
        let (mut head, mut body) = http::Response::from(response).into_parts();
        let mut kept = Vec::new();
        let mut received = 0;
        while received <= max_bytes + MAX_SKIPPED_BYTES
            && let Some(frame) = body.frame().await
        {
            match frame?.into_data() {
                Ok(data) => {
                    received += data.len();
                    kept.extend_from_slice(&data[..data.len().min(max_bytes - kept.len())]);
                }
                Err(frame) => head.headers.extend(frame.into_trailers().unwrap_or_default()),
            }
        }
        let is_truncated = received > max_bytes;
        Ok(Response { is_truncated, ..Response::new(head.status, head.headers, kept.into()) })
    }

    /// The value of a header. It is empty if there is none.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Classifies this response by the rules that all protocols share.
    ///
    /// The request is retried if the response shows a wrong address or credential, although OTLP
    /// and remote write forbid that: giving up would drop all data, and an operator can correct the
    /// setting.
    pub fn outcome(&self) -> Outcome {
        let is_web_page = self.header("content-type").starts_with("text/html");
        let cause = match self.status.as_u16() {
            200..300 | 400 if is_web_page => {
                let what = format!("{} with a web page", self.status);
                return self.unavailable(Cause::Address, &what, None);
            }
            200..300 => return Outcome::accepted(),
            400 if WRONG_ADDRESS_TEXTS.iter().any(|text| self.text().starts_with(text)) => {
                Cause::Address
            }
            400 | 422 => return Outcome::Rejected { reason: self.problem() },
            413 => return Outcome::TooLarge { reason: self.problem() },
            401 | 403 | 407 => Cause::Credential,
            402 | 408 | 429 | 500 | 502..=504 | 506.. => Cause::Busy,
            _ => Cause::Address,
        };
        self.unavailable(cause, &self.status.to_string(), self.retry_after())
    }

    /// The outcome of a request that has to be retried. `what` continues the sentence "it answers
    /// …".
    pub fn unavailable(&self, cause: Cause, what: &str, retry_after: Option<Duration>) -> Outcome {
        let advice = match cause {
            Cause::Busy | Cause::Connection => "",
            Cause::Credential => {
                "; check its headers, basic_auth, sigv4 and tls, or the password of its proxy"
            }
            Cause::Address => "; check its URL, and that it takes this data by this protocol",
        };
        let reason = format!("it answers {what}{advice}");
        Outcome::Unavailable { cause, reason, detail: self.text(), retry_after }
    }

    /// The status with the server's text, for an error message.
    pub fn problem(&self) -> String {
        format!("it answers {}: {}", self.status, self.text())
    }

    /// The body as a text for the log.
    pub fn text(&self) -> String {
        self.quote(&String::from_utf8_lossy(&self.body))
    }

    /// Makes a text of the server fit for the log: one short line without the request's secrets.
    pub fn quote(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for secret in &self.secrets {
            if secret.len() >= MIN_SECRET_BYTES {
                text = text.replace(secret, "<secret>");
            }
        }
        let kept = text.trim().chars().take(MAX_TEXT_CHARS);
        kept.map(|c| if c.is_control() { ' ' } else { c }).collect()
    }

    /// The delay that the header `Retry-After` asks for, as seconds or as a date. A date is
    /// compared with the server's own clock, if the response has a `Date`.
    fn retry_after(&self) -> Option<Duration> {
        if let Ok(seconds) = self.header("retry-after").parse() {
            return Some(Duration::from_secs(seconds));
        }
        let date = |name| httpdate::parse_http_date(self.header(name)).ok();
        date("retry-after")?.duration_since(date("date").unwrap_or_else(SystemTime::now)).ok()
    }
}
