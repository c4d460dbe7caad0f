//! A core's port for other nodes, which opens before its data: the first cores of a cluster have to find each other.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use rand::Rng;
use tracing::info;
use tributary_journal::DataDir;
use tributary_journal::disk::real::RealDisk;
use tributary_link::pki::PeerName;
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, LinkServer};
use tributary_raft::{GroupNode, LinkedCore, PeerLinks, node_id};

use super::Options;
use super::ports::loopback;
use super::stages::Stage;
use crate::{config, ctl};

/// The data folder, locked for this process.
pub(super) struct DataFolder {
    pub(super) disk: Arc<RealDisk>,
    pub(super) lock: DataDir,
    /// The node's id, which the folder keeps.
    pub(super) node: u64,
}

impl DataFolder {
    pub(super) async fn open(options: &Options) -> Result<Self> {
        let folder = || format!("cannot open the data folder {}", options.data.display());
        let disk = RealDisk::open(options.data.clone(), options.config.edge.disk());
        let disk = Arc::new(disk.with_context(folder)?);
        let lock = DataDir::take(&*disk).await.with_context(folder)?;
        let node = node_id(&*disk, rand::thread_rng().r#gen()).await.with_context(folder)?;
        Ok(DataFolder { disk, lock, node })
    }
}

pub(super) struct CoreLink {
    identity: Identity,
    endpoint: Endpoint,
    initial_members: Vec<String>,
    zone: String,
}

pub(super) struct RunningLink {
    /// The core's name in its certificate.
    pub(super) name: String,
    pub(super) core: Arc<LinkedCore>,
    pub(super) stage: Stage,
}

impl CoreLink {
    pub(super) fn listen(link: &config::Link, port: u16) -> Result<Self> {
        let identity = ctl::identity(Path::new(&link.certificates))?;
        if !matches!(identity.name(), PeerName::Core(_)) {
            bail!(
                "the certificate is that of {}, and a core needs one of core/NAME",
                identity.name()
            );
        }
        let endpoint = Endpoint::server(identity.server_config(), loopback(port))
            .with_context(|| format!("cannot listen on UDP port {port} for other nodes"))?;
        let (initial_members, zone) = (link.initial_members.clone(), link.zone.clone());
        Ok(CoreLink { identity, endpoint, initial_members, zone })
    }

    /// Finds out which cores are the members of the groups. If this core forms a new cluster, it waits for the others.
    pub(super) async fn join(
        self,
        folder: &DataFolder,
        shards: u16,
    ) -> Result<(GroupNode, Option<RunningLink>)> {
        let CoreLink { identity, endpoint, initial_members, zone } = self;
        let PeerName::Core(short_name) = identity.name() else {
            unreachable!("`listen` checks it")
        };
        let core = LinkedCore::new(folder.node, (short_name, &zone), shards);
        let mut stage = Stage::new();
        let server = LinkServer::new(endpoint.clone(), core.clone());
        stage.spawn("the link", server.run(stage.shutdown()));
        let name = identity.name().clone();
        let links = PeerLinks::new(endpoint, identity);
        let cores = core.first_members(&*folder.disk, &links, &initial_members).await?;
        info!(%name, cores = cores.len(), "this core belongs to a cluster");
        let links = Some(links).filter(|_| cores.len() > 1);
        let entries_kept = GroupNode::ENTRIES_KEPT;
        let member = GroupNode { id: folder.node, cores, links, entries_kept };
        Ok((member, Some(RunningLink { name: name.to_string(), core, stage })))
    }
}
