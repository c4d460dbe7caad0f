//! The encodings of OTLP.

/// The encoding of an OTLP request, which its response has too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Protobuf,
    Json,
}
