//! A core as other nodes reach it, and how the first cores form a cluster.
//!
//! Each of them asks all others who they are. Once all have answered, they are the members of the new cluster. A core
//! remembers them, so that it never forms a second one.

use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_journal::disk::{DiskError, Files};
use tributary_link::LinkService;
use tributary_link::pki::PeerName;
use tributary_proto::link::{AnswerKind, CoreIdentity, CoreMember, Cores, Identify, RequestKind};

use crate::cluster::core_service::CoreService;
use crate::core_links::CoreLinks;

/// The first members of the cluster, as JSON.
const FILE: &str = "MEMBERS";
/// The folder of the shards. A core without members that has one has always been alone.
const SHARDS_DIR: &str = "shards";
const ASK_EVERY: Duration = Duration::from_millis(500);
const STARTING: &str = "this core is starting";
const LOG_EVERY: Duration = Duration::from_secs(30);

/// Answers other nodes from the moment when the core listens. Until its data is open, it only says who it is.
pub struct LinkedCore {
    node: u64,
    /// This core without its address, which only the others know.
    own: CoreMember,
    shards: u16,
    members: OnceLock<Cores>,
    service: OnceLock<CoreService>,
}

#[derive(Debug, Error)]
pub enum FormError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(
        "the file {FILE} in the data folder is damaged: copy it from another core of the cluster"
    )]
    Damaged,
    #[error(
        "the data folder belongs to a cluster of one core, and link.initial_members lists {listed}: start with an empty \
         folder, or empty the list"
    )]
    Alone { listed: usize },
    #[error(
        "the cluster of {address} was formed without this core, or with an earlier data folder of it: this release cannot \
         add cores to a cluster"
    )]
    FormedWithoutThis { address: String },
    #[error(
        "{address} has {shards} shards, and this core {own}: all cores need the same store.shards"
    )]
    OtherShards { address: String, shards: u32, own: u16 },
    #[error(
        "link.initial_members must list the address of each core once, and of this one too. Each core needs a certificate \
         with a name of its own, and a data folder that is no copy of another one"
    )]
    NotAmongThem,
}

/// Whether the data folder belongs to a cluster of several cores.
pub async fn has_peers(files: &dyn Files) -> Result<bool, FormError> {
    Ok(stored_members(files).await?.is_some_and(|members| members.len() > 1))
}

async fn stored_members(files: &dyn Files) -> Result<Option<Cores>, FormError> {
    let stored = files.read(FILE).await?;
    stored.map(|stored| serde_json::from_slice(&stored)).transpose().map_err(|_| FormError::Damaged)
}

impl LinkedCore {
    /// `name` is the name in the core's certificate, without `core/`.
    pub fn new(node: u64, name: &str, zone: &str, shards: u16) -> Arc<Self> {
        let own = CoreMember { address: String::new(), name: name.into(), zone: zone.into() };
        Arc::new(LinkedCore {
            node,
            own,
            shards,
            members: OnceLock::new(),
            service: OnceLock::new(),
        })
    }

    /// Answers all requests from now on.
    pub fn serve(&self, service: CoreService) {
        assert!(self.service.set(service).is_ok(), "a core has one service");
    }

    /// The first members of this core's cluster. A core without data forms one with the cores at `addresses`, and waits
    /// until all of them have answered.
    pub async fn first_members(
        &self,
        files: &dyn Files,
        links: &CoreLinks,
        addresses: &[String],
    ) -> Result<Cores, FormError> {
        let members = match stored_members(files).await? {
            Some(stored) => {
                self.check_unchanged(&stored, addresses);
                stored
            }
            None => {
                let has_data = !files.list(SHARDS_DIR).await?.is_empty();
                let members = match addresses.len() {
                    _ if has_data => self.alone(),
                    0 | 1 => self.alone(),
                    _ => self.find_others(links, addresses).await?,
                };
                let encoded =
                    serde_json::to_vec(&members).expect("text and numbers can be encoded");
                files.replace(FILE, encoded.into()).await?;
                members
            }
        };
        if members.len() == 1 && addresses.len() > 1 {
            return Err(FormError::Alone { listed: addresses.len() });
        }
        Ok(self.members.get_or_init(|| members).clone())
    }

    /// Warns of settings that have no effect after the cluster was formed.
    fn check_unchanged(&self, stored: &Cores, addresses: &[String]) {
        let formed_with: BTreeSet<_> = stored.values().map(|core| &core.address).collect();
        if addresses.len() > 1 && !formed_with.iter().copied().eq(BTreeSet::from_iter(addresses)) {
            warn!(
                ?formed_with,
                "link.initial_members has changed, which has no effect: this release cannot move cores to other addresses"
            );
        }
        if let Some(own) = stored.get(&self.node).filter(|own| own.zone != self.own.zone) {
            warn!(formed_with = own.zone, "link.zone has changed, which has no effect yet");
        }
    }

    fn alone(&self) -> Cores {
        [(self.node, self.own.clone())].into()
    }

    async fn find_others(
        &self,
        links: &CoreLinks,
        addresses: &[String],
    ) -> Result<Cores, FormError> {
        let mut log_next = Instant::now() + ASK_EVERY * 4;
        loop {
            let ask = |address: &String| {
                let address = address.clone();
                async move { (links.quick(&address).ask(Identify {}, Bytes::new()).await, address) }
            };
            let (mut found, mut problems) = (Cores::new(), Vec::new());
            for (answer, address) in join_all(addresses.iter().map(ask)).await {
                match answer {
                    Ok(CoreIdentity { shards, .. }) if shards != u32::from(self.shards) => {
                        return Err(FormError::OtherShards { address, shards, own: self.shards });
                    }
                    Ok(CoreIdentity { members, .. }) if !members.is_empty() => {
                        if members.contains_key(&self.node) {
                            return Ok(members);
                        }
                        return Err(FormError::FormedWithoutThis { address });
                    }
                    Ok(CoreIdentity { node, name, zone, .. }) => {
                        found.insert(node, CoreMember { address, name, zone });
                    }
                    Err(problem) => problems.push(format!("{address}: {problem}")),
                }
            }
            if problems.is_empty() {
                let names: HashSet<_> = found.values().map(|core| &core.name).collect();
                let is_complete = found.len() == addresses.len()
                    && names.len() == addresses.len()
                    && found.contains_key(&self.node);
                return if is_complete { Ok(found) } else { Err(FormError::NotAmongThem) };
            }
            if Instant::now() >= log_next {
                log_next = Instant::now() + LOG_EVERY;
                info!("waiting for the other cores of the new cluster: {}", problems.join("; "));
            }
            sleep(ASK_EVERY).await;
        }
    }
}

#[async_trait]
impl LinkService for LinkedCore {
    async fn answer(&self, peer: &PeerName, request: RequestKind, bulk: Bytes) -> AnswerKind {
        match (request, self.service.get()) {
            (RequestKind::Identify(_), _) => {
                let members = self.members.get().cloned().unwrap_or_default();
                let CoreMember { name, zone, .. } = self.own.clone();
                let shards = self.shards.into();
                AnswerKind::Identify(CoreIdentity { node: self.node, members, name, zone, shards })
            }
            (request, Some(service)) => service.answer(peer, request, bulk).await,
            // An edge goes on to the next core.
            (_, None) => match peer {
                PeerName::Edge(_) => AnswerKind::Elsewhere(STARTING.into()),
                PeerName::Core(_) => AnswerKind::Unavailable(STARTING.into()),
            },
        }
    }
}
