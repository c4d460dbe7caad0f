//! Remote write for the node: its handler, and its routes on a core's API port.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, HttpBody};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use tributary_access::{Caller, Permission, Scope};
use tributary_edge::EdgeHandle;
use tributary_edge::remote_write::RemoteWrite;
use tributary_http::{Methods, Routes};
use tributary_model::rfc3339;
use tributary_prometheus::IMPORT_HEADER;
use tributary_proto::ReplicaElector;
use tributary_receivers::serving::{WRITE_PATHS, WriteHandler};
use tributary_rules::Rules;
use tributary_time::Timestamp;

use crate::process::Process;

/// Creates the handler that all ports of the process share, and registers its metrics.
pub(crate) fn handler(
    process: &Process,
    edge: &EdgeHandle,
    elector: Arc<dyn ReplicaElector>,
) -> WriteHandler {
    let options = crate::options::receivers(&process.config().receivers, process.budgets());
    let consumer = Arc::new(RemoteWrite::new(edge.clone(), elector));
    let handler = WriteHandler::new(&options, consumer, edge.receiver_context());
    let metrics = handler.metrics().clone();
    process.registry().add(&[], move || metrics.read(&[]));
    handler
}

pub(crate) fn routes(handler: WriteHandler, rules: Arc<Rules>) -> Routes {
    let [prometheus, mimir] = WRITE_PATHS;
    let permission = Permission::Data(Scope::Write);
    let summary =
        "Stores samples: Prometheus's remote write 1.0 and 2.0, compressed with snappy or zstd.";
    let alias = "The same as `/api/v1/write`, at the path that Mimir uses.";
    Routes::default()
        .route(Methods::Post, prometheus, permission, write, summary)
        .route(Methods::Post, mimir, permission, write, alias)
        .map(|router| router.with_state((handler, rules)))
}

async fn write(
    State((handler, rules)): State<(WriteHandler, Arc<Rules>)>,
    Extension(Caller { tenant, .. }): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    if let Some(until) = imported_until(&headers)
        && let Err(error) = rules.note_import(&tenant, until).await
    {
        let problem = format!("the cluster cannot note the import now: {error}; try again");
        return (StatusCode::SERVICE_UNAVAILABLE, problem).into_response();
    }
    let declared_len = body.size_hint().exact();
    let response = handler.answer_api(tenant, &headers, declared_len, body.into_data_stream());
    response.await.map(Body::from)
}

/// The time up to which an import has samples, if the request belongs to one. The header's value is that
/// time in RFC 3339. With any other value, the import may have samples of any time.
fn imported_until(headers: &HeaderMap) -> Option<Timestamp> {
    let text = headers.get(IMPORT_HEADER)?.to_str().unwrap_or_default();
    Some(rfc3339::parse(text).unwrap_or(Timestamp::MAX))
}
