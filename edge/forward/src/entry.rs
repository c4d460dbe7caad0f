//! A request as a record of the queue.
//!
//! ```text
//! format 1 · signal 1 · audience and gzip 1 · items 4 · plain bytes 4 · arrival 8 · length of the tenant 1 · tenant · body
//! ```

use std::io::Read;

use bytes::{Buf, BufMut, Bytes};
use flate2::bufread::GzDecoder;
use tributary_model::{Signal, Tenant};
use tributary_time::Timestamp;

const FORMAT: u8 = 1;
/// The maximum size of an entry's body, in bytes. Only JSON with long lists of small numbers grows
/// beyond the receivers' limit when it is converted.
pub(crate) const MAX_BODY_BYTES: usize = 64 << 20;
const HEAD_BYTES: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) signal: Signal,
    pub(crate) tenant: Tenant,
    pub(crate) audience: Audience,
    /// The number of spans, data points, log records or profiles.
    pub(crate) items: u32,
    pub(crate) arrival: Timestamp,
    /// The length of the body without compression.
    pub(crate) plain_bytes: u32,
    pub(crate) is_gzip: bool,
    pub(crate) body: Bytes,
}

/// The destinations that an entry is for, among those that take its signal and tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    All,
    /// The entry is for the destinations without tail sampling. It is a whole request, which the
    /// tail sampler has got too.
    Unsampled,
    /// The entry is for the destinations with tail sampling. It has only spans that the tail
    /// sampler has kept.
    Sampled,
}

impl Entry {
    /// Encodes the record as a head and a body, which the log joins when it writes them.
    pub(crate) fn encode(&self) -> [Bytes; 2] {
        let tenant = self.tenant.as_str().as_bytes();
        let mut head = Vec::with_capacity(HEAD_BYTES + tenant.len());
        head.put_slice(&[
            FORMAT,
            self.signal as u8,
            (self.audience as u8) << 1 | u8::from(self.is_gzip),
        ]);
        head.put_u32_le(self.items);
        head.put_u32_le(self.plain_bytes);
        head.put_i64_le(self.arrival.as_ms());
        head.put_u8(tenant.len() as u8);
        head.put_slice(tenant);
        [head.into(), self.body.clone()]
    }

    /// Decodes an entry. Returns `None` if the record has another format.
    pub(crate) fn decode(mut record: Bytes) -> Option<Self> {
        if record.len() < HEAD_BYTES || record.get_u8() != FORMAT {
            return None;
        }
        let signal = *Signal::ALL.get(usize::from(record.get_u8()))?;
        let flags = record.get_u8();
        let audience = *[Audience::All, Audience::Unsampled, Audience::Sampled]
            .get(usize::from(flags >> 1))?;
        let items = record.get_u32_le();
        let plain_bytes = record.get_u32_le();
        let arrival = Timestamp::from_ms(record.get_i64_le());
        let length = usize::from(record.get_u8());
        let tenant = Tenant::new(str::from_utf8(record.get(..length)?).ok()?).ok()?;
        Some(Entry {
            signal,
            tenant,
            items,
            arrival,
            plain_bytes,
            audience,
            is_gzip: flags & 1 == 1,
            body: record.slice(length..),
        })
    }

    /// The body without compression.
    pub(crate) fn plain(&self) -> std::io::Result<Bytes> {
        if !self.is_gzip {
            return Ok(self.body.clone());
        }
        let mut plain = vec![0; self.plain_bytes as usize];
        GzDecoder::new(&*self.body).read_exact(&mut plain)?;
        Ok(plain.into())
    }
}
