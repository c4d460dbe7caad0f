//! The file `NODE` in a core's data folder: the core's id, and the latest membership that it knows.
//!
//! A core draws its id when it starts with an empty folder. So a core whose disk was lost comes
//! back with a new id: the others must not believe that it still has what it had acknowledged.

use std::sync::Arc;

use parking_lot::Mutex;
use tracing::warn;
use tributary_access::stored::Stored;
use tributary_disk::Disk;
use tributary_metadata::Membership;

pub(crate) const NODE_FILE: &str = "NODE";

pub(crate) struct NodeFile {
    pub(crate) disk: Arc<dyn Disk>,
    record: Mutex<NodeRecord>,
    /// Held while the file is written, so that no change is lost.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct NodeRecord {
    pub(crate) id: u64,
    /// The latest saved membership, or `None` until the core belongs to a cluster.
    pub(crate) membership: Option<Membership>,
    /// Whether the core bootstraps its cluster, and still has to create the first, empty replicas.
    /// It must never do that again, since it would forget its votes.
    pub(crate) lacks_first_replicas: bool,
    /// The addresses of the cluster that has replaced this core, until the core has joined it
    /// again.
    pub(crate) former_peers: Vec<String>,
}

tributary_access::stored_struct!(NodeRecord { id, membership, lacks_first_replicas, former_peers });

impl NodeFile {
    /// Wraps the file without reading or writing it. `record` must be what the file holds, unless
    /// an `update` follows.
    pub(crate) fn new(disk: Arc<dyn Disk>, record: NodeRecord) -> Arc<Self> {
        Arc::new(NodeFile {
            disk,
            record: Mutex::new(record),
            writing: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn record(&self) -> NodeRecord {
        self.record.lock().clone()
    }

    /// Saves a newer membership. If that fails, the old one does no harm, unless it makes the core
    /// believe after a restart that it is alone. Only then is the error returned.
    pub(crate) async fn save_membership(
        &self,
        membership: &Membership,
    ) -> tributary_disk::Result<()> {
        let saved = self.update(|record| {
            // An operator may have forced a new cluster, which this process does not use yet.
            if record.membership.as_ref().is_none_or(|saved| saved.version < membership.version) {
                record.membership = Some(membership.clone());
            }
        });
        let Err(error) = saved.await else { return Ok(()) };
        warn!(%error, "the list of the cluster's cores cannot be saved");
        let is_alone = self.record().membership.is_none_or(|saved| saved.cores.len() == 1);
        if is_alone { Err(error) } else { Ok(()) }
    }

    /// Changes the file. `record` returns the change only once it is durable.
    pub(crate) async fn update(
        &self,
        change: impl FnOnce(&mut NodeRecord),
    ) -> tributary_disk::Result<()> {
        let _writing = self.writing.lock().await;
        let mut record = self.record();
        change(&mut record);
        self.disk.replace(NODE_FILE, record.encode()).await?;
        *self.record.lock() = record;
        Ok(())
    }
}
