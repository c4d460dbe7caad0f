//! The web page at `/`: a single HTML file that queries the API on the same port.
//!
//! The server inserts nothing but the OTLP/HTTP port, which the page shows in an example command, and the names of span
//! metrics. The page inserts data only as text, and its Content-Security-Policy allows only the scripts and styles of the
//! file.

use axum::Router;
use axum::extract::RawQuery;
use axum::http::header;
use axum::response::{IntoResponse, Redirect};
use axum::routing::get;
use serde_json::json;
use tributary_spanmetrics::Naming;

/// Values that are inserted into the page.
#[derive(Clone, Debug)]
pub struct PageSettings {
    pub otlp_http_port: u16,
    /// The names of span metrics and their labels.
    pub naming: Naming,
}

const HTML: &str = include_str!("../../web/index.html");

pub fn router(settings: PageSettings) -> Router {
    let html = HTML
        .replace("{{OTLP_HTTP_PORT}}", &settings.otlp_http_port.to_string())
        .replace("{{NAMES}}", &names(&settings.naming));
    Router::new()
        .route("/", get(move || async move { respond(&html, rand::random()) }))
        .route("/graph", get(graph))
}

/// Opens the page with the query of a link that has Prometheus's form, as those in alerts do.
async fn graph(RawQuery(parameters): RawQuery) -> Redirect {
    let parameters = parameters.unwrap_or_default();
    let query = parameters.split('&').find_map(|parameter| parameter.strip_prefix("g0.expr="));
    Redirect::to(&format!("./#q={}", query.unwrap_or_default()))
}

/// For the queries of the page.
fn names(naming: &Naming) -> String {
    let Naming { calls, latency, unit_ns, service, span_name, kind, status } = naming;
    let unit_ms = *unit_ns as f64 / 1e6;
    json!({
        "calls": calls, "latency": format!("{latency}_bucket"), "unit_ms": unit_ms,
        "service": service, "span_name": span_name, "kind": kind, "status": status,
    })
    .to_string()
}

/// `nonce` must be random for each response, so that it cannot be guessed.
fn respond(html: &str, nonce: u128) -> impl IntoResponse + use<> {
    let nonce = format!("{nonce:032x}");
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'"
    );
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8".to_owned()),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
        (header::REFERRER_POLICY, "no-referrer".to_owned()),
        (header::CACHE_CONTROL, "no-cache".to_owned()),
    ];
    (headers, html.replace("{{NONCE}}", &nonce))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_loads_nothing_else_and_has_no_placeholder_left() {
        assert!(HTML.len() < 56_000, "{} bytes", HTML.len());
        for foreign in ["src=\"http", "href=\"http", "@import", "innerHTML", "insertAdjacentHTML"] {
            assert!(!HTML.contains(foreign), "{foreign}");
        }
        let response = respond(&HTML.replace("{{OTLP_HTTP_PORT}}", "4318"), 7).into_response();
        let policy = response.headers()[header::CONTENT_SECURITY_POLICY].to_str().unwrap();
        assert!(policy.contains("'nonce-00000000000000000000000000000007'"), "{policy}");
        assert!(HTML.matches("nonce=\"{{NONCE}}\"").count() >= 2);
        assert_eq!(HTML.matches("{{").count(), HTML.matches("{{NONCE}}").count() + 2);
    }
}
