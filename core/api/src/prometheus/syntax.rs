//! `format_query` and `parse_query`.

use axum::response::Response;
use tributary_query::{format_query, syntax_tree};

use crate::request::envelope::success;
use crate::request::error::ApiError;
use crate::request::params::Parameters;

pub(crate) async fn format(parameters: Parameters) -> Result<Response, ApiError> {
    let query = parameters.get("query").unwrap_or_default();
    success(format_query(query)?, &[], &[])
}

pub(crate) async fn parse(parameters: Parameters) -> Result<Response, ApiError> {
    let query = parameters.get("query").unwrap_or_default();
    success(syntax_tree(query)?, &[], &[])
}
