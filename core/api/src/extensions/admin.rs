//! `admin/tsdb/…`: operations on the store. All that change something require POST.
//!
//! Browsers let any web page send POST requests, also to loopback addresses. So `origin` rejects requests from pages of
//! other origins.

use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;
use tributary_model::rfc3339;
use tributary_proto::ShardId;
use tributary_store::export::{ExportError, Manifest, Part};
use tributary_store::{Progress, View};

use crate::request::envelope::success;
use crate::request::error::{ApiError, ApiErrorKind};
use crate::request::params::Parameters;
use crate::state::Api;

/// How long a request waits for the end of a scrub. The scrub continues after that, and the client can ask again.
const SCRUB_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ScrubResponse {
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

/// Reads all rows at full speed, to find damage.
pub(crate) async fn scrub(State(api): State<Api>) -> Result<Response, ApiError> {
    let (store, scrub) = (&api.storage().cluster.store, &api.storage().scrub);
    let before = scrub.progress().rounds;
    let Progress { rounds, shard, rows, .. } = scrub.round(SCRUB_TIMEOUT).await;
    let (is_done, shards) = (rounds > before, store.shards());
    let failed_shards = store.failed_shards().len();
    success(ScrubResponse { is_done, shard, shards, rows, failed_shards }, &[], &[])
}

#[derive(Serialize)]
struct ExportResponse {
    name: String,
    folder: String,
    bytes: u64,
    shards: Vec<ExportedShard>,
}

#[derive(Serialize)]
struct ExportedShard {
    shard: u16,
    /// Number of log entries that the export includes.
    entries: u64,
    files: usize,
    bytes: u64,
}

/// Writes all data in memory as rows, and then answers. Continues if the client disconnects.
pub(crate) async fn checkpoint(State(api): State<Api>) -> Result<StatusCode, ApiError> {
    let written = api.storage().cluster.store.checkpoint().await;
    written.map_err(|error| ApiError::new(ApiErrorKind::Unavailable, error.to_string()))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Exports all shards that have not failed. The default name is the current time. There is no export if the client
/// disconnects before the response.
pub(crate) async fn export(
    State(api): State<Api>,
    parameters: Parameters,
) -> Result<Response, ApiError> {
    let store = &api.storage().cluster.store;
    let now = || rfc3339::format(api.now_ms()).replace(|c: char| !c.is_ascii_alphanumeric(), "");
    let name = parameters.get("name").map_or_else(now, str::to_owned);
    let (views, failures) = store.views_and_failures();
    let mut missing: Vec<_> =
        failures.iter().map(|failure| format!("a shard is not in the export: {failure}")).collect();
    let all: Vec<_> = views.iter().map(View::shard).collect();
    drop(views);
    let elsewhere = usize::from(store.shards()) - all.len() - missing.len();
    if elsewhere > 0 {
        missing
            .push(format!("{elsewhere} shards are not in the export, since other cores have them"));
    }
    let manifest = store.export(&name, &all).await?;
    success(export_response(&api, name, &manifest), &missing, &[])
}

/// Lists the exports that were not released.
pub(crate) async fn exports(State(api): State<Api>) -> Result<Response, ApiError> {
    let exports = api.storage().cluster.store.exports().await?;
    let exports: Vec<_> = exports
        .into_iter()
        .map(|(name, manifest)| export_response(&api, name, &manifest))
        .collect();
    success(exports, &[], &[])
}

/// Deletes an export.
pub(crate) async fn release(
    State(api): State<Api>,
    parameters: Parameters,
) -> Result<StatusCode, ApiError> {
    let Some(name) = parameters.get("name") else {
        return Err(ApiError::bad_parameter("name", "the name of an export is expected"));
    };
    api.storage().cluster.store.release(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes all data of a failed shard.
pub(crate) async fn drop_shard(
    State(api): State<Api>,
    parameters: Parameters,
) -> Result<StatusCode, ApiError> {
    replace(&api, &parameters, None).await
}

/// Replaces all data of a failed shard by that in the export `name`.
pub(crate) async fn import_shard(
    State(api): State<Api>,
    parameters: Parameters,
) -> Result<StatusCode, ApiError> {
    let Some(name) = parameters.get("name") else {
        return Err(ApiError::bad_parameter("name", "the name of an export is expected"));
    };
    replace(&api, &parameters, Some(name)).await
}

/// Replaces a shard's data by that in an export, or deletes it, and then answers. Continues if the client disconnects.
async fn replace(
    api: &Api,
    parameters: &Parameters,
    export: Option<&str>,
) -> Result<StatusCode, ApiError> {
    let (shard, force) = (shard(api, parameters)?, parameters.get("force") == Some("true"));
    api.storage().cluster.store.replace(shard, export, force).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn shard(api: &Api, parameters: &Parameters) -> Result<ShardId, ApiError> {
    let shards = api.storage().cluster.store.shards();
    let given = parameters.get("shard").and_then(|text| text.parse().ok());
    given.filter(|shard| *shard < shards).map(ShardId).ok_or_else(|| {
        let problem = format!("a number from 0 to {} is expected", shards - 1);
        ApiError::bad_parameter("shard", problem)
    })
}

fn export_response(api: &Api, name: String, manifest: &Manifest) -> ExportResponse {
    let folder = format!("exports/{name}");
    let path = api.storage().disk.as_ref().and_then(|disk| disk.resolve(&folder).ok());
    let shard = |part: &Part| ExportedShard {
        shard: part.shard.0,
        entries: part.entries,
        files: part.files.len(),
        bytes: part.bytes(),
    };
    ExportResponse {
        name,
        folder: path.map_or(folder, |path| path.display().to_string()),
        bytes: manifest.parts.iter().map(Part::bytes).sum(),
        shards: manifest.parts.iter().map(shard).collect(),
    }
}

impl From<ExportError> for ApiError {
    fn from(error: ExportError) -> Self {
        let kind = match error {
            ExportError::BadName { .. } => return ApiError::bad_parameter("name", error),
            ExportError::NameInUse { .. }
            | ExportError::NotFailed { .. }
            | ExportError::MayBeIntact { .. }
            | ExportError::HasReplicas { .. }
            | ExportError::OtherCount { .. } => ApiErrorKind::BadData,
            ExportError::Unknown { .. } | ExportError::Absent { .. } => ApiErrorKind::NotFound,
            _ if error.is_retryable() => ApiErrorKind::Unavailable,
            _ => ApiErrorKind::Internal,
        };
        ApiError::new(kind, error.to_string())
    }
}
