//! The encoding of a bundle for a connection that compresses it (decision 0108).
//!
//! ```text
//! for each message, its head · all payloads · checksum
//! head: kind and flags · producer, if it changes · number and watermark as differences · length
//! ```
//!
//! Nothing is compressed here, and the heads are apart from the payloads, so that the compressor
//! finds long repetitions. The watermark of an idle shard then takes about a byte. A digest would
//! take 16 bytes that do not compress. So the core computes the digests again, and one checksum
//! covers them all.

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_proto::link::ProposeBundle;
use tributary_proto::{DeltaBatch, Digest, ProducerId, ProducerMessage, Seq, ShardId};
use xxhash_rust::xxh3::xxh3_128;

use crate::message::{decode_bundle, decode_message, encode_message, inflated_bytes};

/// The most messages in a packed bundle.
pub const MAX_PACKED_MESSAGES: usize = 4096;
/// The bytes of memory that a core needs for each message beside its payload, until it has
/// responded.
pub const UNPACKED_MESSAGE_BYTES: usize = 512;

/// The kind of a message whose payload is a whole record, as [`encode_message`] writes it.
const RECORD: u8 = 0;
const WATERMARK: u8 = 1;
const BATCH: u8 = 2;
/// The kind of a batch that is packed together with its digest, because the digest does not match
/// the payload and so cannot be computed from it. The shard will reject the batch.
const BATCH_WITH_DIGEST: u8 = 3;
const HAS_PRODUCER: u8 = 0x80;

/// The values of the previous watermark or batch in a bundle. The header of the next message is
/// encoded as its difference from them.
#[derive(Default)]
struct Previous {
    producer: Option<ProducerId>,
    seq: u64,
    watermark_ms: i64,
}

/// Encodes messages as a packed bundle. Their shards are not included, since the request names
/// them.
pub fn pack_bundle<'a>(messages: impl Iterator<Item = &'a ProducerMessage>) -> Bytes {
    let mut heads = Writer::new();
    let mut payloads = Writer::new();
    let mut previous = Previous::default();
    let mut checksum = 0u64;
    for message in messages {
        match message {
            ProducerMessage::Watermark { producer, after, watermark_ms } => {
                previous.write(WATERMARK, *producer, *after, *watermark_ms, &mut heads);
            }
            ProducerMessage::Batch(batch) => {
                let is_intact = batch.digest.0 == xxh3_128(&batch.payload);
                let kind = if is_intact { BATCH } else { BATCH_WITH_DIGEST };
                previous.write(kind, batch.producer, batch.seq, batch.watermark_ms, &mut heads);
                if !is_intact {
                    heads.fixed(batch.digest.0.to_le_bytes());
                }
                heads.varint_u64(batch.payload.len() as u64);
                payloads.raw(&batch.payload);
                checksum = checksum.wrapping_add(batch.digest.0 as u64);
            }
            ProducerMessage::Exemplars { .. }
            | ProducerMessage::Gap { .. }
            | ProducerMessage::Close { .. } => {
                let record = encode_message(message);
                heads.u8(RECORD);
                heads.varint_u64(record.len() as u64);
                payloads.raw(&record);
            }
        }
    }
    let mut w = Writer::new();
    w.bytes(&heads.into_bytes());
    w.raw(&payloads.into_bytes());
    w.fixed(checksum.to_le_bytes());
    w.into_bytes().into()
}

/// Decodes the messages of a request from its bulk data, which is a packed or a plain bundle.
pub fn messages_of(
    request: &ProposeBundle,
    bulk: &Bytes,
) -> Result<Vec<ProducerMessage>, DecodeError> {
    if request.is_packed {
        unpack_bundle(bulk, &request.shards)
    } else {
        decode_bundle(bulk, request.shards.len())
    }
}

