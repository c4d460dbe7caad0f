//! `/federate`: the latest samples of chosen series as text, for another Prometheus to scrape.

use std::collections::BTreeMap;
use std::fmt::Write;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use tributary_model::{Labels, escape_value};
use tributary_query::Sample;
use tributary_query::json::Float;

use super::discover::selectors;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::tenant_api::TenantApi;

pub(crate) async fn federate(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let selectors = selectors(&parameters)?;
    if selectors.is_empty() {
        return Err(ApiError::new(ApiErrorKind::BadData, "no match[] parameter provided"));
    }
    let engine = api.engine();
    let now = api.now_ms();
    let mut found = BTreeMap::new();
    for matchers in selectors {
        let samples = engine.latest(api.source(), api.tenant(), matchers, now).await?;
        // The text format has no native histograms.
        let floats = samples.into_iter().filter(|sample| sample.histogram.is_none());
        found.extend(floats.map(|Sample { labels, time, value, .. }| (labels, (time, value))));
    }
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((content_type, text(&found)).into_response())
}

/// Writes all series of a metric together, as the format requires.
fn text(found: &BTreeMap<Labels, (i64, f64)>) -> String {
    let mut by_name: BTreeMap<String, Vec<(&Labels, i64, f64)>> = BTreeMap::new();
    for (labels, (time_ms, value)) in found {
        if let Some(name) = labels.get("__name__") {
            by_name.entry(valid_name(name)).or_default().push((labels, *time_ms, *value));
        }
    }
    let mut text = String::new();
    for (name, series) in by_name {
        let _ = writeln!(text, "# TYPE {name} untyped");
        for (labels, time_ms, value) in series {
            text.push_str(&name);
            text.push('{');
            for (label, value) in labels.iter().filter(|(label, _)| *label != "__name__") {
                let _ = write!(text, "{}=\"", valid_name(label));
                escape_value(&mut text, value);
                text.push_str("\",");
            }
            // Without it, the Prometheus that scrapes sets `instance` to this server's address,
            // even with `honor_labels`.
            if labels.get("instance").is_none() {
                text.push_str("instance=\"\"");
            }
            let _ = writeln!(text, "}} {} {time_ms}", Float(value));
        }
    }
    text
}

/// The format has no other characters in names. Prometheus replaces them in the same way.
fn valid_name(name: &str) -> String {
    name.replace(|c: char| !(c.is_ascii_alphanumeric() || matches!(c, '_' | ':')), "_")
}
