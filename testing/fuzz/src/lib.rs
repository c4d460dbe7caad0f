//! The checks of the fuzz targets. libFuzzer generates their input, guided by coverage.
//!
//! ```text
//! seeds (a real generator, a real edge) ─▶ corpus ─▶ libFuzzer ─▶ targets/*.rs ─▶ check(bytes)
//!                                             ▲ new edges │
//!                                             └───────────┘
//! ```
//!
//! A check depends only on its input, so a failure is reproducible. Where possible, it compares
//! with an independent reading of the same bytes: by prost, by serde, by a reference decoder, or
//! with a checksum that is computed here.
//!
//! - [`protobuf`], [`json`]: a trace request, walked.
//! - [`decompressors`]: a body as it comes in, in every coding.
//! - [`records`]: the files of a segment log, the journal's records in them, and reported losses.
//! - [`promql`]: a query, through the guard, the parser, the formatter and the compiler.
//! - [`remote_write`]: a request of version 1.0 or 2.0.
//! - [`rule_files`]: a rule file, whose templates are expanded.
//! - [`span_names`]: names from which templates are learned.
//! - [`link_frames`]: a request of an edge on the link.
//! - [`tributary_oidc::fuzzing`]: a token, a cookie, a link, or a document of an OpenID provider.
//! - [`tributary_backup::fuzzing`]: the name and the content of an object in a bucket.
//! - [`tributary_forward::fuzzing`]: a request that is converted, edited, masked and split for a
//!   destination.
//! - [`tributary_reader::fuzzing`]: a request for aggregates of stored samples, or
//!   another core's response.
//! - [`seeds`]: where the corpora begin.
//!
//! Not here: sockets, and the framing of HTTP and QUIC. Their libraries have fuzz targets of their
//! own.

pub mod decompressors;
pub mod json;
pub mod link_frames;
pub mod promql;
pub mod protobuf;
pub mod records;
pub mod remote_write;
pub mod rule_files;
pub mod seeds;
pub mod span_names;

mod block_on;
mod counts;
mod small_stack;
mod walks;
