//! The message of a remote write request: its decompression, its symbols, and the HA replicas that
//! its series name.

use std::collections::BTreeSet;

use memchr::memmem;
use tributary_model::{HaLabels, Limit, LimitExceeded};
use tributary_otlp::wire::{BrokenWire, each_message};
use tributary_receivers::{IngestError, Reservation, WriteFormat};
use tributary_runtime::off_runtime_if_large;

use super::series_reader::{Replica, SeriesReader};

/// The work of reading a series, even an empty one, expressed in bytes for the tenant's rate limit.
const SERIES_WORK_BYTES: usize = 64;

/// A decompressed message whose series have not been read yet.
pub struct WriteMessage<'a> {
    bytes: &'a [u8],
    /// The symbol table to which the labels of version 2.0 refer, or `None` in version 1.0. A
    /// symbol that is not UTF-8 is `None`.
    symbols: Option<Vec<Option<&'a str>>>,
}

/// Why a message is rejected as a whole.
#[derive(Debug, thiserror::Error)]
pub(super) enum BadMessage {
    #[error("the body is no valid protobuf message of remote write: {0}")]
    Wire(#[from] BrokenWire),
    #[error("{0}: lower max_samples_per_send")]
    TooMuch(#[from] LimitExceeded),
    #[error(transparent)]
    Memory(#[from] IngestError),
}

impl From<BadMessage> for IngestError {
    fn from(error: BadMessage) -> Self {
        match error {
            BadMessage::Wire(_) => IngestError::BadData(error.to_string()),
            BadMessage::TooMuch(_) => IngestError::TooLarge(error.to_string()),
            BadMessage::Memory(error) => error,
        }
    }
}

/// Decompresses a body, after it has reserved the memory for the result.
pub fn decompress(
    format: WriteFormat,
    body: &[u8],
    memory: &mut dyn Reservation,
) -> Result<Vec<u8>, IngestError> {
    let bytes = decompressed_bytes(format, body)?;
    memory.raise_to(body.len() + bytes)?;
    let decompressed = off_runtime_if_large(bytes, || {
        if format.is_zstd {
            zstd::bulk::decompress(body, bytes).map_err(|error| no_zstd(&error.to_string()))
        } else {
            snap::raw::Decoder::new().decompress_vec(body).map_err(no_snappy)
        }
    });
    let mut message = decompressed?;
    // A frame that states no size has got the largest buffer.
    message.shrink_to_fit();
    Ok(message)
}

/// The decompressed size that a body states in its header, or the maximum allowed size if it states
/// none.
pub(super) fn decompressed_bytes(format: WriteFormat, body: &[u8]) -> Result<usize, IngestError> {
    let bytes = if format.is_zstd {
        let stated = zstd::zstd_safe::get_frame_content_size(body);
        let stated = stated.map_err(|_| no_zstd("its header is invalid"))?;
        stated.map_or(Limit::WRITE_BYTES.allowed, |bytes| bytes.try_into().unwrap_or(usize::MAX))
    } else {
        snap::raw::decompress_len(body).map_err(no_snappy)?
    };
    Limit::WRITE_BYTES.check(bytes).map_err(BadMessage::from)?;
    Ok(bytes)
}

fn no_snappy(error: snap::Error) -> IngestError {
    IngestError::BadData(format!("the body is no snappy block: {error}"))
}

fn no_zstd(problem: &str) -> IngestError {
    IngestError::BadData(format!("the body is no zstd frame within write_bytes: {problem}"))
}

impl<'a> WriteMessage<'a> {
    pub fn new(
        format: WriteFormat,
        bytes: &'a [u8],
        memory: &mut dyn Reservation,
    ) -> Result<Self, IngestError> {
        if !format.is_version_2 {
            return Ok(WriteMessage { bytes, symbols: None });
        }
        let symbols = off_runtime_if_large(bytes.len(), || read_symbols(bytes, memory))?;
        Ok(WriteMessage { bytes, symbols: Some(symbols) })
    }

    /// Returns the replicas of HA pairs that the series name, up to the limit for one request.
    pub fn ha_replicas(
        &self,
        names: &HaLabels,
        memory: &mut dyn Reservation,
    ) -> Result<BTreeSet<Replica<'a>>, IngestError> {
        let mut replicas = BTreeSet::new();
        // Most requests come from no HA pair, and this search is much faster than reading labels.
        let name = names.replica_label.as_bytes();
        if name.is_empty() || memmem::find(self.bytes, name).is_none() {
            return Ok(replicas);
        }
        let mut reader = self.reader();
        let mut label_bytes = 0;
        self.each_series(|series| {
            let is_valid = reader.read_labels(series).is_ok();
            label_bytes += reader.label_bytes();
            Limit::WRITE_DECODED_BYTES.check(label_bytes)?;
            memory.raise_to(self.memory_bytes() + reader.memory_bytes())?;
            if is_valid
                && replicas.len() < Limit::WRITE_HA_REPLICAS.allowed
                && let Ok(Some(replica)) = reader.ha_replica(names)
            {
                replicas.insert(replica);
            }
            Ok(())
        })?;
        Ok(replicas)
    }

    /// The size of the message in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The work of reading the message, expressed in bytes for the tenant's rate limit.
    pub(super) fn work_bytes(&self) -> usize {
        let mut bytes = self.bytes.len();
        // A broken message is reported when it is decoded.
        let _ = self.each_series(|_| {
            bytes += SERIES_WORK_BYTES;
            Ok(())
        });
        bytes
    }

    pub(super) fn reader(&self) -> SeriesReader<'_, 'a> {
        SeriesReader::new(self.symbols.as_deref())
    }

    /// Calls `visit` with the bytes of each series, outside the async runtime if there are many.
    pub(super) fn each_series(
        &self,
        visit: impl FnMut(&'a [u8]) -> Result<(), BadMessage>,
    ) -> Result<(), BadMessage> {
        // References to symbols make the labels of version 2.0 many times as large as the message.
        let (field, growth) = if self.symbols.is_some() { (5, 16) } else { (1, 1) };
        off_runtime_if_large(growth * self.bytes.len(), || each_message(self.bytes, field, visit))
    }

    /// The memory of the message and its symbols, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + self.symbols.as_deref().map_or(0, size_of_val)
    }
}

fn read_symbols<'a>(
    message: &'a [u8],
    memory: &mut dyn Reservation,
) -> Result<Vec<Option<&'a str>>, BadMessage> {
    const SYMBOLS: u32 = 4;
    let mut count = 0;
    each_message(message, SYMBOLS, |_| {
        count += 1;
        Limit::WRITE_SYMBOLS.check(count).map_err(BadMessage::from)
    })?;
    memory.raise_to(message.len() + count * size_of::<Option<&str>>())?;
    let mut symbols = Vec::with_capacity(count);
    each_message(message, SYMBOLS, |symbol| {
        symbols.push(str::from_utf8(symbol).ok());
        Ok::<_, BadMessage>(())
    })?;
    Ok(symbols)
}
