//! Remote write for the node: its handler, and its routes on a core's API port.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, HttpBody};
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use tributary_access::{Caller, Permission, Scope};
use tributary_edge::EdgeHandle;
use tributary_edge::remote_write::RemoteWrite;
use tributary_http::{Methods, Routes};
use tributary_proto::ReplicaElector;
use tributary_receivers::serving::{WRITE_PATHS, WriteHandler};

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

pub(crate) fn routes(handler: WriteHandler) -> Routes {
    let [prometheus, mimir] = WRITE_PATHS;
    let permission = Permission::Data(Scope::Write);
    let summary =
        "Stores samples: Prometheus's remote write 1.0 and 2.0, compressed with snappy or zstd.";
    let alias = "The same as `/api/v1/write`, at the path that Mimir uses.";
    Routes::default()
        .route(Methods::Post, prometheus, permission, write, summary)
        .route(Methods::Post, mimir, permission, write, alias)
        .map(|router| router.with_state(handler))
}

async fn write(
    State(handler): State<WriteHandler>,
    Extension(Caller { tenant, .. }): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let declared_len = body.size_hint().exact();
    let response = handler.answer_api(tenant, &headers, declared_len, body.into_data_stream());
    response.await.map(Body::from)
}
