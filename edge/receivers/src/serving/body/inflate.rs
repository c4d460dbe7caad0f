//! Decompresses gzip (one or several members) and deflate (with a zlib header, or raw).
//!
//! HTTP's `deflate` is the zlib format (RFC 9110, 8.4.1.2), but some clients send a raw deflate
//! stream under that name. The first two bytes tell them apart, because a zlib header contains a
//! checksum of itself.

use flate2::{Decompress, FlushDecompress, Status};

use super::output::{DecodeProgress, Output};
use crate::serving::reject_reason::RejectReason;

/// Memory reserved for a decoder's window and tables, in bytes.
const STATE_BYTES: usize = 48 << 10;
const WINDOW_BITS: u8 = 15;

#[derive(Debug)]
pub(crate) struct Inflate {
    stream: Stream,
    is_gzip: bool,
    pub(crate) has_several_members: bool,
}

#[derive(Debug)]
enum Stream {
    /// The format (zlib or raw) is not known yet. Holds the first byte, once it has arrived.
    Deflate(Option<u8>),
    Decoding(Decompress),
    /// A gzip member or the deflate stream has ended.
    Ended,
}

impl Inflate {
    pub(crate) fn gzip(output: &mut Output) -> Result<Self, RejectReason> {
        output.permit().grow(STATE_BYTES)?;
        Ok(Inflate {
            stream: Stream::Decoding(Decompress::new_gzip(WINDOW_BITS)),
            is_gzip: true,
            has_several_members: false,
        })
    }

    pub(crate) fn deflate(output: &mut Output) -> Result<Self, RejectReason> {
        output.permit().grow(STATE_BYTES)?;
        Ok(Inflate { stream: Stream::Deflate(None), is_gzip: false, has_several_members: false })
    }

    pub(crate) fn decode(
        &mut self,
        input: &[u8],
        output: &mut Output,
    ) -> Result<DecodeProgress, RejectReason> {
        let decoder = match &mut self.stream {
            Stream::Deflate(None) => {
                self.stream = Stream::Deflate(input.first().copied());
                return Ok(DecodeProgress { consumed: input.len().min(1), has_more: false });
            }
            Stream::Deflate(Some(first)) => {
                let Some(second) = input.first() else {
                    return Ok(DecodeProgress { consumed: 0, has_more: false });
                };
                let first = *first;
                let mut decoder = Decompress::new(is_zlib(first, *second));
                // One byte is too little to produce any output.
                let first_step = decoder.decompress(&[first], &mut [0], FlushDecompress::None);
                first_step.map_err(|error| self.invalid(&error.to_string()))?;
                if decoder.total_in() != 1 {
                    return Err(self.invalid("the decoder makes no progress"));
                }
                self.stream = Stream::Decoding(decoder);
                return Ok(DecodeProgress { consumed: 0, has_more: true });
            }
            Stream::Ended if input.is_empty() => {
                return Ok(DecodeProgress { consumed: 0, has_more: false });
            }
            Stream::Ended if self.is_gzip => {
                self.has_several_members = true;
                self.stream = Stream::Decoding(Decompress::new_gzip(WINDOW_BITS));
                return Ok(DecodeProgress { consumed: 0, has_more: true });
            }
            Stream::Ended => return Err(self.invalid("there are bytes after the end")),
            Stream::Decoding(decoder) => decoder,
        };
        let consumed = decoder.total_in();
        let produced = decoder.total_out();
        let (done, full) = match output.spare_capacity(4 * input.len())? {
            Some(spare) => {
                let done = decoder.decompress_vec(input, spare, FlushDecompress::None);
                let is_full = spare.len() == spare.capacity();
                output.append_step();
                (done, is_full)
            }
            // The size limit is reached: more input is accepted only if it produces no output.
            None => (decoder.decompress(input, &mut [0], FlushDecompress::None), false),
        };
        let consumed = decoder.total_in() - consumed;
        let produced = decoder.total_out() - produced;
        let status = done.map_err(|error| self.invalid(&error.to_string()))?;
        if produced > 0 && output.left_bytes() == 0 && !full {
            return Err(output.too_large());
        }
        match status {
            Status::StreamEnd => self.stream = Stream::Ended,
            Status::Ok | Status::BufError if consumed + produced == 0 && !input.is_empty() => {
                return Err(self.invalid("the decoder makes no progress"));
            }
            Status::Ok | Status::BufError => {}
        }
        Ok(DecodeProgress { consumed: consumed as usize, has_more: full })
    }

    pub(crate) fn finish(self, output: &mut Output) -> Result<(), RejectReason> {
        let Stream::Ended = self.stream else { return Err(self.invalid("the data is incomplete")) };
        output.permit().shrink(STATE_BYTES);
        Ok(())
    }

    fn invalid(&self, reason: &str) -> RejectReason {
        let coding = if self.is_gzip { "gzip" } else { "deflate" };
        RejectReason::BadData(format!("not {coding}: {reason}"))
    }
}

/// Whether the two bytes are a zlib header (RFC 1950): method 8, a window of at most 32 KiB, and a
/// multiple of 31.
fn is_zlib(first: u8, second: u8) -> bool {
    first & 0x0f == 8 && first >> 4 <= 7 && u16::from_be_bytes([first, second]).is_multiple_of(31)
}
