//! Reading shards through other cores: which of them to ask, and what to do when one does not
//! respond.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tracing::instrument;
use tributary_proto::link::{ReadOutcome, ReadShards, ShardList};
use tributary_proto::{FoundNodes, NodeResponse, OtherNodes, ShardId};

use crate::cluster::handle::Cluster;
use crate::error::ReplicationError;
use crate::node::peer::Traffic;

/// Serves other cores' requests for the data of this one's shards.
#[async_trait]
pub trait ShardReader: Send + Sync + 'static {
    async fn read(&self, shards: Vec<ShardId>, request: Bytes) -> Result<Bytes, ReplicationError>;
}

/// Reads through other cores the shards for which this core has no caught-up replica.
pub struct ShardReads {
    cluster: Cluster,
    /// For each core that did not respond, the time until which it is asked only if there is no
    /// other one.
    avoided: Mutex<HashMap<u64, Instant>>,
}

const AVOIDED_FOR: Duration = Duration::from_secs(5);

impl ShardReads {
    pub fn new(cluster: Cluster) -> Arc<Self> {
        Arc::new(ShardReads { cluster, avoided: Mutex::default() })
    }

    /// Assigns the shards to as few cores as it can, and never a shard to a core if that pair is in
    /// `failed`. A shard for which no core is left is omitted.
    fn choose(
        &self,
        shards: &[ShardId],
        failed: &HashSet<(u64, ShardId)>,
    ) -> Vec<(u64, Vec<ShardId>)> {
        let avoided = self.avoided();
        let cores = self.cluster.other_cores();
        let holders: HashMap<_, _> = shards
            .iter()
            .map(|shard| (*shard, self.cluster.groups.for_shard(*shard).other_holders()))
            .collect();
        let mut parts = Vec::new();
        let mut left = shards.to_vec();
        for spared in [&avoided, &HashSet::new()] {
            loop {
                let usable = cores.iter().copied().filter(|id| !spared.contains(id));
                let held_by = |id: u64| -> Vec<ShardId> {
                    let is_held = |shard: &&ShardId| {
                        holders[*shard].contains(&id) && !failed.contains(&(id, **shard))
                    };
                    left.iter().filter(is_held).copied().collect()
                };
                let best = usable.map(|id| (id, held_by(id))).max_by_key(|(_, part)| part.len());
                let Some((core, part)) = best.filter(|(_, part)| !part.is_empty()) else { break };
                left.retain(|shard| !part.contains(shard));
                parts.push((core, part));
            }
        }
        parts
    }

    /// The cores that have failed lately, or are down, slow or stopping.
    fn avoided(&self) -> HashSet<u64> {
        let mut failed = self.avoided.lock();
        failed.retain(|_, until| *until > Instant::now());
        let node = &self.cluster.node;
        let is_unfit = |core: &u64| {
            node.is_avoided(*core)
                || node.peer_report(*core).is_none_or(|report| report.is_stopping)
        };
        self.cluster
            .other_cores()
            .into_iter()
            .filter(is_unfit)
            .chain(failed.keys().copied())
            .collect()
    }

    fn avoid(&self, core: u64) {
        let until = Instant::now() + AVOIDED_FOR;
        self.avoided.lock().insert(core, until);
    }
}

#[async_trait]
impl OtherNodes for ShardReads {
    fn elsewhere(&self) -> Vec<ShardId> {
        let shards = (0..self.cluster.store.shards()).map(ShardId);
        shards.filter(|shard| !self.cluster.groups.is_current(*shard)).collect()
    }

