//! A core from its start until its data is open: it finds its cluster, and checks that it may take
//! part.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{join_all, select_ok};
use rand::random;
use tokio::time::{Instant, sleep};
use tracing::info;
use tributary_access::stored::Stored;
use tributary_disk::{Disk, Files};
use tributary_link::{LinkError, LinkService, PeerIdentity};
use tributary_metadata::{Departure, Membership, RestoredState};
use tributary_proto::link::{CoreIdentity, Join, RequestKind, ResponseKind};
use tributary_runtime::ClusterClock;
use tributary_store::Store;
use tributary_tls::pki::PeerName;
use tributary_wal::message::{inflated_bundle_bytes, inflated_bytes};
use tributary_wal::packed_bundle::UNPACKED_MESSAGE_BYTES;

use crate::adapter::metadata_replica::{METADATA_FILE, RULE_STATES_FILE};
use crate::cluster::membership_error::MembershipError;
use crate::node::core_links::{CoreLinks, RESPONSE_TIMEOUT};
use crate::node::node_file::{NODE_FILE, NodeFile, NodeRecord};
use crate::node::options::CoreOptions;
use crate::node::raft_node::RaftNode;
use crate::node::restore_file::{RESTORE_FILE, read_restore_file};

const STARTING: &str = "this core is starting";
/// The backoff between two attempts to join.
const JOIN_BACKOFF: Duration = Duration::from_millis(200);
/// The interval between two log lines about failed attempts to join.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The link service of a core, which serves other nodes as soon as the core listens. Until the
/// core's data is open, it only responds with its identity.
pub struct LinkedCore {
    id: u64,
    /// A random number that tells this process from another one with the same core id.
    boot: u64,
    options: CoreOptions,
    links: Option<CoreLinks>,
    file: Arc<NodeFile>,
    service: OnceLock<Box<dyn LinkService>>,
}

impl LinkedCore {
    /// Reads the core's id, or draws one. A core that its cluster has replaced deletes its old
    /// replicas first.
    pub async fn open(
        disk: Arc<dyn Disk>,
        mut options: CoreOptions,
        links: Option<CoreLinks>,
    ) -> Result<Arc<Self>, MembershipError> {
        let stored: Option<NodeRecord> = match disk.read(NODE_FILE).await? {
            Some(stored) => Some(Stored::decode(&stored).ok_or(MembershipError::Damaged)?),
            None if disk.read(METADATA_FILE).await?.is_some() => {
                return Err(MembershipError::Damaged);
            }
            None => None,
        };
        let mut new =
            stored.is_none().then(|| NodeRecord { id: random(), ..NodeRecord::default() });
        if let Some(NodeRecord { id, membership: Some(membership), .. }) = &stored {
            if links.is_none() && !membership.cores.keys().eq([id]) {
                return Err(MembershipError::NeedsLink);
            }
            match check_membership(*id, &options, membership) {
                Err(MembershipError::Replaced) => {
                    info!(
                        "the cluster has replaced this core, which deletes its old replicas and joins under a new id"
                    );
                    disk.remove(METADATA_FILE).await?;
                    disk.remove(RULE_STATES_FILE).await?;
                    Store::erase(&*disk).await?;
                    let former_peers =
                        membership.staying().map(|(_, core)| core.address.clone()).collect();
                    new = Some(NodeRecord { id: random(), former_peers, ..NodeRecord::default() });
                }
                checked => checked?,
            }
        }
        let file = NodeFile::new(disk, stored.unwrap_or_default());
        if let Some(new) = new {
            file.update(|record| *record = new).await?;
        }
        let NodeRecord { id, mut former_peers, .. } = file.record();
        options.bootstraps &= former_peers.is_empty();
        former_peers.retain(|address| !options.peers.contains(address));
        options.peers.extend(former_peers);
        Ok(Arc::new(LinkedCore {
            id,
            boot: random(),
            options,
            links,
            file,
            service: OnceLock::new(),
        }))
    }

    /// Whether a core has ever started from a data folder.
    pub async fn has_started(files: &dyn Files) -> tributary_disk::Result<bool> {
        Ok(files.read(NODE_FILE).await?.is_some())
    }

