//! Changes encoded OTLP requests without building them in memory, which could take a hundred times
//! their size.
//!
//! The requests of all signals have the same shape. The numbers are those of the fields:
//!
//! ```text
//! request ─1─▶ resource's block ─2─▶ scope's block ─2─▶ span, log record, metric or profile
//!                 └─1─▶ resource ─1─▶ attribute
//! ```

use bytes::Bytes;
use tributary_model::{Encoding, Signal};
use tributary_otlp::fields::{fields, put_message};
use tributary_otlp::items;
use tributary_otlp::wire::BrokenWire;

pub(crate) mod editor;
pub(crate) mod edits;
pub(crate) mod filter;
mod keys;
pub(crate) mod mask;
pub(crate) mod span;
mod value;

/// The fields that lead from a request to its items.
const PATH: [u32; 3] = [1, 2, 2];
/// The most bytes that the key and the length of a field on that path take.
const FRAME_BYTES: usize = 6;

pub(crate) fn count_items(signal: Signal, request: &[u8]) -> Result<u64, String> {
    match signal {
        Signal::Metrics => items::data_points(request, Encoding::Protobuf),
        _ => items::in_scopes(request, signal.name()),
    }
}

/// Divides a request into requests of at most `limit_bytes`. An item that fits into none is left
/// out.
pub(crate) fn split(request: Bytes, limit_bytes: usize) -> Result<Vec<Bytes>, BrokenWire> {
    if request.len() <= limit_bytes {
        return Ok(vec![request]);
    }
    Ok(split_along(&request, &PATH, limit_bytes, limit_bytes / 2)?
        .into_iter()
        .map(Bytes::from)
        .collect())
}

/// Each part repeats all fields that are not on the path, such as the resource. Those of all levels
/// may take only `common_bytes`, so that the parts are not many times as large as the message.
fn split_along(
    message: &[u8],
    path: &[u32],
    limit_bytes: usize,
    common_bytes: usize,
) -> Result<Vec<Vec<u8>>, BrokenWire> {
    let (Some((&number, below)), mut common, mut parts) =
        (path.split_first(), Vec::new(), Vec::<Vec<u8>>::new())
    else {
        return Ok(Vec::new());
    };
    for field in fields(message) {
        common.extend_from_slice(
            field.map(|field| if field.is(number) { &[] } else { field.whole })?,
        );
    }
    let Some(common_bytes) = common_bytes.checked_sub(common.len()) else { return Ok(parts) };
    let room_bytes = limit_bytes.saturating_sub(common.len() + FRAME_BYTES);
    let mut add = |child: &[u8]| {
        if parts.last().is_none_or(|part| part.len() + FRAME_BYTES + child.len() > limit_bytes) {
            parts.push(common.clone());
        }
        put_message(parts.last_mut().expect("there is a part"), number, child);
    };
    for field in fields(message) {
        match field? {
            field if !field.is(number) => {}
            field if field.value.len() <= room_bytes => add(field.value),
            field => {
                split_along(field.value, below, room_bytes, common_bytes)?
                    .iter()
                    .for_each(|child| add(child));
            }
        }
    }
    Ok(parts)
}

#[cfg(test)]
mod message_test;
