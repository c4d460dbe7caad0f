//! The encoding of commands as records of the shard's log. The messages of edges have the encoding
//! of [`message`], and the other commands use the kinds that it leaves free.

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_proto::EdgeId;
use tributary_wal::message::{self, RECORD_V1};

use crate::command::{RuleWrite, SetRetention, ShardCommand, TimestampedCommand};
use crate::delete::DeleteCommand;
use crate::expire_series::ExpireSeries;
use crate::family::{RetentionCutoffs, read_time};

const SUSPEND_PRODUCERS: u8 = 7;
const EXPIRE_PRODUCERS: u8 = 9;
const RULE_SAMPLES: u8 = 11;
const DELETE: u8 = 14;
const RULE_DELETE: u8 = 15;
const SET_RETENTION: u8 = 16;
const EXPIRE_SERIES: u8 = 17;
const RULE_CORRECTIONS: u8 = 18;

pub(crate) fn encode(command: &TimestampedCommand) -> Bytes {
    let mut w = Writer::new();
    w.u8(RECORD_V1);
    match &command.command {
        ShardCommand::FromEdge(message) => {
            return message::encode_received(message, command.received);
        }
        ShardCommand::SetRetention(SetRetention { tenant, cutoffs }) => {
            w.u8(SET_RETENTION);
            w.str(tenant);
            cutoffs.write(&mut w);
        }
        ShardCommand::DeleteCommand(delete) => {
            w.u8(DELETE);
            delete.encode(&mut w);
        }
        ShardCommand::SuspendProducers { except } => {
            w.u8(SUSPEND_PRODUCERS);
            for edge in except {
                w.fixed(edge.0);
            }
        }
        ShardCommand::ExpireSeries(expired) => {
            w.u8(EXPIRE_SERIES);
            expired.encode(&mut w);
        }
        ShardCommand::ExpireProducers { until } => {
            w.u8(EXPIRE_PRODUCERS);
            w.signed(until.as_ms());
        }
        ShardCommand::FromEvaluator {
            epoch,
            write: write @ (RuleWrite::Samples(payload) | RuleWrite::Corrections(payload)),
        } => {
            w.u8(if matches!(write, RuleWrite::Samples(_)) {
                RULE_SAMPLES
            } else {
                RULE_CORRECTIONS
            });
            w.varint(*epoch);
            w.signed(command.received.as_ms());
            message::compress(payload, &mut w);
        }
        ShardCommand::FromEvaluator { epoch, write: RuleWrite::Delete(delete) } => {
            w.u8(RULE_DELETE);
            w.varint(*epoch);
            delete.encode(&mut w);
        }
    }
    w.into_bytes().into()
}

pub(crate) fn decode(record: &Bytes) -> Result<TimestampedCommand, DecodeError> {
    let mut r = Reader::new(record);
    match r.u8()? {
        RECORD_V1 => {}
        other => return Err(DecodeError::UnknownVersion(other)),
    }
    let command = match r.u8()? {
        SET_RETENTION => {
            let tenant = r.str()?.to_owned();
            SetRetention { tenant, cutoffs: RetentionCutoffs::read(&mut r)? }.into()
        }
        DELETE => DeleteCommand::decode(&mut r)?.into(),
        SUSPEND_PRODUCERS => {
            let mut except = Vec::new();
            while !r.is_empty() {
                except.push(EdgeId(r.fixed()?));
            }
            ShardCommand::SuspendProducers { except }
        }
        EXPIRE_SERIES => ExpireSeries::decode(&mut r)?.into(),
        EXPIRE_PRODUCERS => ShardCommand::ExpireProducers { until: read_time(&mut r)? },
        kind @ (RULE_SAMPLES | RULE_CORRECTIONS) => {
            let epoch = r.varint()?;
            let received = read_time(&mut r)?;
            let payload = message::decompress(record, &mut r)?;
            let write = match kind {
                RULE_SAMPLES => RuleWrite::Samples(payload),
                _ => RuleWrite::Corrections(payload),
            };
            let command = ShardCommand::FromEvaluator { epoch, write };
            return Ok(TimestampedCommand { command, received });
        }
        RULE_DELETE => {
            let epoch = r.varint()?;
            let write = RuleWrite::Delete(DeleteCommand::decode(&mut r)?);
            ShardCommand::FromEvaluator { epoch, write }
        }
        _ => {
            let (message, received) = message::decode_received(record)?;
            return Ok(TimestampedCommand { command: message.into(), received });
        }
    };
    r.finish()?;
    Ok(command.into())
}

