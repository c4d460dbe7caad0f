//! The offsets up to which an edge has counted the partitions of Kafka (decision 0062).

use std::collections::BTreeMap;

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_time::Timestamp;

/// The most partitions that an edge remembers. Beyond it, the one whose last message is oldest is
/// forgotten.
const MAX_PARTITIONS: usize = 4096;

/// The position of a message in a Kafka partition, or of the last of some consecutive messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceOffset {
    /// A hash of the source's name, the topic and the partition's number.
    pub partition: u64,
    pub offset: u64,
    /// The latest timestamp of the messages. A topic that is created again repeats the offsets, but
    /// with later timestamps.
    pub time: Timestamp,
}

/// For each Kafka partition, the position of the last message that the edge has counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceOffsets(BTreeMap<u64, SourceOffset>);

impl SourceOffset {
    /// Advances a partition's position to `next`. The result has the offset of `next`, and the
    /// later of both timestamps.
    #[must_use]
    pub fn followed_by(self, next: SourceOffset) -> Self {
        SourceOffset { time: self.time.max(next.time), ..next }
    }

    pub fn encode(&self, w: &mut Writer) {
        w.fixed(self.partition.to_le_bytes());
        w.varint_u64(self.offset);
        w.signed(self.time.as_ms());
    }

    pub fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(SourceOffset {
            partition: u64::from_le_bytes(r.fixed()?),
            offset: r.varint()?,
            time: Timestamp::from_ms(r.signed()?),
        })
    }
}

impl SourceOffsets {
    pub fn has_counted(&self, message: SourceOffset) -> bool {
        let end = self.0.get(&message.partition);
        end.is_some_and(|end| message.offset <= end.offset && message.time <= end.time)
    }

    /// Returns the position that the partition of `next` will have once the messages up to `next`
    /// are counted. It stores nothing.
    pub fn followed_by(&self, next: SourceOffset) -> SourceOffset {
        self.0.get(&next.partition).map_or(next, |end| end.followed_by(next))
    }

    pub fn iter(&self) -> impl Iterator<Item = SourceOffset> {
        self.0.values().copied()
    }
}

impl Extend<SourceOffset> for SourceOffsets {
    fn extend<I: IntoIterator<Item = SourceOffset>>(&mut self, counted: I) {
        for next in counted {
            if self.0.len() >= MAX_PARTITIONS && !self.0.contains_key(&next.partition) {
                let oldest = self.iter().min_by_key(|end| end.time).expect("there are many");
                self.0.remove(&oldest.partition);
            }
            self.0.insert(next.partition, self.followed_by(next));
        }
    }
}