    /// Prepares an empty data folder, so that the core that starts from it restores a cluster.
    pub async fn prepare_restore(
        files: &dyn Files,
        state: &RestoredState,
    ) -> tributary_disk::Result<()> {
        files.replace(RESTORE_FILE, state.encode()).await
    }

    /// Finds the core's cluster. A core without data waits until it has joined or bootstrapped one.
    /// The link must answer meanwhile.
    pub async fn join(&self, clock: Arc<ClusterClock>) -> Result<Arc<RaftNode>, MembershipError> {
        let mut membership = match self.file.record().membership {
            Some(membership) => membership,
            None => Box::pin(self.find_cluster()).await?,
        };
        if let Some(links) = &self.links {
            if let Some(newer) = self.newer_membership(links, &membership).await? {
                membership = newer;
                self.file.save_membership(&membership).await?;
            }
            check_membership(self.id, &self.options, &membership)?;
            self.check_no_twin(links, &membership.cores[&self.id].address).await?;
        }
        Ok(RaftNode::new(
            self.id,
            self.options.clone(),
            membership,
            Some(self.file.clone()),
            self.links.clone(),
            clock,
        ))
    }

    /// Passes all further requests to `service`, once the core's data is open.
    pub fn serve(&self, service: impl LinkService) {
        assert!(self.service.set(Box::new(service)).is_ok(), "a core has one service");
    }

    async fn find_cluster(&self) -> Result<Membership, MembershipError> {
        let id = self.id;
        let options = &self.options;
        let record = match &self.links {
            Some(links) if !options.bootstraps => NodeRecord {
                id,
                membership: Some(self.ask_to_join(links).await?),
                ..NodeRecord::default()
            },
            _ => {
                let membership = match read_restore_file(&*self.file.disk).await? {
                    Some(restored) => restored.membership(id, options.member()),
                    None => {
                        Membership::first(id, options.member(), options.shards, options.settings)
                    }
                };
                NodeRecord {
                    id,
                    membership: Some(membership),
                    lacks_first_replicas: true,
                    ..NodeRecord::default()
                }
            }
        };
        self.file.update(|stored| *stored = record).await?;
        Ok(self.file.record().membership.expect("it was just written"))
    }

    /// Asks the peers until one of them has added this core to the membership.
    async fn ask_to_join(&self, links: &CoreLinks) -> Result<Membership, MembershipError> {
        let peers = &self.options.peers;
        let mut log_next = Instant::now() + LOG_EVERY;
        loop {
            let mut problems = Vec::new();
            let found =
                join_all(peers.iter().map(|address| links.identify(address)).collect::<Vec<_>>())
                    .await;
            for (address, core) in peers.iter().zip(found) {
                if let Err(problem) = core {
                    problems.push(problem.to_string());
                    continue;
                }
                let join = Join { node: self.id, member: Some(self.options.member()) };
                match links.to(address, RESPONSE_TIMEOUT).ask(join, Bytes::new()).await {
                    Ok(membership) => match Stored::decode(&membership) {
                        Some(membership) => return Ok(membership),
                        None => problems.push(format!(
                            "{address} has sent a membership list that cannot be read"
                        )),
                    },
                    Err(LinkError::Rejected(reason)) => {
                        return Err(MembershipError::Refused(reason));
                    }
                    Err(error) => problems.push(format!("{address}: {error}")),
                }
            }
            if Instant::now() >= log_next {
                log_next = Instant::now() + LOG_EVERY;
                info!("this core cannot join its cluster yet: {}", problems.join("; "));
            }
            sleep(JOIN_BACKOFF).await;
        }
    }