/// Unpacks one message for each of `shards`. Their payloads share the memory of `bundle`.
fn unpack_bundle(bundle: &Bytes, shards: &[u32]) -> Result<Vec<ProducerMessage>, DecodeError> {
    if shards.len() > MAX_PACKED_MESSAGES {
        return Err(DecodeError::Bad("bundle: it has too many messages"));
    }
    let mut payloads = Reader::new(bundle);
    let mut heads = Reader::new(payloads.bytes()?);
    let mut next_payload = |heads: &mut Reader<'_>| {
        let length = usize::try_from(heads.varint()?).map_err(|_| DecodeError::Truncated)?;
        Ok(bundle.slice_ref(payloads.raw(length)?))
    };
    let mut previous = Previous::default();
    let mut checksum = 0u64;
    let mut messages = Vec::new();
    for shard in shards {
        let first = heads.u8()?;
        messages.push(match first & !HAS_PRODUCER {
            RECORD => {
                let record = next_payload(&mut heads)?;
                // No memory was reserved for inflating it.
                if inflated_bytes(&record) > 0 {
                    return Err(DecodeError::Bad("bundle: it has a compressed record"));
                }
                decode_message(&record)?
            }
            WATERMARK => {
                let (producer, after, watermark_ms) = previous.read(first, &mut heads)?;
                ProducerMessage::Watermark { producer, after, watermark_ms }
            }
            kind @ (BATCH | BATCH_WITH_DIGEST) => {
                let shard = ShardId(u16::try_from(*shard).map_err(|_| DecodeError::Bad("shard"))?);
                let (producer, seq, watermark_ms) = previous.read(first, &mut heads)?;
                let stated = if kind == BATCH_WITH_DIGEST { Some(heads.fixed()?) } else { None };
                let payload = next_payload(&mut heads)?;
                let digest = Digest(stated.map_or_else(|| xxh3_128(&payload), u128::from_le_bytes));
                checksum = checksum.wrapping_add(digest.0 as u64);
                let batch = DeltaBatch { producer, shard, seq, digest, watermark_ms, payload };
                ProducerMessage::Batch(batch)
            }
            _ => return Err(DecodeError::Bad("kind of message")),
        });
    }
    if payloads.fixed()? != checksum.to_le_bytes() {
        return Err(DecodeError::Bad("bundle: its checksum"));
    }
    heads.finish()?;
    payloads.finish().map(|()| messages)
}

impl Previous {
    fn write(&mut self, kind: u8, producer: ProducerId, seq: Seq, time_ms: i64, w: &mut Writer) {
        if self.producer.replace(producer) == Some(producer) {
            w.u8(kind);
        } else {
            w.u8(kind | HAS_PRODUCER);
            w.fixed(producer.to_bytes());
        }
        w.signed(seq.0.wrapping_sub(self.seq) as i64);
        w.signed(time_ms.wrapping_sub(self.watermark_ms));
        self.seq = seq.0;
        self.watermark_ms = time_ms;
    }

    fn read(
        &mut self,
        first: u8,
        r: &mut Reader<'_>,
    ) -> Result<(ProducerId, Seq, i64), DecodeError> {
        if first & HAS_PRODUCER != 0 {
            self.producer = ProducerId::from_bytes(&r.fixed::<{ ProducerId::BYTES }>()?);
        }
        self.seq = self.seq.wrapping_add(r.signed()? as u64);
        self.watermark_ms = self.watermark_ms.wrapping_add(r.signed()?);
        Ok((self.producer.ok_or(DecodeError::Bad("producer"))?, Seq(self.seq), self.watermark_ms))
    }
}

#[cfg(test)]
mod tests {
    use tributary_proto::{BootId, EdgeId};

    use super::*;

    fn producer(boot: u8) -> ProducerId {
        ProducerId { edge: EdgeId([1; 16]), boot: BootId([boot; 8]) }
    }

    fn batch(boot: u8, seq: u64, watermark_ms: i64, digest: Option<u128>) -> ProducerMessage {
        let payload = Bytes::from_static(b"counts");
        ProducerMessage::Batch(DeltaBatch {
            producer: producer(boot),
            shard: ShardId(3),
            seq: Seq(seq),
            digest: Digest(digest.unwrap_or_else(|| xxh3_128(&payload))),
            watermark_ms,
            payload,
        })
    }

    #[test]
    fn every_kind_of_message_round_trips() {
        let producer = producer(2);
        let messages = [
            batch(1, u64::MAX, i64::MIN, None),
            ProducerMessage::Close { producer, after: Seq(4) },
            batch(2, 1, i64::MAX, Some(7)),
            ProducerMessage::Watermark { producer, after: Seq(0), watermark_ms: 5 },
            ProducerMessage::Exemplars { producer, payload: Bytes::from_static(b"spans") },
            ProducerMessage::Gap { producer, from: Seq(1), until: Seq(2) },
        ];
        assert_eq!(unpack_bundle(&pack_bundle(messages.iter()), &[3; 6]).unwrap(), messages);
    }

    #[test]
    fn a_changed_payload_or_another_number_of_messages_is_refused() {
        let packed = pack_bundle([batch(1, 1, 0, None), batch(1, 2, 0, None)].iter());
        assert!(unpack_bundle(&packed, &[3]).is_err() && unpack_bundle(&packed, &[3; 3]).is_err());
        let mut changed = packed.to_vec();
        changed[packed.len() - 9] ^= 1;
        let unpacked = unpack_bundle(&changed.into(), &[3; 2]);
        assert_eq!(unpacked, Err(DecodeError::Bad("bundle: its checksum")));
    }
}
