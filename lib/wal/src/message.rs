//! The encoding of an edge's message as a record: in the edge's outbox, on the link, and in the log
//! of a shard.
//!
//! A record starts with a version and a kind. Batches are compressed, since their labels repeat: to
//! a third of the size, for a tenth of the time that applying a batch takes. Those that name most
//! of their series by id are not.

use std::ops::RangeInclusive;

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::is_mostly_references;
use tributary_proto::{DeltaBatch, Digest, ProducerId, ProducerMessage, Seq, ShardId};
use tributary_time::Timestamp;

use crate::MAX_RECORD_BYTES;

/// The format version, which is the first byte of a record.
pub const RECORD_V1: u8 = 1;

// The store uses the kinds 7, 9, 11 and 14 to 17 for its own commands.
const WATERMARK: u8 = 1;
const BATCH: u8 = 2;
const EXEMPLARS: u8 = 6;
const CLOSE: u8 = 10;
const GAP: u8 = 13;

/// The time of receipt that is stored for a message that no core has received yet. It is the latest
/// possible time.
const NO_TIME: Timestamp = Timestamp::MAX;

/// Encodes a message that no core has received yet.
pub fn encode_message(message: &ProducerMessage) -> Bytes {
    encode_received(message, NO_TIME)
}

/// Decodes a message that was encoded by [`encode_message`].
pub fn decode_message(record: &Bytes) -> Result<ProducerMessage, DecodeError> {
    decode_received(record).map(|(message, _)| message)
}

/// Encodes a message with the time at which a core received it. Only batches store that time.
pub fn encode_received(message: &ProducerMessage, received: Timestamp) -> Bytes {
    let mut w = Writer::new();
    w.u8(RECORD_V1);
    match message {
        ProducerMessage::Watermark { producer, after, watermark_ms } => {
            w.u8(WATERMARK);
            w.fixed(producer.to_bytes());
            w.varint(after.0);
            w.signed(*watermark_ms);
        }
        ProducerMessage::Batch(batch) => {
            w.u8(BATCH);
            w.fixed(batch.producer.to_bytes());
            w.varint(batch.seq.0);
            w.varint(batch.shard.0);
            w.signed(batch.watermark_ms);
            w.signed(received.as_ms());
            w.fixed(batch.digest.0.to_le_bytes());
            compress(&batch.payload, &mut w);
        }
        ProducerMessage::Gap { producer, from, until } => {
            w.u8(GAP);
            w.fixed(producer.to_bytes());
            w.varint(from.0);
            w.varint(until.0);
        }
        ProducerMessage::Close { producer, after } => {
            w.u8(CLOSE);
            w.fixed(producer.to_bytes());
            w.varint(after.0);
        }
        ProducerMessage::Exemplars { producer, payload } => {
            w.u8(EXEMPLARS);
            w.fixed(producer.to_bytes());
            w.raw(payload);
        }
    }
    w.into_bytes().into()
}

/// Decodes a message, and for a batch the time at which a core received it.
pub fn decode_received(record: &Bytes) -> Result<(ProducerMessage, Timestamp), DecodeError> {
    let mut r = Reader::new(record);
    match r.u8()? {
        RECORD_V1 => {}
        other => return Err(DecodeError::UnknownVersion(other)),
    }
    let kind = r.u8()?;
    let producer: [u8; ProducerId::BYTES] = r.fixed()?;
    let producer = ProducerId::from_bytes(&producer).ok_or(DecodeError::Bad("producer"))?;
    let message = match kind {
        WATERMARK => ProducerMessage::Watermark {
            producer,
            after: Seq(r.varint()?),
            watermark_ms: r.signed()?,
        },
        BATCH => {
            let seq = Seq(r.varint()?);
            let shard = ShardId(u16::try_from(r.varint()?).map_err(|_| DecodeError::Bad("shard"))?);
            let watermark_ms = r.signed()?;
            let received = Timestamp::from_ms(r.signed()?);
            let digest = Digest(u128::from_le_bytes(r.fixed()?));
            let payload = decompress(record, &mut r)?;
            let batch = DeltaBatch { producer, shard, seq, digest, watermark_ms, payload };
            return Ok((ProducerMessage::Batch(batch), received));
        }
        EXEMPLARS => {
            let payload = record.slice(record.len() - r.left()..);
            return Ok((ProducerMessage::Exemplars { producer, payload }, NO_TIME));
        }
        GAP => ProducerMessage::Gap { producer, from: Seq(r.varint()?), until: Seq(r.varint()?) },
        CLOSE => ProducerMessage::Close { producer, after: Seq(r.varint()?) },
        _ => return Err(DecodeError::Bad("kind of message")),
    };
    r.finish()?;
    Ok((message, NO_TIME))
}

