//! `/federate`: the latest samples of chosen series as text, for another Prometheus to scrape.

use std::collections::BTreeMap;
use std::fmt::Write;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use tributary_model::{Labels, escape_value};
use tributary_query::Sample;
use tributary_query::json::Float;
use tributary_time::Timestamp;

use super::discover::selectors;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::request::pieces::in_pieces;
use crate::request::tenant_api::TenantApi;

pub(crate) async fn federate(api: TenantApi, parameters: Parameters) -> Result<Response, ApiError> {
    let selectors = selectors(&parameters)?;
    if selectors.is_empty() {
        return Err(ApiError::new(ApiErrorKind::BadData, "no match[] parameter provided"));
    }
    let engine = api.engine();
    let now = api.now();
    let mut found = BTreeMap::new();
    for matchers in selectors {
        let samples = engine.latest(api.source(), api.tenant(), matchers, now).await?;
        // The text format has no native histograms.
        let floats = samples.into_iter().filter(|sample| sample.histogram.is_none());
        found.extend(floats.map(|Sample { labels, time, value, .. }| (labels, (time, value))));
    }
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((content_type, text(found)).into_response())
}

/// Returns the body of a federation response in Prometheus's text format. All series of a metric
/// are written together, as the format requires.
fn text(found: BTreeMap<Labels, (Timestamp, f64)>) -> Body {
    let mut by_name: BTreeMap<String, Vec<Sample>> = BTreeMap::new();
    for (labels, (time, value)) in found {
        if let Some(name) = labels.get("__name__").map(valid_name) {
            by_name.entry(name).or_default().push(Sample::float(labels, time, value));
        }
    }
    let samples = by_name.into_values().flat_map(|samples| samples.into_iter().enumerate());
    in_pieces(
        Vec::new(),
        samples,
        |(index, sample), out| write_line(index, sample, out),
        Vec::new(),
    )
}

/// Appends one sample in the text format. `index` is its position among the samples of its metric,
/// of which the first gets the `# TYPE` line.
fn write_line(index: usize, sample: Sample, out: &mut Vec<u8>) {
    let Sample { labels, time, value, .. } = sample;
    let name = valid_name(labels.get("__name__").unwrap_or_default());
    let mut text = if index == 0 { format!("# TYPE {name} untyped\n") } else { String::new() };
    text.push_str(&name);
    text.push('{');
    for (label, value) in labels.iter().filter(|(label, _)| *label != "__name__") {
        let _ = write!(text, "{}=\"", valid_name(label));
        escape_value(&mut text, value);
        text.push_str("\",");
    }
    // Without it, the Prometheus that scrapes sets `instance` to this server's address, even with
    // `honor_labels`.
    if labels.get("instance").is_none() {
        text.push_str("instance=\"\"");
    }
    let _ = writeln!(text, "}} {} {}", Float(value), time.as_ms());
    out.extend_from_slice(text.as_bytes());
}

/// Replaces the characters that the text format does not allow in a name by `_`, as Prometheus
/// does.
fn valid_name(name: &str) -> String {
    name.replace(|c: char| !(c.is_ascii_alphanumeric() || matches!(c, '_' | ':')), "_")
}
