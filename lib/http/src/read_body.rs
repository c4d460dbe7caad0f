//! Reads the body of a request up to a limit.

use axum::body::{Body, Bytes, HttpBody};
use futures::TryStreamExt;
use tributary_model::{Limit, LimitExceeded};

#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error(transparent)]
    TooLarge(#[from] LimitExceeded),
    #[error("the body of the request cannot be read: {0}")]
    Broken(#[from] axum::Error),
}

/// Reads the body of a request, and fails if it exceeds `limit`. A body that is too large is still
/// read up to the limit, since most clients read no response while they send.
pub async fn read_body(body: Body, limit: Limit) -> Result<Bytes, BodyError> {
    let stated = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    let mut chunks = body.into_data_stream();
    let mut content = Vec::new();
    let mut bytes = 0;
    while let Some(chunk) = chunks.try_next().await? {
        bytes += chunk.len();
        if bytes > limit.allowed {
            limit.check(bytes.max(stated))?;
        }
        // A body that arrives in one piece is not copied.
        if bytes == stated && content.is_empty() {
            return Ok(chunk);
        }
        content.reserve(stated.min(limit.allowed).saturating_sub(content.len()));
        content.extend_from_slice(&chunk);
    }
    Ok(content.into())
}
