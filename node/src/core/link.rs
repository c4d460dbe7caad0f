//! A core's port for other nodes, which opens before its data: a core has to find its cluster first.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use tracing::{error, info, warn};
use tributary_link::pki::PeerName;
use tributary_link::quinn::Endpoint;
use tributary_link::{LinkServer, ProtocolErrors};
use tributary_proto::EdgeId;
use tributary_raft::{
    CoreLinks, CoreOptions, CoreService, EdgeMember, LinkedCore, MetaCommand, RaftNode,
};

use super::running::Core;
use crate::clock::SystemClock;
use crate::config::Config;
use crate::process::ports::loopback;
use crate::process::{DataFolder, Stage};
use crate::shard_reader::Reader;
use crate::{LEVELS, certificates};

/// The number of shards of a new cluster.
const SHARDS: u16 = 64;

/// A link whose port is open, and which does not answer yet.
pub(super) struct CoreLink {
    links: CoreLinks,
    options: CoreOptions,
}

/// A link that answers the cores that look for their cluster. [`Core::accept_links`] opens it to all requests.
pub(super) struct RunningLink {
    links: CoreLinks,
    core: Arc<LinkedCore>,
    stage: Stage,
}

impl CoreLink {
    pub(super) fn listen(config: &Config, port: u16) -> Result<Self> {
        let identity = certificates::identity(&config.link)?;
        let PeerName::Core(name) = identity.name() else {
            bail!(
                "the certificate is that of {}, and a core needs one of core/NAME",
                identity.name()
            );
        };
        let options = config.core_options(name, SHARDS);
        let endpoint = Endpoint::server(identity.server_config(), loopback(port))
            .with_context(|| format!("cannot listen on UDP port {port} for other nodes"))?;
        Ok(CoreLink {
            links: CoreLinks { endpoint, identity, protocol_errors: ProtocolErrors::default() },
            options,
        })
    }

    /// Finds the core's cluster. A core without data waits until it has joined or formed one.
    pub(super) async fn join(self, folder: &DataFolder) -> Result<(Arc<RaftNode>, RunningLink)> {
        let CoreLink { links, options } = self;
        let core =
            LinkedCore::open(folder.disk.clone(), options.clone(), Some(links.clone())).await?;
        let mut stage = Stage::new();
        let server = LinkServer::new(links.endpoint.clone(), core.clone());
        stage.spawn("the link", |shutdown| server.run(shutdown));
        let node = core.join(Arc::new(SystemClock)).await?;
        let roster = node.roster();
        info!(
            name = options.name,
            cores = roster.staying().count(),
            "this core belongs to a cluster"
        );
        // A file that leaves a setting at its default does not ask for anything.
        let mut ignored = options.settings.differences(&Config::default().settings());
        ignored.retain(|name| options.settings.0.get(name) != roster.settings.0.get(name));
        if !ignored.is_empty() {
            warn!(
                "the cluster has its own {}, and the configuration file has no effect on that: use 'tributary ctl settings set'",
                ignored.join(", ")
            );
        }
        Ok((node, RunningLink { links, core, stage }))
    }
}

impl Core {
    /// Accepts the requests of edges and of other cores.
    pub(super) fn accept_links(&mut self, link: RunningLink, own_edge: EdgeId) {
        let CoreLinks { endpoint, identity, protocol_errors } = link.links;
        let reader = Arc::new(Reader(self.local_series()));
        link.core.serve(CoreService::new(self.cluster.clone(), reader));
        self.process.registry.add(&[], move || protocol_errors.collect());
        self.link_stage = link.stage;
        let member =
            EdgeMember { name: identity.name().to_string(), region: String::new(), levels: LEVELS };
        self.process.watch_certificate(identity, Some(endpoint));
        // The core's own edge joins the cluster, so that queries on other cores do not wait for it while it is away.
        let join = MetaCommand::JoinEdge { id: own_edge.to_string(), member };
        let groups = self.cluster.groups.clone();
        self.process.input_stage.spawn_finite("the entry of the own edge", async move {
            groups.node.await_roster(|roster| roster.cores.len() > 1).await;
            if let Err(reason) = groups.change_state_eventually(&join).await {
                error!("the cluster refuses the core's own edge: {reason}");
            }
        });
    }
}
