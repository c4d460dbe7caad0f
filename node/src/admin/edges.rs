//! What a core knows of the edges of its cluster, also of those that are away.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing::get;
use serde_json::json;
use tributary_proto::admin::EdgeStatus;
use tributary_raft::{Cluster, EdgeMember};

pub(crate) struct EdgeDirectory(pub(crate) Cluster);

impl EdgeDirectory {
    /// All edges, sorted by name.
    pub(crate) async fn list(&self) -> Vec<EdgeStatus> {
        // An edge reports to one of the cores.
        let reports = self.0.status().await.edges;
        let mut complete_to_ms = HashMap::<String, i64>::new();
        for view in self.0.store.views() {
            for (producer, watermark_ms) in &*view.completeness().live {
                let lowest = complete_to_ms.entry(producer.edge.to_string()).or_insert(i64::MAX);
                *lowest = (*lowest).min(*watermark_ms);
            }
        }
        let status = |(id, member): (&String, &EdgeMember)| {
            let report = reports.iter().find(|report| report.id == *id).cloned();
            EdgeStatus {
                name: member.name.clone(),
                region: member.region.clone(),
                id: id.clone(),
                complete_to_ms: complete_to_ms.get(id).copied().filter(|to_ms| *to_ms > i64::MIN),
                ..report.unwrap_or_default()
            }
        };
        let mut edges: Vec<_> = self
            .0
            .node
            .state()
            .edges
            .iter()
            .filter(|(_, member)| !member.is_core())
            .map(status)
            .collect();
        edges.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        edges
    }
}

/// An edge for programs: the same fields in `tributary ctl -o json` and for the web page.
pub(crate) fn to_json(edge: &EdgeStatus) -> serde_json::Value {
    json!({
        "name": edge.name,
        "region": edge.region,
        "id": edge.id,
        "connected": edge.is_connected,
        "core": edge.core,
        "complete_to_ms": edge.complete_to_ms,
        "reported_ms": edge.reported_ms,
        "waiting_messages": edge.waiting_messages,
        "waiting_bytes": edge.waiting_bytes,
    })
}

/// For the web page: `/api/v1/status/edges`.
pub(crate) fn router(directory: Arc<EdgeDirectory>) -> Router {
    let list = move || async move {
        let edges: Vec<_> = directory.list().await.iter().map(to_json).collect();
        let answer = json!({ "status": "success", "data": { "edges": edges } });
        ([(header::CONTENT_TYPE, "application/json")], answer.to_string()).into_response()
    };
    Router::new().route("/api/v1/status/edges", get(list))
}