    /// Returns the membership of the first other core that responds, if it is newer. The core does
    /// not wait for one to come up.
    async fn newer_membership(
        &self,
        links: &CoreLinks,
        own: &Membership,
    ) -> Result<Option<Membership>, MembershipError> {
        let others =
            own.cores.iter().filter(|(id, _)| **id != self.id).map(|(_, core)| &core.address);
        let asked: Vec<_> = others
            .chain(&self.options.peers)
            .cloned()
            .map(|address| self.membership_at(address, links, own).boxed())
            .collect();
        if asked.is_empty() {
            return Ok(None);
        }
        match select_ok(asked).await {
            Ok(((address, membership), _)) if membership.cluster != own.cluster => {
                Err(MembershipError::OtherCluster { address })
            }
            Ok(((_, membership), _)) => {
                Ok((membership.version > own.version).then_some(membership))
            }
            Err(()) => Ok(None),
        }
    }

    /// Asks the core at `address` for its membership, and returns that with the address.
    async fn membership_at(
        &self,
        address: String,
        links: &CoreLinks,
        own: &Membership,
    ) -> Result<(String, Membership), ()> {
        let core =
            links.identify(&address).await.ok().filter(|core| core.node != self.id).ok_or(())?;
        let membership: Membership = Stored::decode(&core.membership).ok_or(())?;
        // The address of a former core may belong to a stranger by now, which must not keep the
        // others from starting.
        if membership.cluster == own.cluster || own.cores.len() == 1 {
            Ok((address, membership))
        } else {
            Err(())
        }
    }

    /// Fails if another process has the core's id at its `known` address.
    async fn check_no_twin(&self, links: &CoreLinks, known: &str) -> Result<(), MembershipError> {
        match links.identify(known).await {
            Ok(core) if core.node == self.id && core.boot != self.boot => {
                Err(MembershipError::Twin { address: known.to_owned() })
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn identity(&self) -> CoreIdentity {
        let membership = self.file.record().membership.as_ref().map(Stored::encode);
        CoreIdentity { node: self.id, boot: self.boot, membership: membership.unwrap_or_default() }
    }
}

#[async_trait]
impl LinkService for LinkedCore {
    fn core_id(&self) -> u64 {
        self.id
    }

    fn is_removed(&self, peer: &PeerIdentity) -> bool {
        self.service.get().is_some_and(|service| service.is_removed(peer))
    }

    fn inflated_bytes(&self, request: &RequestKind, bulk: &[u8]) -> usize {
        match request {
            RequestKind::Propose(_) => inflated_bytes(bulk),
            RequestKind::ProposeBundle(bundle) if bundle.is_packed => {
                bundle.shards.len() * UNPACKED_MESSAGE_BYTES
            }
            RequestKind::ProposeBundle(bundle) => inflated_bundle_bytes(bulk, bundle.shards.len()),
            _ => 0,
        }
    }

    async fn answer(&self, peer: &PeerIdentity, request: RequestKind, bulk: Bytes) -> ResponseKind {
        match (&peer.name, request, self.service.get()) {
            (PeerName::Core(_), RequestKind::Identify(_), _) => {
                ResponseKind::Identify(self.identity())
            }
            (_, request, Some(service)) => service.answer(peer, request, bulk).await,
            // An edge then tries the next core.
            (PeerName::Edge(_), _, None) => ResponseKind::Elsewhere(STARTING.into()),
            (PeerName::Core(_), _, None) => ResponseKind::Unavailable(STARTING.into()),
        }
    }
}

/// Checks that the membership includes this core and allows its build.
pub(super) fn check_membership(
    id: u64,
    options: &CoreOptions,
    membership: &Membership,
) -> Result<(), MembershipError> {
    options.levels.check("this core", membership.level)?;
    let name = &options.name;
    match (membership.cores.get(&id), membership.departures.get(&id)) {
        // A single core may change its name, as it does between `tributary dev` and
        // `tributary core`.
        (Some(own), _) if own.name != *name && membership.cores.len() > 1 => {
            Err(MembershipError::FolderOfOther { owner: own.name.clone(), name: name.clone() })
        }
        (None, Some(Departure::JournalSent)) => Err(MembershipError::Drained),
        (None, _) if membership.id_of(name).is_some() => Err(MembershipError::NameTaken),
        _ if membership.has_revoked(&options.key) => Err(MembershipError::Removed),
        (Some(_), _) => Ok(()),
        (None, _) => Err(MembershipError::Replaced),
    }
}
