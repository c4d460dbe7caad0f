//! `format_query` and `parse_query`.

use axum::response::Response;
use tributary_query::{format_query, syntax_tree};

use super::envelope::success;
use super::error::ApiError;
use super::params::Parameters;

pub(super) async fn format(parameters: Parameters) -> Result<Response, ApiError> {
    let query = parameters.get("query").unwrap_or_default();
    success(format_query(query)?, &[], &[])
}

pub(super) async fn parse(parameters: Parameters) -> Result<Response, ApiError> {
    let query = parameters.get("query").unwrap_or_default();
    success(syntax_tree(query)?, &[], &[])
}
