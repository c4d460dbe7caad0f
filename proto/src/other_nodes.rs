//! The way to shards that a node cannot read itself.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;

use crate::ShardId;

/// Reads shards through other nodes. Requests and responses are encoded messages of
/// [`query`](crate::query).
#[async_trait]
pub trait OtherNodes: Send + Sync {
    /// The shards for which this node has no caught-up replica, so that it has to read them through
    /// other nodes.
    fn elsewhere(&self) -> Vec<ShardId>;

    /// Sends `request` to as few nodes as together have the shards, and returns their responses. It
    /// returns soon, even if some nodes do not respond.
    async fn find(&self, shards: Vec<ShardId>, request: Bytes) -> FoundNodes;

    /// The longest round trip to another node that is up, if there is any.
    fn round_trip(&self) -> Option<Duration>;

    /// Sends `request` to each other node for the shards that it leads. Returns the responses of
    /// those nodes whose replicas have applied at least as much as this node's.
    async fn share(&self, request: Bytes) -> Vec<NodeResponse>;

    /// Sends a further request about `shards` to a node that [`OtherNodes::find`] has returned. The
    /// response may take long.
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
    /// Why no node has responded for the `missing` shards.
    pub reason: String,
}

/// The response of a node about some shards.
#[derive(Debug)]
pub struct NodeResponse {
    pub node: u64,
    pub shards: Vec<ShardId>,
    pub answer: Bytes,
}
