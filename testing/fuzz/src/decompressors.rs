//! Fuzzes compressed bodies. The first byte selects the encoding, and the others are the body.
//!
//! - The result is the same whether the body arrives in one chunk or in many.
//! - Memory stays within the limit plus a decoder's state, is charged to the budget, and is
//!   released.
//! - An accepted body equals the output of a reference decoder.

use std::io::{BufReader, Read};

use bytes::Bytes;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use tributary_receivers::serving::fuzzing::{Refused, Unpacked, unpack};

use crate::block_on::block_on;

/// The limit on a body. It exceeds what a decoder returns in one step, so that both paths of the
/// output are tested.
const LIMIT_BYTES: usize = 512 << 10;
/// The memory limit, which adds the largest state of a decoder: zstd's window and one block.
const BUDGET_BYTES: usize = LIMIT_BYTES + (9 << 20);

pub const CODINGS: [&str; 4] = ["gzip", "deflate", "zstd", "identity"];

pub fn check(data: &[u8]) {
    let Some((head, packed)) = data.split_first() else { return };
    let coding = CODINGS[usize::from(head & 3)];
    let part_bytes = usize::from(head >> 2) + 1;
    let packed = Bytes::copy_from_slice(packed);
    let whole = unpacked(coding, std::iter::once(packed.clone()));
    let parts = packed.chunks(part_bytes).map(Bytes::copy_from_slice);
    match (whole, unpacked(coding, parts)) {
        (Ok(whole), Ok(parts)) => {
            assert!(whole == parts, "{coding}: in parts of {part_bytes} it is another body");
            assert!(whole.len() <= LIMIT_BYTES, "{coding}: {} bytes", whole.len());
            let plain = plain(coding, &packed).expect("a plain decoder takes it too");
            assert!(whole == plain, "{coding}: a plain decoder makes {} bytes of it", plain.len());
        }
        (Err(_), Err(_)) => {}
        (whole, parts) => panic!(
            "{coding}: whole it is {:?}, in parts of {part_bytes} {:?}",
            whole.map(|body| body.len()),
            parts.map(|body| body.len())
        ),
    }
}

fn unpacked(coding: &'static str, parts: impl Iterator<Item = Bytes>) -> Result<Bytes, Refused> {
    let Unpacked { body, most_bytes, left_bytes } =
        block_on(unpack(coding, LIMIT_BYTES, BUDGET_BYTES, parts));
    assert!(most_bytes <= BUDGET_BYTES as u64, "{coding}: {most_bytes} bytes were held");
    assert_eq!(left_bytes, 0, "{coding}: bytes were not given back");
    if let Err(refused) = &body {
        let is_known = matches!(refused, Refused::BadData(_) | Refused::TooLarge);
        assert!(is_known, "{coding}: {refused:?}, though the budget could hold the largest state");
    }
    body
}

/// Decompresses with a reference decoder, up to one byte above the limit.
fn plain(coding: &str, packed: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut body = Vec::new();
    let most = LIMIT_BYTES as u64 + 1;
    match coding {
        "gzip" => MultiGzDecoder::new(packed).take(most).read_to_end(&mut body)?,
        "deflate" => {
            let as_zlib = ZlibDecoder::new(packed).take(most).read_to_end(&mut body);
            as_zlib.or_else(|_| {
                body.clear();
                DeflateDecoder::new(packed).take(most).read_to_end(&mut body)
            })?
        }
        "zstd" => {
            // The frame is fed byte by byte, because libzstd rejects an empty compressed block if
            // it gets the whole frame at once.
            let bytes = BufReader::with_capacity(1, packed);
            zstd::Decoder::with_buffer(bytes)?.take(most).read_to_end(&mut body)?
        }
        _ => packed.take(most).read_to_end(&mut body)?,
    };
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_compressed_block_is_taken_as_any_stream_takes_it() {
        let frame = [0x28, 0xb5, 0x2f, 0xfd, 0x20, 0, 0, 0, 0, 4, 0, 0, 1, 0, 0];
        check(&[&[2][..], &frame].concat());
        let parts = frame.map(|byte| Bytes::copy_from_slice(&[byte]));
        assert_eq!(unpacked("zstd", parts.into_iter()).expect("taken"), Bytes::new());
    }
}
