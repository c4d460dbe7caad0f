//! Changes encoded OTLP requests without building them in memory, which could take a hundred times
//! their size.
//!
//! The requests of all signals have the same shape. The numbers are those of the fields:
//!
//! ```text
//! request ─1─▶ resource's block ─2─▶ scope's block ─2─▶ span, log record, metric or profile
//!                 └─1─▶ resource ─1─▶ attribute
//! ```

use std::io::Write;

use bytes::Bytes;
use flate2::write::GzEncoder;
use tributary_otlp::wire::BrokenWire;

use pieces::Pieces;

pub(crate) mod editor;
pub(crate) mod edits;
pub(crate) mod filter;
mod keys;
pub(crate) mod mask;
pub(crate) mod pieces;
pub(crate) mod span;
mod value;

/// Divides a request into requests of at most `limit_bytes`. An item that fits into none is left
/// out.
pub(crate) fn split(request: Bytes, limit_bytes: usize) -> Result<Vec<Bytes>, BrokenWire> {
    if request.len() <= limit_bytes {
        return Ok(vec![request]);
    }
    let mut pieces = Pieces::new(&request, 0, limit_bytes / 2)?;
    let mut parts = Vec::new();
    while let Some(piece) = pieces.take(limit_bytes)? {
        if piece.request.len() <= limit_bytes {
            parts.push(piece.request.into());
        }
    }
    Ok(parts)
}

pub(crate) fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder =
        GzEncoder::new(Vec::with_capacity(plain.len() / 4), flate2::Compression::fast());
    let written = encoder.write_all(plain).and_then(|()| encoder.finish());
    let mut compressed = written.expect("a vector takes all bytes");
    compressed.shrink_to_fit();
    compressed
}

#[cfg(test)]
mod message_test;
