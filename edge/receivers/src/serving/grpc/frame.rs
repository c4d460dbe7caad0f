//! gRPC's message framing, for calls with one message in each direction: a flag, the length, the
//! message.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::serving::body::{Coding, DecodedBody, Unpacker};
use crate::serving::reject_reason::RejectReason;

const PREFIX_BYTES: usize = 5;

/// Reads the one message of a call from the parts of its body.
pub(crate) struct Unframer<Open> {
    /// Creates the decoder for a message of this compression and length.
    open: Open,
    /// The compression of messages whose flag says that they are compressed.
    coding: Coding,
    prefix: [u8; PREFIX_BYTES],
    prefix_bytes: usize,
    message: Option<Unpacker>,
    /// The number of bytes of the message that have not arrived yet.
    missing: usize,
}

impl<Open: Fn(Coding, u64) -> Result<Unpacker, RejectReason>> Unframer<Open> {
    pub(crate) fn new(coding: Coding, open: Open) -> Self {
        let prefix = [0; PREFIX_BYTES];
        Unframer { open, coding, prefix, prefix_bytes: 0, message: None, missing: 0 }
    }

    pub(crate) async fn take(&mut self, mut part: Bytes) -> Result<(), RejectReason> {
        let new_prefix_bytes = part.len().min(PREFIX_BYTES - self.prefix_bytes);
        let filled = self.prefix_bytes + new_prefix_bytes;
        part.copy_to_slice(&mut self.prefix[self.prefix_bytes..filled]);
        self.prefix_bytes = filled;
        if self.message.is_none() {
            if filled < PREFIX_BYTES {
                return Ok(());
            }
            self.begin(self.prefix)?;
        }
        if part.len() > self.missing {
            return Err(invalid("the call contains more than one message"));
        }
        self.missing -= part.len();
        match &mut self.message {
            Some(message) if !part.is_empty() => message.take(part).await,
            _ => Ok(()),
        }
    }

    pub(crate) fn finish(self) -> Result<DecodedBody, RejectReason> {
        match self.message {
            Some(message) if self.missing == 0 => message.finish(),
            Some(_) => Err(invalid("the message is shorter than its prefix says")),
            None => Err(invalid("the call contains no message")),
        }
    }

    fn begin(&mut self, prefix: [u8; PREFIX_BYTES]) -> Result<(), RejectReason> {
        let [flag, length @ ..] = prefix;
        let coding = match (flag, self.coding) {
            (0, _) => Coding::Identity,
            (1, Coding::Identity) => {
                return Err(invalid(
                    "the message is compressed, but grpc-encoding names no compression",
                ));
            }
            (1, coding) => coding,
            _ => return Err(invalid("the compression flag is neither 0 nor 1")),
        };
        let length = u32::from_be_bytes(length);
        self.message = Some((self.open)(coding, length.into())?);
        self.missing = length as usize;
        Ok(())
    }
}

/// Frames an uncompressed message for sending.
pub(crate) fn framed(message: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    frame.put_u8(0);
    frame.put_u32(message.len() as u32);
    frame.put_slice(message);
    frame.freeze()
}

fn invalid(reason: &str) -> RejectReason {
    RejectReason::BadData(format!("not a gRPC call: {reason}"))
}