    async fn find(&self, mut shards: Vec<ShardId>, request: Bytes) -> FoundNodes {
        let mut found = FoundNodes::default();
        let mut failed = HashSet::new();
        found.reason = "no other core has a replica".into();
        while !shards.is_empty() {
            let parts = self.choose(&shards, &failed);
            if parts.is_empty() {
                found.missing = shards;
                break;
            }
            let reads = parts.into_iter().map(|(core, part)| {
                let request = request.clone();
                async move {
                    // The first response to a query needs no search, so a core that takes this long
                    // is gone.
                    let answer = timeout(
                        self.cluster.node.election_timeout(),
                        self.read(core, &part, Vec::new(), request),
                    )
                    .await;
                    let answer = answer.unwrap_or_else(|_| {
                        Err(ReadFailure::Failed("it does not answer".to_owned()))
                    });
                    (core, part, answer)
                }
            });
            for (core, part, answer) in join_all(reads).await {
                match answer {
                    Ok(answer) => {
                        shards.retain(|shard| !part.contains(shard));
                        found.parts.push(NodeResponse { node: core, shards: part, answer });
                    }
                    Err(refusal) => {
                        let (lacking, error) = match refusal {
                            ReadFailure::LagsIn(shards) => (shards, "it is lagging".to_owned()),
                            ReadFailure::Failed(error) => {
                                self.avoid(core);
                                (part, error)
                            }
                        };
                        let name = self.cluster.node.membership().name(core);
                        found.reason = format!("{name}: {error}");
                        failed.extend(lacking.into_iter().map(|shard| (core, shard)));
                    }
                }
            }
        }
        found
    }

    fn round_trip(&self) -> Option<Duration> {
        let running =
            self.cluster.other_cores().into_iter().filter(|core| self.cluster.is_up(*core));
        running.filter_map(|core| self.cluster.round_trip(core)).max()
    }

    /// Sends the request to each other core that is not avoided, for the shards that it leads, and
    /// returns the responses that arrive in time. The leaderships are spread evenly and seldom
    /// move, so the caches of a core hold only a part of its shards.
    async fn share(&self, request: Bytes) -> Vec<NodeResponse> {
        let cluster = &self.cluster;
        let avoided = self.avoided();
        let mut by_leader = BTreeMap::<u64, Vec<ShardId>>::new();
        for shard in (0..cluster.store.shards()).map(ShardId) {
            if let Some(leader) = cluster.leader(shard)
                && leader != cluster.id()
                && !avoided.contains(&leader)
            {
                by_leader.entry(leader).or_default().push(shard);
            }
        }
        let request = &request;
        let reads = by_leader.into_iter().map(|(node, shards)| async move {
            let entries = shards
                .iter()
                .map(|shard| cluster.applied_entries((*shard).into()).unwrap_or(0))
                .collect();
            let read = self.read(node, &shards, entries, request.clone());
            let answer = timeout(cluster.node.election_timeout(), read).await;
            if let Err(_) | Ok(Err(ReadFailure::Failed(_))) = answer {
                self.avoid(node);
            }
            Some(NodeResponse { answer: answer.ok()?.ok()?, node, shards })
        });
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn ask(&self, core: u64, shards: &[ShardId], request: Bytes) -> Result<Bytes, String> {
        self.read(core, shards, Vec::new(), request).await.map_err(|refusal| match refusal {
            ReadFailure::LagsIn(_) => "it is lagging".into(),
            ReadFailure::Failed(error) => {
                self.avoid(core);
                error
            }
        })
    }

    fn report_violation(&self, core: u64, what: &str) {
        self.cluster.node.report_protocol_error(core, what);
    }
}

/// Why a core did not respond to a query.
enum ReadFailure {
    /// The core is lagging in these shards, and could serve the others.
    LagsIn(Vec<ShardId>),
    Failed(String),
}

impl ShardReads {
    #[instrument(
        target = "tributary::query",
        name = "read_from_core",
        level = "debug",
        skip_all,
        fields(core = core, shards = shards.len())
    )]
    async fn read(
        &self,
        core: u64,
        shards: &[ShardId],
        entries: Vec<u64>,
        request: Bytes,
    ) -> Result<Bytes, ReadFailure> {
        let shards = shards.iter().map(|shard| shard.0.into()).collect();
        match self
            .cluster
            .node
            .ask(core, Traffic::Bulk, ReadShards { shards, entries }, request)
            .await
        {
            Ok(ReadOutcome::Data(answer)) => Ok(answer),
            Ok(ReadOutcome::LagsIn(ShardList { shards })) => {
                Err(ReadFailure::LagsIn(shards.into_iter().map(|id| ShardId(id as u16)).collect()))
            }
            Err(error) => Err(ReadFailure::Failed(error.to_string())),
        }
    }
}
