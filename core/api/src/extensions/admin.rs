//! `admin/tsdb/…`: operations on the store. All that change something require POST.
//!
//! Browsers let any web page send POST requests, also to loopback addresses. So `origin` rejects
//! requests from pages of other origins.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;
use tributary_metadata::AuditEvent;
use tributary_store::Progress;

use crate::request::envelope::success;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::state::Api;

/// How long a request waits for the end of a scrub. The scrub continues after that, and the client
/// can ask again.
const SCRUB_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct ScrubResponse {
    is_done: bool,
    /// The shard that is being read.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u16>,
    /// Number of all shards.
    shards: u16,
    /// Number of rows that were read.
    rows: u64,
    /// Shards whose data is damaged or cannot be read.
    failed_shards: usize,
}

/// Scrubs the store on request: reads all rows at full speed to find damage, and responds with the
/// progress.
pub(crate) async fn scrub(State(api): State<Api>) -> Result<Response, ApiError> {
    let store = api.storage().cluster.store();
    let scrub = &api.storage().scrub;
    let before = scrub.progress().rounds;
    let round = async { Ok(scrub.round(SCRUB_TIMEOUT).await) };
    let Progress { rounds, shard, rows, .. } =
        api.audited(AuditEvent::new("store.scrub", ""), round).await?;
    let is_done = rounds > before;
    let shards = store.shards();
    let failed_shards = store.failed_shards().len();
    success(ScrubResponse { is_done, shard, shards, rows, failed_shards }, &[], &[])
}

/// Checkpoints the store, which writes all data in memory to its tables, and then responds. The
/// checkpoint continues if the client disconnects.
pub(crate) async fn checkpoint(State(api): State<Api>) -> Result<StatusCode, ApiError> {
    let write = async {
        let written = api.storage().cluster.store().checkpoint().await;
        written.map_err(|error| ApiError::new(ApiErrorKind::Unavailable, error.to_string()))
    };
    api.audited(AuditEvent::new("store.checkpoint", ""), write).await?;
    Ok(StatusCode::NO_CONTENT)
}
