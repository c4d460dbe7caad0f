//! The messages that a source counts together.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tributary_model::Signal;
use tributary_receivers::SourceOffset;

/// Identifies a Kafka partition by the signal whose topic it belongs to, and by its number.
pub(crate) type Partition = (Signal, i32);

/// The Kafka messages that were read together and are not counted yet, by partition.
pub(crate) type Round = BTreeMap<Partition, VecDeque<Message>>;

pub(crate) struct Message {
    pub(crate) offset: SourceOffset,
    /// The message's payload, or `None` if the client cannot decompress its batch.
    pub(crate) body: Option<Bytes>,
}
