//! A real store as the core of the edges.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use parking_lot::Mutex;
use tributary_model::DeltaSet;
use tributary_proto::{Ack, ProducerId, ProducerMessage, ProposeError, ShardId, Shards};
use tributary_raft::ReplicatedStore;
use tributary_store::StoreHandle;
use tributary_time::Timestamp;

use crate::kit::place::NodeDisk;
use crate::kit::process::Task;

pub(crate) type Proposal = (ShardId, ProducerMessage);

/// A store that records what edges propose, and that a test can make unavailable.
pub(crate) struct Core {
    pub(crate) store: StoreHandle,
    is_silent: AtomicBool,
    proposed: Mutex<Vec<Proposal>>,
}

impl Core {
    pub(crate) async fn start(disk: &NodeDisk) -> (Arc<Core>, Task) {
        let opened = match disk {
            NodeDisk::Memory(disk) => ReplicatedStore::open_alone(disk, Default::default()).await,
            NodeDisk::Real(disk) => ReplicatedStore::open_alone(disk, Default::default()).await,
        };
        let (service, store) = opened.expect("a store opens");
        let core = Core { store, is_silent: false.into(), proposed: Mutex::default() };
        (Arc::new(core), Task::spawn(|stopped| service.run(stopped)))
    }

    pub(crate) fn set_silent(&self, is_silent: bool) {
        self.is_silent.store(is_silent, Relaxed);
    }

    /// What has been proposed while the core was available, in order.
    pub(crate) fn proposed(&self) -> Vec<Proposal> {
        self.proposed.lock().clone()
    }

    /// The content of all shards together.
    pub(crate) async fn content(&self) -> DeltaSet {
        let mut content = DeltaSet::default();
        for view in self.store.views() {
            content.merge(view.content().await.expect("the shard can be read"));
        }
        content
    }

    /// The completeness time of the shard that lags most.
    pub(crate) fn complete_to(&self) -> Timestamp {
        let views = self.store.views();
        let times =
            views.iter().map(|view| view.completeness().complete_to.unwrap_or(Timestamp::MIN));
        times.min().expect("there are shards")
    }

    /// Whether every shard waits for exactly these producers.
    pub(crate) fn waits_for(&self, producers: &BTreeSet<ProducerId>) -> bool {
        self.store.views().iter().all(|view| {
            let live = view.completeness().live;
            live.iter().map(|(producer, _)| *producer).collect::<BTreeSet<_>>() == *producers
        })
    }
}

#[async_trait]
impl Shards for Core {
    async fn count(&self) -> u16 {
        self.store.shards()
    }

    async fn propose(&self, shard: ShardId, entry: ProducerMessage) -> Result<Ack, ProposeError> {
        if self.is_silent.load(Relaxed) {
            return Err(ProposeError::Unavailable { shard, reason: "the test says so".into() });
        }
        self.proposed.lock().push((shard, entry.clone()));
        self.store.propose(shard, entry).await
    }
}
