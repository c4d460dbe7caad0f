//! The entries of a shard's log. Its replicas apply the same entries in the same order.
//!
//! An entry has the commands that waited when it was proposed, so that they share one sync (group
//! commit). A delete is alone in its entry: the data that it hides is distinguished from later data
//! by the number of the entry.

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_proto::{Ack, ProposeError};
use tributary_wal::message::inflated_bytes;

use crate::command::{RuleWrite, ShardCommand, TimestampedCommand};
use crate::log_position::Leader;
use crate::shard::apply::log_record;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub leader: Leader,
    pub content: EntryContent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryContent {
    /// An entry without content, which a new leader proposes.
    Blank,
    /// The replicas of the shard, in the encoding of the `raft` crate.
    Membership(Bytes),
    /// The encoded commands of a shard. In the log of another state machine, these bytes are
    /// whatever that state machine applies.
    Commands(Bytes),
}

/// A shard's response to a command.
pub type CommandResponse = Result<Ack, ProposeError>;

const ENTRY_V1: u8 = 1;
const BLANK: u8 = 0;
const MEMBERSHIP: u8 = 1;
const COMMANDS: u8 = 2;

impl LogEntry {
    pub fn encode(&self) -> Bytes {
        let (kind, payload) = match &self.content {
            EntryContent::Blank => (BLANK, &Bytes::new()),
            EntryContent::Membership(members) => (MEMBERSHIP, members),
            EntryContent::Commands(commands) => (COMMANDS, commands),
        };
        let mut w = Writer::onto(Vec::with_capacity(32 + payload.len()));
        w.u8(ENTRY_V1);
        w.varint_u64(self.leader.term);
        w.varint_u64(self.leader.node);
        w.u8(kind);
        w.raw(payload);
        w.into_bytes().into()
    }

    pub fn decode(record: &Bytes) -> Result<Self, DecodeError> {
        let mut r = Reader::new(record);
        match r.u8()? {
            ENTRY_V1 => {}
            other => return Err(DecodeError::UnknownVersion(other)),
        }
        let leader = Leader { term: r.varint()?, node: r.varint()? };
        let kind = r.u8()?;
        let payload = record.slice(record.len() - r.left()..);
        let content = match kind {
            BLANK => EntryContent::Blank,
            MEMBERSHIP => EntryContent::Membership(payload),
            COMMANDS => EntryContent::Commands(payload),
            _ => return Err(DecodeError::Bad("kind of entry")),
        };
        Ok(LogEntry { leader, content })
    }

    /// The size of the entry's commands in bytes, once the batches of edges are decompressed.
    pub(crate) fn inflated_bytes(&self) -> usize {
        let EntryContent::Commands(commands) = &self.content else { return 0 };
        let mut r = Reader::new(commands);
        let records = std::iter::from_fn(|| r.bytes().ok());
        records.map(|record| inflated_bytes(record).max(record.len())).sum()
    }
}

/// Whether a command must have a log entry to itself, and cannot share one in a group commit. A
/// delete must, since the number of its entry separates the data that it hides from later data.
pub(crate) fn is_alone(command: &ShardCommand) -> bool {
    matches!(
        command,
        ShardCommand::DeleteCommand(_)
            | ShardCommand::ExpireSeries(_)
            | ShardCommand::SuspendProducers { .. }
            | ShardCommand::FromEvaluator { write: RuleWrite::Delete(_), .. }
    )
}

/// Adds a command to the content of an entry.
pub(crate) fn push_command(command: &TimestampedCommand, w: &mut Writer) {
    w.bytes(&log_record::encode(command));
}

pub(crate) fn decode_commands(encoded: &Bytes) -> Result<Vec<TimestampedCommand>, DecodeError> {
    let mut r = Reader::new(encoded);
    let mut commands = Vec::new();
    while !r.is_empty() {
        let length = r.bytes()?.len();
        let end = encoded.len() - r.left();
        commands.push(log_record::decode(&encoded.slice(end - length..end))?);
    }
    Ok(commands)
}

#[cfg(test)]
mod tests {
    use tributary_proto::{
        BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
    };

    use super::*;

    #[test]
    fn a_compressed_entry_counts_with_its_inflated_length() {
        let batch = DeltaBatch {
            producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) },
            shard: ShardId(0),
            seq: Seq(1),
            digest: Digest(0),
            watermark_ms: 0,
            payload: vec![0; 1 << 20].into(),
        };
        let command = ShardCommand::from(ProducerMessage::Batch(batch)).into();
        let mut w = Writer::new();
        for _ in 0..3 {
            push_command(&command, &mut w);
        }
        let content = EntryContent::Commands(w.into_bytes().into());
        let entry = LogEntry { leader: Leader { term: 1, node: 1 }, content };
        assert!(entry.encode().len() < 1000);
        assert_eq!(entry.inflated_bytes(), 3 << 20);
    }

    #[test]
    fn entries_round_trip() {
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) };
        let watermark = ProducerMessage::Watermark { producer, after: Seq(3), watermark_ms: 4 };
        let commands =
            [watermark, ProducerMessage::Close { producer, after: Seq(3) }].map(ShardCommand::from);
        let commands: Vec<TimestampedCommand> =
            commands.into_iter().map(TimestampedCommand::from).collect();
        let mut w = Writer::new();
        for command in &commands {
            push_command(command, &mut w);
        }
        let encoded = Bytes::from(w.into_bytes());
        assert_eq!(decode_commands(&encoded), Ok(commands));
        assert!(decode_commands(&encoded.slice(1..)).is_err());
        let members = Bytes::from_static(b"1 2 3");
        let leader = Leader { term: 300, node: u64::MAX };
        for content in [
            EntryContent::Blank,
            EntryContent::Membership(members),
            EntryContent::Commands(encoded),
        ] {
            let entry = LogEntry { leader, content };
            assert_eq!(LogEntry::decode(&entry.encode()), Ok(entry));
        }
        assert_eq!(
            LogEntry::decode(&Bytes::from_static(&[9])),
            Err(DecodeError::UnknownVersion(9))
        );
    }
}