/// The length to which the payload of a compressed batch inflates, as its record states it. It is
/// zero for other records, and for those that cannot be decoded.
pub fn inflated_bytes(record: &[u8]) -> usize {
    let Ok(stated) = stated_payload_length(record) else { return 0 };
    usize::try_from(stated).ok().filter(|len| COMPRESSED_BYTES.contains(len)).unwrap_or(0)
}

/// Reads the unchecked length of a compressed batch's payload, or zero for any other record.
fn stated_payload_length(record: &[u8]) -> Result<u64, DecodeError> {
    let mut r = Reader::new(record);
    if r.fixed()? != [RECORD_V1, BATCH] {
        return Ok(0);
    }
    let _producer = r.raw(ProducerId::BYTES)?;
    let _seq = r.varint()?;
    let _shard = r.varint()?;
    let _watermark_ms = r.signed()?;
    let _received_ms = r.signed()?;
    let _digest = r.raw(16)?;
    if r.u8()? == ZSTD { r.varint() } else { Ok(0) }
}

/// The most bytes to which the batches of one bundle may inflate.
pub const MAX_BUNDLE_BYTES: usize = 2 << 20;

/// Joins encoded messages into a bundle, which is sent as one request.
pub fn encode_bundle<'a>(records: impl Iterator<Item = &'a Bytes>) -> Bytes {
    let mut w = Writer::new();
    for record in records {
        w.bytes(record);
    }
    w.into_bytes().into()
}

/// Decodes a bundle, which must have exactly `count` messages.
pub fn decode_bundle(bundle: &Bytes, count: usize) -> Result<Vec<ProducerMessage>, DecodeError> {
    if inflated_bundle_bytes(bundle, count) > MAX_BUNDLE_BYTES {
        return Err(DecodeError::Bad("bundle: it is too large"));
    }
    let mut r = Reader::new(bundle);
    let messages = (0..count).map(|_| decode_message(&bundle.slice_ref(r.bytes()?)));
    let messages = messages.collect::<Result<_, _>>()?;
    r.finish().map(|()| messages)
}

/// The sum of [`inflated_bytes`] over the first `count` messages of a bundle.
pub fn inflated_bundle_bytes(bundle: &[u8], count: usize) -> usize {
    let mut r = Reader::new(bundle);
    std::iter::from_fn(|| r.bytes().ok()).take(count).map(inflated_bytes).sum()
}

/// Lengths of payloads that are compressed, in bytes. Shorter ones gain too little. Longer ones
/// exceed the limit of a log record, and a damaged length must not make the decoder allocate more.
const COMPRESSED_BYTES: RangeInclusive<usize> = 512..=MAX_RECORD_BYTES;
/// The zstd compression level. It is low, since speed matters more than size.
const ZSTD_LEVEL: i32 = 1;
const UNCOMPRESSED: u8 = 0;
const ZSTD: u8 = 1;

/// Writes a payload as the last part of a record, compressed with zstd if that is worthwhile.
pub fn compress(payload: &Bytes, w: &mut Writer) {
    let is_worth_it = COMPRESSED_BYTES.contains(&payload.len()) && !is_mostly_references(payload);
    let compressed = is_worth_it.then(|| zstd::bulk::compress(payload, ZSTD_LEVEL));
    match compressed {
        Some(Ok(compressed)) if compressed.len() < payload.len() => {
            w.u8(ZSTD);
            w.varint_u64(payload.len() as u64);
            w.raw(&compressed);
        }
        // The payload is not worth it, does not shrink, or there is no memory to compress it.
        _ => {
            w.u8(UNCOMPRESSED);
            w.raw(payload);
        }
    }
}

/// Reads and inflates the payload that [`compress`] has written. `r` is a reader of `record` that
/// has reached that payload.
pub fn decompress(record: &Bytes, r: &mut Reader<'_>) -> Result<Bytes, DecodeError> {
    match r.u8()? {
        UNCOMPRESSED => Ok(record.slice(record.len() - r.left()..)),
        ZSTD => {
            let bad = DecodeError::Bad("batch: its compressed payload");
            let len = usize::try_from(r.varint()?).map_err(|_| bad)?;
            let compressed = r.raw(r.left())?;
            if !COMPRESSED_BYTES.contains(&len) {
                return Err(bad);
            }
            let payload = zstd::bulk::decompress(compressed, len).map_err(|_| bad)?;
            if payload.len() == len { Ok(payload.into()) } else { Err(bad) }
        }
        _ => Err(DecodeError::Bad("batch: its compression")),
    }
}