#[cfg(test)]
mod tests {
    use tributary_model::{GroupId, SeriesId, Tenant, codec};
    use tributary_proto::{
        BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
    };
    use tributary_time::Timestamp;

    use super::*;
    use crate::delete::{DeleteId, TimeRange};

    fn timestamped_commands() -> [TimestampedCommand; 10] {
        let received = Timestamp::from_ms(1_700_000_000_000);
        commands().map(|command| match command {
            // Only batches store the time at which they were received.
            ShardCommand::FromEdge(ProducerMessage::Batch(_)) => {
                TimestampedCommand { command, received }
            }
            command => command.into(),
        })
    }

    fn commands() -> [ShardCommand; 10] {
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) };
        let at = Timestamp::from_ms;
        let cutoffs = RetentionCutoffs {
            raw: at(3),
            minutes: at(-1),
            hours: at(0),
            exemplars: at(1),
            samples: at(2),
        };
        let batch = DeltaBatch {
            producer,
            shard: ShardId(3),
            seq: Seq(300),
            digest: Digest(5),
            watermark_ms: 10_000,
            payload: Bytes::from_static(b"content"),
        };
        [
            ProducerMessage::Watermark { producer, after: Seq(7), watermark_ms: -1 }.into(),
            ProducerMessage::Batch(batch).into(),
            ProducerMessage::Close { producer, after: Seq(7) }.into(),
            ProducerMessage::Exemplars { producer, payload: Bytes::from_static(b"spans") }.into(),
            SetRetention { tenant: "shop".into(), cutoffs }.into(),
            DeleteCommand {
                id: DeleteId(7),
                tenant: Tenant::new("shop").expect("valid"),
                groups: vec![GroupId(1)],
                series: vec![SeriesId(2)],
                services: vec!["cart".into()],
                range: TimeRange { from: Timestamp::MIN, to: at(3) },
            }
            .into(),
            ShardCommand::SuspendProducers { except: vec![EdgeId([3; 16])] },
            ExpireSeries {
                tenant: Tenant::new("shop").expect("valid"),
                groups: vec![GroupId(1)],
                until: at(3),
                after: Some(0),
            }
            .into(),
            ShardCommand::ExpireProducers { until: at(-1) },
            ProducerMessage::Gap { producer, from: Seq(5), until: Seq(7) }.into(),
        ]
    }

    #[test]
    fn commands_round_trip() {
        for entry in timestamped_commands() {
            assert_eq!(decode(&encode(&entry)), Ok(entry));
        }
    }

    #[test]
    fn a_long_batch_is_compressed_and_round_trips() {
        let [_, batch, ..] = timestamped_commands();
        let ShardCommand::FromEdge(ProducerMessage::Batch(short)) = &batch.command else {
            unreachable!("the second command is a batch")
        };
        let payload = Bytes::from("GET /cart, shop, eu-west-1; ".repeat(100));
        let long = TimestampedCommand {
            command: ProducerMessage::Batch(DeltaBatch { payload, ..short.clone() }).into(),
            received: batch.received,
        };
        let record = encode(&long);
        assert!(record.len() < 200, "{}", record.len());
        assert_eq!(decode(&record), Ok(long));
        for len in 0..record.len() {
            assert!(decode(&record.slice(..len)).is_err(), "cut to {len}");
        }
    }

    #[test]
    fn the_bytes_are_pinned() {
        let producer = format!("{}{}", "01".repeat(16), "02".repeat(8));
        let hex = |entry: &TimestampedCommand| -> String {
            codec::hex(&encode(entry)).replace(&producer, " producer ")
        };
        assert_eq!(timestamped_commands().each_ref().map(hex), PINNED);
    }

    const PINNED: [&str; 10] = [
        "0101 producer 0701",
        "0102 producer ac0203a09c0180a0abfef9620500000000000000000000000000000000636f6e74656e74",
        "010a producer 07",
        "0106 producer 7370616e73",
        "01100473686f700601000204",
        "010e070000000000000000000000000000000473686f70ffffffffffffffffff010601010000000000000000000000000000000102000000000000000000000000000000010463617274",
        "010703030303030303030303030303030303",
        "01110473686f7006010101000000000000000000000000000000",
        "010901",
        "010d producer 0507",
    ];
}
