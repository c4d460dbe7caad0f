//! Reads some shards of one store as if other cores had them, through the real messages.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tributary_proto::{FoundNodes, NodeResponse, OtherNodes, ShardId};

use crate::Reader;

pub(super) struct OtherCores {
    reader: Reader,
    /// The number of cores, including the one that runs the queries.
    cores: u16,
    /// Whether a request is lost now and then, beginning with the first.
    loses_requests: bool,
    /// A response that replaces the real one for each request after the opening request.
    pub(super) forged: Option<Bytes>,
    /// How often the shards were opened.
    pub(super) opened: AtomicUsize,
    /// The number of requests that followed the opening ones.
    pub(super) asked: AtomicUsize,
    pub(super) violations: AtomicUsize,
}

impl OtherCores {
    pub(super) fn new(reader: &Reader, cores: u16) -> Self {
        OtherCores {
            reader: reader.clone(),
            cores,
            loses_requests: false,
            forged: None,
            opened: 0.into(),
            asked: 0.into(),
            violations: 0.into(),
        }
    }

    /// A reader of three cores that loses a request now and then.
    pub(super) fn losing_requests(reader: &Reader) -> Reader {
        let others = OtherCores { loses_requests: true, ..OtherCores::new(reader, 3) };
        reader.clone().with_others(Arc::new(others))
    }

    /// A reader of five cores that loses no requests.
    pub(super) fn without_losses(reader: &Reader) -> Reader {
        reader.clone().with_others(Arc::new(OtherCores::new(reader, 5)))
    }

    /// The number of the core that has a shard. Core 0 runs the queries.
    fn core(&self, shard: ShardId) -> u64 {
        (shard.0 % self.cores).into()
    }
}

#[async_trait]
impl OtherNodes for OtherCores {
    fn elsewhere(&self) -> Vec<ShardId> {
        let shards = (0..self.reader.environment.store.shards()).map(ShardId);
        shards.filter(|shard| self.core(*shard) != 0).collect()
    }

    async fn find(&self, shards: Vec<ShardId>, request: Bytes) -> FoundNodes {
        self.opened.fetch_add(1, Ordering::Relaxed);
        let mut by_core = BTreeMap::<_, Vec<_>>::new();
        for shard in shards {
            by_core.entry(self.core(shard)).or_default().push(shard);
        }
        let mut found = FoundNodes::default();
        for (node, shards) in by_core {
            let answer = self.reader.answer_node(&shards, &request).await.expect("answers");
            found.parts.push(NodeResponse { node, shards, answer: answer.into() });
        }
        found
    }

    fn round_trip(&self) -> Option<Duration> {
        None
    }

    async fn share(&self, _: Bytes) -> Vec<NodeResponse> {
        Vec::new()
    }

    async fn ask(&self, node: u64, shards: &[ShardId], request: Bytes) -> Result<Bytes, String> {
        assert!(shards.iter().all(|shard| self.core(*shard) == node));
        if let Some(forged) = &self.forged {
            return Ok(forged.clone());
        }
        if self.asked.fetch_add(1, Ordering::Relaxed).is_multiple_of(17) && self.loses_requests {
            return Err("it was killed".into());
        }
        self.reader.answer_node(shards, &request).await.map(Bytes::from)
    }

    fn report_violation(&self, _: u64, _: &str) {
        self.violations.fetch_add(1, Ordering::Relaxed);
    }
}
