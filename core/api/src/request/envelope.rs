//! The JSON envelope of successful responses.

use std::io::{self, Write};

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tributary_memory::check_query;
use tributary_query::Warning;
use tributary_query::source::SourceError;

use super::error::{ApiError, ApiErrorKind};
use super::pieces::in_pieces;

const START: &str = r#"{"status":"success","data":"#;

/// Builds a successful response whose whole body is serialised at once. If its size grows with a
/// tenant's series, use [`success_in_pieces`].
pub(crate) fn success(
    data: impl Serialize,
    warnings: &[Warning],
    infos: &[String],
) -> Result<Response, ApiError> {
    let mut body = CheckedBuffer(START.into());
    serde_json::to_writer(&mut body, &data).map_err(|error| {
        if error.is_io() {
            return ApiError::from(SourceError::TooMuch(error.to_string()));
        }
        let message = format!("cannot write the response as JSON: {error}");
        ApiError::new(ApiErrorKind::Internal, message)
    })?;
    write_end(warnings, infos, &mut body.0);
    Ok(json_response(body.0.into()))
}

/// Builds a successful response that is streamed as the client reads it. Its `data` consists of
/// `open`, of what `write` appends for each item, and of `close`.
pub(crate) fn success_in_pieces<T: 'static>(
    open: &str,
    items: impl Iterator<Item = T> + Send + 'static,
    write: impl FnMut(T, &mut Vec<u8>) + Send + 'static,
    close: &str,
    warnings: &[Warning],
    infos: &[String],
) -> Response {
    let mut tail = Vec::from(close);
    write_end(warnings, infos, &mut tail);
    json_response(in_pieces([START, open].concat().into(), items, write, tail))
}

/// A response whose `data` is a list. `write` appends the JSON of an item.
pub(crate) fn success_list<T: Send + 'static>(
    items: Vec<T>,
    write: fn(&T, &mut Vec<u8>),
    warnings: &[Warning],
    infos: &[String],
) -> Response {
    let write_item = move |(index, item): (usize, T), out: &mut Vec<u8>| {
        if index > 0 {
            out.push(b',');
        }
        write(&item, out);
    };
    success_in_pieces("[", items.into_iter().enumerate(), write_item, "]", warnings, infos)
}

/// Appends a value whose serialisation cannot fail.
pub(crate) fn write_json(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("it has only strings and numbers");
}

/// Keeps at most `limit` items, and adds a warning if there were more. Zero means no limit.
pub(crate) fn truncate<T>(items: &mut Vec<T>, limit: usize, warnings: &mut Vec<Warning>) {
    if limit > 0 && items.len() > limit {
        items.truncate(limit);
        warnings.push(Warning::advice("results truncated due to limit"));
    }
}

/// Appends the end of the envelope after its `data`: the warnings, the infos and the closing brace.
fn write_end(warnings: &[Warning], infos: &[String], out: &mut Vec<u8>) {
    if !warnings.is_empty() {
        out.extend_from_slice(br#","warnings":"#);
        write_json(&warnings, out);
    }
    if !infos.is_empty() {
        out.extend_from_slice(br#","infos":"#);
        write_json(&infos, out);
    }
    out.push(b'}');
}

fn json_response(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// A buffer that checks the memory of its query before it grows.
struct CheckedBuffer(Vec<u8>);

impl Write for CheckedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > self.0.capacity() {
            check_query(self.0.capacity().max(bytes.len())).map_err(io::Error::other)?;
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
