//! The web UI. Its files are built by `make web`, committed, and embedded here.
//!
//! The server inserts nothing but a nonce. Clients choose the names of their spans, so the web UI
//! inserts data only as text, and its Content-Security-Policy allows only these files.

use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tower_http::compression::CompressionLayer;
use tributary_http::{Methods, Routes};
use xxhash_rust::xxh3::xxh3_64;

const HTML: &str = include_str!("../web/index.html");
/// The file name, the media type and the content of each asset of the web UI.
const ASSETS: [(&str, &str, &str); 4] = [
    ("page.js", "text/javascript", include_str!("../web/dist/page.js")),
    ("page.css", "text/css", include_str!("../web/dist/page.css")),
    ("editor.js", "text/javascript", include_str!("../web/dist/editor.js")),
    ("licenses.txt", "text/plain", include_str!("../web/dist/licenses.txt")),
];

/// The routes of the web UI. Its files contain no data, so they need no API key. All views are on
/// one level, so that relative links work behind a proxy that adds a prefix.
#[rustfmt::skip]
pub fn routes() -> Routes {
    Routes::default()
        .route(Methods::Get, "/", None, page, "Web UI: the overview.")
        .route(Methods::Get, "/service", None, page, "Web UI: one service.")
        .route(Methods::Get, "/models", None, page, "Web UI: calls, tokens and cost of language models.")
        .route(Methods::Get, "/incidents", None, page, "Web UI: the list of incidents.")
        .route(Methods::Get, "/incident", None, page, "Web UI: one incident.")
        .route(Methods::Get, "/map", None, page, "Web UI: the map of services.")
        .route(Methods::Get, "/alerts", None, page, "Web UI: alerts and rules.")
        .route(Methods::Get, "/query", None, page, "Web UI: PromQL queries.")
        .route(Methods::Get, "/graph", None, page, "Web UI: PromQL queries, under the path that Prometheus's links use.")
        .route(Methods::Get, "/cardinality", None, page, "Web UI: label sets and templates.")
        .route(Methods::Get, "/cluster", None, page, "Web UI: the cluster status.")
        .route(Methods::Get, "/audit", None, page, "Web UI: the audit log.")
        .route(Methods::Get, "/assets/{name}", None, asset, "Web UI: scripts, styles and licences.")
        .map(|router| router.layer(CompressionLayer::new()))
}

async fn page() -> impl IntoResponse {
    // The nonce is random for each response, so that it cannot be guessed.
    let nonce = format!("{:032x}", rand::random::<u128>());
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'"
    );
    let headers = [
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::REFERRER_POLICY, "no-referrer".into()),
    ];
    (headers, respond("text/html", HTML.replace("{{NONCE}}", &nonce)))
}

/// Serves a script or a style sheet with an ETag. The names stay the same from release to release,
/// so browsers have to ask whether their copy is current.
async fn asset(Path(name): Path<String>, request: HeaderMap) -> Response {
    let Some((_, kind, content)) = ASSETS.into_iter().find(|(known, ..)| *known == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let tag = format!("W/\"{:x}\"", xxh3_64(content.as_bytes()));
    if request.get(header::IF_NONE_MATCH).is_some_and(|known| *known == *tag) {
        return (StatusCode::NOT_MODIFIED, [(header::ETAG, tag)]).into_response();
    }
    ([(header::ETAG, tag)], respond(kind, content)).into_response()
}

fn respond(kind: &str, body: impl IntoResponse) -> Response {
    let headers = [
        (header::CONTENT_TYPE, format!("{kind}; charset=utf-8")),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
        (header::CACHE_CONTROL, "no-cache".into()),
    ];
    (headers, body).into_response()
}
