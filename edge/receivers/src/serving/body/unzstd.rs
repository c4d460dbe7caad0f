//! Decompresses zstd, of one frame or several.
//!
//! The header of each frame (RFC 8878, 3.1.1.1) is parsed here before the decoder gets it, so that
//! memory for the window is reserved first. A window above [`WINDOW_BYTES`] is rejected; the RFC
//! asks every decoder to support windows up to that size.

use zstd::stream::raw::{DParameter, Decoder, InBuffer, Operation, OutBuffer};

use super::output::{DecodeProgress, Output};
use crate::serving::reject_reason::RejectReason;

const WINDOW_LOG: u32 = 23;
const WINDOW_BYTES: u64 = 1 << WINDOW_LOG;
/// The memory of a decoder without its buffers, in bytes.
const STATE_BYTES: usize = 160 << 10;
const BLOCK_BYTES: u64 = 128 << 10;
const MAX_HEADER_BYTES: usize = 18;

pub(crate) struct Unzstd {
    decoder: Decoder<'static>,
    state: FrameState,
    frames: u64,
    /// The bytes reserved for the decoder: its state and the largest buffers that it needed so far.
    reserved_bytes: usize,
}

enum FrameState {
    Header {
        bytes: [u8; MAX_HEADER_BYTES],
        len: usize,
    },
    /// Decoding a frame. `end_len` is the output's length at its end, if the header declares it.
    Content {
        end_len: Option<usize>,
    },
}

const BETWEEN_FRAMES: FrameState = FrameState::Header { bytes: [0; MAX_HEADER_BYTES], len: 0 };

impl Unzstd {
    pub(crate) fn new(output: &mut Output) -> Result<Self, RejectReason> {
        output.permit().grow(STATE_BYTES)?;
        let mut decoder = Decoder::new().map_err(|_| RejectReason::Busy)?;
        let limited = decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG));
        limited.map_err(|error| invalid(&error.to_string()))?;
        Ok(Unzstd { decoder, state: BETWEEN_FRAMES, frames: 0, reserved_bytes: STATE_BYTES })
    }

    pub(crate) fn decode(
        &mut self,
        input: &[u8],
        output: &mut Output,
    ) -> Result<DecodeProgress, RejectReason> {
        match &mut self.state {
            FrameState::Content { .. } => {
                let DecodeProgress { consumed, has_more } = self.run(input, output)?;
                if consumed == 0 && !has_more && !input.is_empty() && !self.is_between() {
                    return Err(invalid("the decoder makes no progress"));
                }
                Ok(DecodeProgress { consumed, has_more })
            }
            FrameState::Header { bytes, len } => {
                let wanted = match FrameHeader::read(&bytes[..*len])? {
                    Ok(header) => return self.begin(header, output),
                    Err(wanted) => wanted,
                };
                let consumed = wanted.min(input.len());
                bytes[*len..*len + consumed].copy_from_slice(&input[..consumed]);
                *len += consumed;
                Ok(DecodeProgress { consumed, has_more: consumed == wanted })
            }
        }
    }

    pub(crate) fn finish(self, output: &mut Output) -> Result<(), RejectReason> {
        if self.frames == 0 || !self.is_between() {
            return Err(invalid("the data is incomplete"));
        }
        let reserved = self.reserved_bytes;
        drop(self);
        output.permit().shrink(reserved);
        Ok(())
    }

    /// Whether the decoder is between two frames.
    fn is_between(&self) -> bool {
        matches!(self.state, FrameState::Header { len: 0, .. })
    }

    fn begin(
        &mut self,
        header: FrameHeader,
        output: &mut Output,
    ) -> Result<DecodeProgress, RejectReason> {
        let content_state = FrameState::Content { end_len: None };
        let FrameState::Header { bytes, len } = std::mem::replace(&mut self.state, content_state)
        else {
            unreachable!("the caller has parsed the header")
        };
        if let FrameHeader::Frame { window, content } = header {
            if window > WINDOW_BYTES {
                return Err(invalid(&format!(
                    "the window of {window} bytes is larger than {WINDOW_BYTES}: compress with a \
                     smaller one"
                )));
            }
            if let Some(content) = content {
                let content = usize::try_from(content).unwrap_or(usize::MAX);
                if content > output.left_bytes() {
                    return Err(output.too_large());
                }
                let end_len = output.len() + content;
                output.set_declared_len(end_len);
                self.state = FrameState::Content { end_len: Some(end_len) };
            }
            // The decoder buffers one compressed block, and the window plus one decompressed block.
            let buffers = content.unwrap_or(u64::MAX).min(window + BLOCK_BYTES) + BLOCK_BYTES;
            let wanted = STATE_BYTES + buffers as usize;
            if wanted > self.reserved_bytes {
                output.permit().grow(wanted - self.reserved_bytes)?;
                self.reserved_bytes = wanted;
            }
        }
        let DecodeProgress { consumed, .. } = self.run(&bytes[..len], output)?;
        if consumed != len {
            return Err(invalid("the decoder does not accept the frame header"));
        }
        Ok(DecodeProgress { consumed: 0, has_more: true })
    }

    fn run(&mut self, input: &[u8], output: &mut Output) -> Result<DecodeProgress, RejectReason> {
        let mut input = InBuffer::around(input);
        let (hint, full) = match output.spare_capacity(4 * input.src.len())? {
            Some(spare) => {
                let len = spare.len();
                let mut buffer = OutBuffer::around_pos(spare, len);
                let hint = self.decoder.run(&mut input, &mut buffer);
                let is_full = spare.len() == spare.capacity();
                output.append_step();
                (hint, is_full)
            }
            // The size limit is reached: more input is accepted only if it produces no output.
            None => {
                let mut probe = [0; 1];
                let mut buffer = OutBuffer::around(&mut probe[..]);
                let hint = self.decoder.run(&mut input, &mut buffer);
                if buffer.pos() > 0 {
                    return Err(output.too_large());
                }
                (hint, false)
            }
        };
        if hint.map_err(|error| invalid(&error.to_string()))? == 0 {
            // The decoder does not check the length if the last block is empty and the frame
            // arrived in parts.
            if let FrameState::Content { end_len: Some(end_len) } = self.state
                && end_len != output.len()
            {
                return Err(invalid("the content is not as long as the frame header says"));
            }
            self.state = BETWEEN_FRAMES;
            self.frames += 1;
            return Ok(DecodeProgress { consumed: input.pos(), has_more: false });
        }
        Ok(DecodeProgress { consumed: input.pos(), has_more: full })
    }
}

