//! A core's port for other nodes, which opens before its data: the first cores of a cluster have to find each other.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use tracing::info;
use tributary_link::pki::PeerName;
use tributary_link::quinn::Endpoint;
use tributary_link::{Identity, LinkServer, ProtocolErrors};
use tributary_proto::EdgeId;
use tributary_raft::{
    CoreLinks, CoreService, CoreWatch, EdgeMember, LinkedCore, MetaCommand, RaftNode,
};

use super::running::Core;
use crate::process::ports::loopback;
use crate::process::{DataFolder, Stage};
use crate::shard_reader::Reader;
use crate::{config, ctl};

/// A link whose port is open, and which does not answer yet.
pub(super) struct CoreLink {
    identity: Identity,
    endpoint: Endpoint,
    initial_members: Vec<String>,
    zone: String,
}

/// A link that answers the cores that look for their cluster. [`Core::accept_links`] opens it to all requests.
pub(super) struct RunningLink {
    /// The core's name in its certificate.
    name: String,
    core: Arc<LinkedCore>,
    protocol_errors: ProtocolErrors,
    stage: Stage,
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

    /// Finds out which cores are the members of the cluster. A core that forms a new cluster waits for the others.
    pub(super) async fn join(
        self,
        folder: &DataFolder,
        shards: u16,
    ) -> Result<(RaftNode, RunningLink)> {
        let CoreLink { identity, endpoint, initial_members, zone } = self;
        let PeerName::Core(short_name) = identity.name() else {
            unreachable!("`listen` checks it")
        };
        let id = folder.core_id().await?;
        let core = LinkedCore::new(id, short_name, &zone, shards);
        let mut stage = Stage::new();
        let server = LinkServer::new(endpoint.clone(), core.clone());
        stage.spawn("the link", |shutdown| server.run(shutdown));
        let name = identity.name().clone();
        let protocol_errors = ProtocolErrors::default();
        let links = CoreLinks::new(endpoint, identity, protocol_errors.clone());
        let cores = core.first_members(&*folder.disk, &links, &initial_members).await?;
        info!(%name, cores = cores.len(), "this core belongs to a cluster");
        let links = Some(links).filter(|_| cores.len() > 1);
        let entries_kept = RaftNode::ENTRIES_KEPT;
        let member = RaftNode { id, cores, links, entries_kept };
        Ok((member, RunningLink { name: name.to_string(), core, protocol_errors, stage }))
    }
}

impl Core {
    /// Accepts the requests of edges and of other cores.
    pub(super) fn accept_links(&mut self, link: RunningLink, own_edge: EdgeId) {
        let reader = Arc::new(Reader(self.local_series()));
        link.core.serve(CoreService::new(self.cluster.clone(), reader));
        self.process.registry.add(&[], move || link.protocol_errors.collect());
        self.link_stage = link.stage;
        let stage = &mut self.process.input_stage;
        // The process ends with this Raft group, since its copy of the cluster's state would grow stale.
        let meta = self.cluster.meta.clone();
        stage.spawn_endless("the group of the cluster's state", async move { meta.ended().await });
        if !self.has_peers {
            return;
        }
        let watch = CoreWatch::new(self.cluster.clone());
        let watched = watch.clone();
        self.process.registry.add(&[], move || watched.collect());
        stage.spawn("the watch over the other cores", |shutdown| watch.run(shutdown));
        // The core's own edge joins the cluster, so that queries on the others do not wait for it while it is away.
        let member = EdgeMember { name: link.name, region: String::new() };
        let join = MetaCommand::JoinEdge { id: own_edge.to_string(), member };
        let meta = self.cluster.meta.clone();
        stage.spawn_finite("the entry of the own edge", async move {
            meta.propose_until_applied(&join).await;
        });
    }
}
