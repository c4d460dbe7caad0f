//! The parameters of a request, from its form and its URL. Those of the form have priority, as in
//! Prometheus.

use std::borrow::Cow;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, Request};
use axum::http::request::Parts;
use axum::http::{Method, header};
use tokio::time::timeout;
use tributary_http::{BodyError, read_body};
use tributary_model::Limit;
use tributary_query::report::QueryDescription;
use tributary_time::Timestamp;

use super::error::{ApiError, ApiErrorKind};
use super::units;
use crate::state::Api;

type Pairs = Vec<(String, String)>;

/// The parameters that select the data of a request without PromQL, apart from its times. The log
/// of slow queries shows them.
const SELECTING: [&str; 6] = ["match[]", "match", "service", "metric", "offset", "limit"];

#[derive(Debug, Default)]
pub(crate) struct Parameters(pub(crate) Pairs);

impl Parameters {
    /// The first parameter with this name. `None` if it is missing or empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let value = self.all(name).next()?;
        (!value.is_empty()).then_some(value)
    }

    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(n, _)| n == name).map(|(_, value)| value.as_str())
    }

    pub(crate) fn time(&self, name: &str) -> Result<Option<Timestamp>, ApiError> {
        self.get(name).map(|text| units::time(name, text)).transpose()
    }

    /// The parameter `limit`. Zero, which is also the default, means no limit.
    pub(crate) fn limit(&self) -> Result<usize, ApiError> {
        let Some(text) = self.get("limit") else { return Ok(0) };
        let problem = "a whole number is expected; 0 means no limit";
        text.parse().map_err(|_| ApiError::bad_parameter("limit", problem))
    }
}

impl FromRequest<Api> for Parameters {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Api) -> Result<Self, ApiError> {
        let (head, body) = request.into_parts();
        let form = read_form(&head, body, api.options().form_timeout).await?;
        let texts = [&form[..], head.uri.query().unwrap_or_default().as_bytes()];
        let pairs = || texts.into_iter().flat_map(form_urlencoded::parse);
        let counted = Limit::PARAMETERS.check(pairs().count());
        counted.map_err(|error| ApiError::new(ApiErrorKind::BadData, error.to_string()))?;
        Ok(Parameters(pairs().map(|(name, value)| (name.into(), value.into())).collect()))
    }
}

/// Returns the request's parameter `timeout`, which also limits the wait for admission. It is
/// `None` if the parameter is missing or invalid, which the handler reports.
pub(crate) fn asked_timeout(head: &Parts, form: &[u8]) -> Option<Duration> {
    let (_, text) = pairs_before_admission(head, form).find(|(name, _)| name == "timeout")?;
    units::positive_duration("timeout", &text).ok()
}

/// Describes a request for the log of slow queries. Invalid parameters are left out.
pub(crate) fn describe(head: &Parts, form: &[u8]) -> QueryDescription {
    let pairs: Vec<_> =
        pairs_before_admission(head, form).take(Limit::PARAMETERS.allowed).collect();
    let first_of = |names: &[&str]| {
        pairs.iter().find(|(name, _)| names.contains(&&**name)).map(|(_, value)| &**value)
    };
    let path = head.uri.path();
    let query = first_of(&["query"]).map_or_else(|| with_selection(path, &pairs).into(), Cow::from);
    QueryDescription {
        start: first_of(&["start"]).and_then(|text| units::time("start", text).ok()),
        end: first_of(&["end", "time"]).and_then(|text| units::time("end", text).ok()),
        step: first_of(&["step"]).and_then(|text| units::duration("step", text).ok()),
        ..QueryDescription::new(path, &query)
    }
}

/// The path with the parameters that select data, as in a URL but not escaped.
fn with_selection(path: &str, pairs: &[(Cow<'_, str>, Cow<'_, str>)]) -> String {
    let selecting = pairs.iter().filter(|(name, _)| SELECTING.contains(&&**name));
    let mut text = path.to_owned();
    for (index, (name, value)) in selecting.enumerate() {
        let separator = if index == 0 { "?" } else { "&" };
        text.extend([separator, &**name, "=", &**value]);
    }
    text
}

/// Returns the parameters of a request for the code that runs before admission, outside of the
/// workers. It skips a form or URL that is larger than any query.
fn pairs_before_admission<'a>(
    head: &'a Parts,
    form: &'a [u8],
) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
    let texts = [form, head.uri.query().unwrap_or_default().as_bytes()].into_iter();
    texts
        .filter(|text| text.len() <= 4 * Limit::QUERY_BYTES.allowed)
        .flat_map(form_urlencoded::parse)
}

/// Reads the body of a POST request if it is a form, within the time `limit`. For other requests
/// the result is empty.
pub(crate) async fn read_form(
    head: &Parts,
    body: Body,
    limit: Duration,
) -> Result<Bytes, ApiError> {
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok());
    let is_form = content_type.is_some_and(|v| v.starts_with("application/x-www-form-urlencoded"));
    if !is_form || head.method != Method::POST {
        return Ok(Bytes::new());
    }
    read_whole_body(body, Limit::FORM_BYTES, limit).await
}

pub(crate) async fn read_whole_body(
    body: Body,
    size: Limit,
    time: Duration,
) -> Result<Bytes, ApiError> {
    let read = timeout(time, read_body(body, size)).await.map_err(|_| {
        ApiError::new(ApiErrorKind::SlowForm, format!("the body did not arrive within {time:?}"))
    })?;
    read.map_err(|error| match error {
        BodyError::TooLarge(_) => {
            ApiError::new(ApiErrorKind::TooLarge, format!("{error}; split the request"))
        }
        BodyError::Broken(_) => ApiError::new(ApiErrorKind::BadData, error.to_string()),
    })
}
