//! Request bodies as they are sent, and their compression.

use std::io::{Read, Write};

use anyhow::bail;
use bytes::Bytes;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;

/// The size of the prefix of a gRPC message: a flag for compression, and the length.
const GRPC_HEAD_BYTES: usize = 5;

/// The body of a request, which either protocol can send without a copy.
#[derive(Clone, Debug)]
pub struct Body {
    /// The content after its gRPC prefix. HTTP/1.1 sends only the content.
    pub framed: Bytes,
    /// The value of `grpc-encoding` or `content-encoding`.
    pub encoding: Option<&'static str>,
    /// Whether the content is JSON instead of protobuf. Only HTTP/1.1 can send JSON.
    pub is_json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Gzip { level: u32 },
    Zstd { level: u32 },
}

impl Body {
    /// A body in protobuf whose content is already compressed with `encoding`.
    pub fn new(content: &[u8], encoding: Option<&'static str>) -> Body {
        Body::with_prefix([&[0; GRPC_HEAD_BYTES], content].concat(), encoding)
    }

    pub fn json(text: &[u8]) -> Body {
        Body { is_json: true, ..Body::new(text, None) }
    }

    /// The body without its gRPC prefix.
    pub fn content(&self) -> Bytes {
        self.framed.slice(GRPC_HEAD_BYTES..)
    }

    /// Fills in the prefix, for which `framed` has space at its start.
    fn with_prefix(mut framed: Vec<u8>, encoding: Option<&'static str>) -> Body {
        let len = u32::try_from(framed.len() - GRPC_HEAD_BYTES).expect("no body has 4 GiB");
        framed[0] = encoding.is_some().into();
        framed[1..GRPC_HEAD_BYTES].copy_from_slice(&len.to_be_bytes());
        Body { framed: framed.into(), encoding, is_json: false }
    }
}

impl Compression {
    /// Compresses a protobuf message.
    pub fn compress(self, message: &[u8]) -> Body {
        let mut framed = Vec::with_capacity(message.len() / 2);
        framed.extend_from_slice(&[0; GRPC_HEAD_BYTES]);
        let (encoding, written) = match self {
            Compression::None => return Body::new(message, None),
            Compression::Gzip { level } => {
                let mut encoder = GzEncoder::new(framed, flate2::Compression::new(level.min(9)));
                ("gzip", encoder.write_all(message).and_then(|()| encoder.finish()))
            }
            Compression::Zstd { level } => {
                let written = zstd::stream::copy_encode(message, &mut framed, level as i32);
                ("zstd", written.map(|()| framed))
            }
        };
        Body::with_prefix(written.expect("writing to memory does not fail"), Some(encoding))
    }
}

/// Returns the message of a gRPC response, which may be compressed like the request.
pub(crate) fn unframe(framed: &[u8], encoding: Option<&str>) -> anyhow::Result<Bytes> {
    let Some((head, message)) = framed.split_at_checked(GRPC_HEAD_BYTES) else {
        return Ok(Bytes::new());
    };
    let mut plain = Vec::new();
    match encoding {
        _ if head[0] == 0 => plain.extend_from_slice(message),
        Some("gzip") => drop(GzDecoder::new(message).read_to_end(&mut plain)?),
        Some("zstd") => plain = zstd::decode_all(message)?,
        other => bail!("the response is compressed by {}", other.unwrap_or("an unknown method")),
    }
    Ok(plain.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_body_has_the_original_message() {
        let message = b"spans, spans, spans".repeat(99);
        let compressions =
            [Compression::None, Compression::Gzip { level: 6 }, Compression::Zstd { level: 1 }];
        for compression in compressions {
            let body = compression.compress(&message);
            assert_eq!(unframe(&body.framed, body.encoding).unwrap(), message);
        }
        assert!(unframe(&[], None).unwrap().is_empty());
        assert!(unframe(&[1, 0, 0, 0, 0], Some("snappy")).is_err());
    }
}
