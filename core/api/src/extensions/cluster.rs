//! `status/cluster` and `status/edges`, for the web UI.

use axum::extract::State;
use axum::response::Response;
use serde_json::json;
use tributary_proto::admin::json::{edge_to_json, status_to_json};

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::state::Api;

pub(crate) async fn status(State(api): State<Api>) -> Result<Response, ApiError> {
    success(status_to_json(&api.storage().cluster.status().await), &[], &[])
}

pub(crate) async fn edges(State(api): State<Api>) -> Result<Response, ApiError> {
    let edges = Vec::from_iter(api.storage().edges.list().await.iter().map(edge_to_json));
    success(json!({ "edges": edges }), &[], &[])
}
