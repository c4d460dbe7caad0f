//! The messages that a source counts together.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use tributary_model::Signal;
use tributary_receivers::SourceOffset;

/// The signal of a topic, and the number of one of its partitions.
pub(crate) type Partition = (Signal, i32);

/// The messages that were read and not yet counted.
pub(crate) type Round = BTreeMap<Partition, VecDeque<Message>>;

pub(crate) struct Message {
    pub(crate) offset: SourceOffset,
    /// The message's payload, or `None` if the client cannot decompress its batch.
    pub(crate) body: Option<Bytes>,
}
