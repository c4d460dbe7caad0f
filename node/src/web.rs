//! The web UI. Its files are built by `make web`, committed, and embedded here.
//!
//! The server inserts nothing but a nonce. Clients choose the names of their spans, so the web UI inserts data only as text, and its
//! Content-Security-Policy allows only these files.

use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tower_http::compression::CompressionLayer;
use xxhash_rust::xxh3::xxh3_64;

const HTML: &str = include_str!("../web/index.html");
/// The name, the type and the content of each file.
const ASSETS: [(&str, &str, &str); 4] = [
    ("page.js", "text/javascript", include_str!("../web/dist/page.js")),
    ("page.css", "text/css", include_str!("../web/dist/page.css")),
    ("editor.js", "text/javascript", include_str!("../web/dist/editor.js")),
    ("licenses.txt", "text/plain", include_str!("../web/dist/licenses.txt")),
];
/// The paths of the views. All are on one level, so that relative links work behind a proxy that adds a prefix.
const VIEWS: [&str; 6] = ["/", "/service", "/alerts", "/query", "/graph", "/cluster"];

pub fn router() -> Router {
    let views = VIEWS.iter().fold(Router::new(), |router, path| router.route(path, get(page)));
    views.route("/assets/{name}", get(asset)).layer(CompressionLayer::new())
}

/// Whether a path belongs to the web UI's files, which contain no data and need no API key.
pub(crate) fn is_own(path: &str) -> bool {
    VIEWS.contains(&path) || path.starts_with("/assets/")
}

async fn page() -> impl IntoResponse {
    // It is random for each response, so that it cannot be guessed.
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

/// The names stay the same from release to release, so browsers have to ask whether their copy is current.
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