/// The parsed header of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FrameHeader {
    Frame {
        window: u64,
        content: Option<u64>,
    },
    /// A skippable frame, which contains nothing of the body.
    Skippable,
}

impl FrameHeader {
    const MAGIC: u32 = 0xfd2f_b528;
    const SKIPPABLE: u32 = 0x184d_2a50;

    /// Parses a frame header. The inner `Err` is the number of bytes that are still missing.
    fn read(bytes: &[u8]) -> Result<Result<Self, usize>, RejectReason> {
        let Some((magic, rest)) = bytes.split_first_chunk::<4>() else {
            return Ok(Err(4 - bytes.len()));
        };
        let magic = u32::from_le_bytes(*magic);
        if magic & !0xf == Self::SKIPPABLE {
            return Ok(if rest.len() < 4 {
                Err(4 - rest.len())
            } else {
                Ok(FrameHeader::Skippable)
            });
        }
        if magic != Self::MAGIC {
            return Err(invalid("the magic number is wrong"));
        }
        let Some((descriptor, rest)) = rest.split_first() else { return Ok(Err(1)) };
        let is_single = descriptor & 0x20 != 0;
        let dictionary_bytes = [0, 1, 2, 4][usize::from(descriptor & 3)];
        let content_bytes = match descriptor >> 6 {
            0 => usize::from(is_single),
            1 => 2,
            2 => 4,
            _ => 8,
        };
        let window_descriptor_bytes = usize::from(!is_single);
        let wanted = window_descriptor_bytes + dictionary_bytes + content_bytes;
        if rest.len() < wanted {
            return Ok(Err(wanted - rest.len()));
        }
        let content = &rest[window_descriptor_bytes + dictionary_bytes..wanted];
        let mut wide = [0; 8];
        wide[..content_bytes].copy_from_slice(content);
        let content = match content_bytes {
            0 => None,
            2 => Some(u64::from_le_bytes(wide) + 256),
            _ => Some(u64::from_le_bytes(wide)),
        };
        let window = match content {
            Some(content) if is_single => content,
            _ => {
                let base = 1 << (10 + (rest[0] >> 3));
                base + base / 8 * u64::from(rest[0] & 7)
            }
        };
        Ok(Ok(FrameHeader::Frame { window, content }))
    }
}

fn invalid(reason: &str) -> RejectReason {
    RejectReason::BadData(format!("not zstd: {reason}"))
}
