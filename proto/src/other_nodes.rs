//! The way to shards that a node cannot read itself.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use crate::ShardId;

/// Reads shards through other nodes. Requests and responses are encoded messages of
/// [`query`](crate::query).
#[async_trait]
pub trait OtherNodes: Send + Sync {
    /// The shards of which this node has no replica that follows the others.
    fn elsewhere(&self) -> Vec<ShardId>;

    /// Asks few nodes that together have the shards. This returns soon, also if some do not
    /// respond.
    async fn find(&self, shards: Vec<ShardId>, request: Bytes) -> FoundNodes;

    /// The longest round trip to another node that runs, if there is any.
    fn round_trip(&self) -> Option<Duration>;

    /// Asks each other node for the shards that it leads. Returns the responses of those whose
    /// replicas have all that the ones of this node have.
    async fn share(&self, request: Bytes) -> Vec<NodeResponse>;

    /// Asks a node that was found. Its response may take long.
    async fn ask(&self, node: u64, shards: &[ShardId], request: Bytes) -> Result<Bytes, String>;

    /// Reports that a node sent a response that cannot be decoded or does not fit the request.
    /// `what` describes the response.
    fn report_violation(&self, node: u64, what: &str);
}

#[derive(Debug, Default)]
pub struct FoundNodes {
    pub parts: Vec<NodeResponse>,
    /// The shards for which no node has responded.
    pub missing: Vec<ShardId>,
    /// Why.
    pub reason: String,
}

/// The response of a node about some shards.
#[derive(Debug)]
pub struct NodeResponse {
    pub node: u64,
    pub shards: Vec<ShardId>,
    pub answer: Bytes,
}
