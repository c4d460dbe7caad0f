//! The route `/metrics`. The response is written while the client reads it.

use std::io;
use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use tokio::time::Instant;
use tributary_access::{Caller, Permission, Scope};
use tributary_http::{Methods, Routes};
use tributary_model::{Naming, Tenant};
use tributary_runtime::{Budget, NamedBudget, Permit, Share};

use super::accept;
use super::edges::Edges;
use super::gzip::GzipStream;
use super::metrics::ScrapeMetrics;
use super::page::MetricsPage;
use super::walk::GroupWalk;

#[derive(Clone, Debug)]
pub struct Options {
    pub naming: Naming,
    /// Maximum number of concurrent requests. Further ones get the status 503.
    pub max_concurrent: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options { naming: Naming::default(), max_concurrent: 16 }
    }
}

/// The state of the route `/metrics` from which Prometheus scrapes span metrics. Clones refer to
/// the same state.
#[derive(Clone)]
pub struct Scrape {
    options: Arc<Options>,
    edges: Edges,
    slots: Budget<Tenant>,
    metrics: Arc<ScrapeMetrics>,
}

impl Scrape {
    pub fn new(options: Options, edges: Edges) -> Self {
        let slots = Budget::new(options.max_concurrent);
        Scrape { options: Arc::new(options), edges, slots, metrics: Arc::default() }
    }

    pub fn metrics(&self) -> &Arc<ScrapeMetrics> {
        &self.metrics
    }

    pub fn budgets(&self) -> Vec<NamedBudget> {
        vec![self.slots.named("scrapes")]
    }
}

pub fn routes(scrape: Scrape) -> Routes {
    let summary =
        "Returns the span metrics that this node has counted, for a Prometheus to scrape.";
    let not_found = async || (StatusCode::NOT_FOUND, "not found: this port has /metrics\n");
    Routes::default()
        .route(Methods::Get, "/metrics", Permission::Data(Scope::Read), metrics, summary)
        .map(|router| router.fallback(not_found).with_state(scrape))
}

async fn metrics(
    State(scrape): State<Scrape>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> Response {
    let share = if caller.is_operator { Share::All } else { Share::Fair };
    let Some(slot) = scrape.slots.try_acquire_for(&caller.tenant, share, 1) else {
        scrape.metrics.rejected.add(1);
        let reason = "too many scrapes are already running: try again later\n";
        return (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, "1")], reason)
            .into_response();
    };
    let format = accept::format(&headers);
    let use_gzip = accept::gzip(&headers);
    let walk = GroupWalk::new(caller.tenant, scrape.edges);
    let body = ResponseBody {
        page: MetricsPage::new(format, scrape.options.naming.clone(), walk),
        gzip: use_gzip.then(GzipStream::new),
        began: Instant::now(),
        metrics: scrape.metrics,
        _slot: slot,
    };
    let mut response =
        Body::from_stream(stream::try_unfold(Some(body), ResponseBody::next)).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
    headers.insert(header::VARY, HeaderValue::from_static("Accept, Accept-Encoding"));
    if use_gzip {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

/// A response that is being written.
struct ResponseBody {
    page: MetricsPage,
    gzip: Option<GzipStream>,
    began: Instant,
    metrics: Arc<ScrapeMetrics>,
    _slot: Permit<Tenant>,
}

impl ResponseBody {
    /// Returns the next bytes, and the rest of the body. An error closes the connection, so that
    /// the client notices that the response is incomplete.
    async fn next(body: Option<Self>) -> io::Result<Option<(Bytes, Option<Self>)>> {
        let Some(mut body) = body else { return Ok(None) };
        loop {
            let chunk = body.page.next().await.map_err(io::Error::other)?;
            let Some(chunk) = chunk else {
                body.metrics.seconds.observe_seconds(body.began.elapsed());
                return match body.gzip {
                    Some(gzip) => Ok(Some((gzip.finish()?, None))),
                    None => Ok(None),
                };
            };
            let Some(gzip) = &mut body.gzip else {
                return Ok(Some((chunk, Some(body))));
            };
            let compressed = gzip.write(&chunk)?;
            if !compressed.is_empty() {
                return Ok(Some((compressed, Some(body))));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn request_over_the_limit_gets_503_until_another_ends() {
        let options = Options { max_concurrent: 1, ..Options::default() };
        let scrape = Scrape::new(options, Edges::default());
        let request =
            || metrics(State(scrape.clone()), Extension(Caller::default()), HeaderMap::new());
        let first = request().await;
        assert_eq!(first.status(), StatusCode::OK);
        let second = request().await;
        assert_eq!(second.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(second.headers()[header::RETRY_AFTER], "1");
        drop(first);
        assert_eq!(request().await.status(), StatusCode::OK);
        assert_eq!(scrape.metrics.rejected.get(), 1);
    }
}
