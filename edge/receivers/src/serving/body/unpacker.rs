//! Receives a body in parts, decompresses it and buffers the result.
//!
//! The size limit applies to the decompressed body. Each step decompresses at most [`STEP_BYTES`]
//! of input into the free part of the output buffer, so decompression stops at the limit. It yields
//! to other tasks every [`YIELD_BYTES`], and a body that takes longer than that waits for a permit
//! ([`BodyBudget::processing_permit`]).

use std::fmt;

use bytes::{Buf, Bytes};

use super::coding::Coding;
use super::inflate::Inflate;
use super::output::{DecodeProgress, Output};
use super::unzstd::Unzstd;
use crate::body_budget::{BodyBudget, BodyPermit};
use crate::serving::reject_reason::RejectReason;

const STEP_BYTES: usize = 16 << 10;
const YIELD_BYTES: usize = 256 << 10;

/// A complete, decompressed body and its reservation in the memory budget.
pub(crate) struct DecodedBody {
    pub(crate) bytes: Bytes,
    /// The body as it arrived, if it was kept and is one gzip member.
    pub(crate) gzip: Option<Bytes>,
    pub(crate) permit: BodyPermit,
}

impl AsRef<[u8]> for DecodedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Omits the bytes themselves, which are the client's data.
impl fmt::Debug for DecodedBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes with {} bytes reserved", self.bytes.len(), self.permit.bytes())
    }
}

pub(crate) struct Unpacker {
    decoder: Decoder,
    output: Output,
    /// The compressed bytes so far, if they are kept.
    gzip: Option<Vec<u8>>,
    since_yield: usize,
    budget: BodyBudget,
}

enum Decoder {
    Identity,
    Inflate(Box<Inflate>),
    Unzstd(Box<Unzstd>),
}

impl Unpacker {
    /// Creates the decoder of one body. `declared_len` is the length of the body as sent, before
    /// decompression, if the client declared it.
    pub(crate) fn new(
        coding: Coding,
        limit_bytes: usize,
        declared_len: Option<usize>,
        budget: &BodyBudget,
    ) -> Result<Self, RejectReason> {
        let plain = if coding == Coding::Identity { declared_len } else { None };
        let mut output = Output::new(limit_bytes, plain, budget.permit());
        let decoder = match coding {
            Coding::Identity => Decoder::Identity,
            Coding::Gzip => Decoder::Inflate(Box::new(Inflate::gzip(&mut output)?)),
            Coding::Deflate => Decoder::Inflate(Box::new(Inflate::deflate(&mut output)?)),
            Coding::Zstd => Decoder::Unzstd(Box::new(Unzstd::new(&mut output)?)),
        };
        Ok(Unpacker { decoder, output, gzip: None, since_yield: 0, budget: budget.clone() })
    }

    pub(crate) fn keep_gzip(&mut self) {
        self.gzip = Some(Vec::new());
    }

    pub(crate) async fn take(&mut self, mut part: Bytes) -> Result<(), RejectReason> {
        if let Decoder::Identity = self.decoder {
            return self.output.push(part);
        }
        if let Some(gzip) = &mut self.gzip {
            if part.len() > gzip.capacity() - gzip.len() {
                let capacity = (gzip.len() + part.len()).max(2 * gzip.capacity());
                self.output.permit().grow(capacity - gzip.capacity())?;
                gzip.reserve_exact(capacity - gzip.len());
            }
            gzip.extend_from_slice(&part);
        }
        let mut processing_permit = None;
        loop {
            let step = &part[..part.len().min(STEP_BYTES)];
            let len_before = self.output.len();
            let DecodeProgress { consumed, has_more } = match &mut self.decoder {
                Decoder::Identity => unreachable!("handled above"),
                Decoder::Inflate(inflate) => inflate.decode(step, &mut self.output)?,
                Decoder::Unzstd(unzstd) => unzstd.decode(step, &mut self.output)?,
            };
            part.advance(consumed);
            if part.is_empty() && !has_more {
                return Ok(());
            }
            self.since_yield += consumed + self.output.len() - len_before;
            if self.since_yield >= YIELD_BYTES {
                self.since_yield = 0;
                tokio::task::yield_now().await;
                if processing_permit.is_none() {
                    processing_permit = Some(self.budget.processing_permit().await);
                }
            }
        }
    }

    pub(crate) fn finish(self) -> Result<DecodedBody, RejectReason> {
        let Unpacker { decoder, mut output, mut gzip, .. } = self;
        match decoder {
            Decoder::Identity => {}
            Decoder::Inflate(inflate) => {
                if inflate.has_several_members {
                    gzip = None;
                }
                inflate.finish(&mut output)?;
            }
            Decoder::Unzstd(unzstd) => unzstd.finish(&mut output)?,
        }
        let (bytes, permit) = output.finish();
        Ok(DecodedBody { bytes, gzip: gzip.map(Bytes::from), permit })
    }
}

#[cfg(test)]
#[path = "unpacker_test.rs"]
mod tests;
