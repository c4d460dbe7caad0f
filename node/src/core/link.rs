//! A core's port for other nodes, which opens before its data: a core has to find its cluster first.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use tracing::{error, info, warn};
use tributary_config::Config;
use tributary_link::quinn::Endpoint;
use tributary_link::{LinkServer, ProtocolErrors};
use tributary_proto::{EdgeId, SystemClock};
use tributary_raft::{
    CoreLinks, CoreOptions, CoreService, EdgeMember, LinkedCore, MetadataCommand, RaftNode,
};

use super::running::Core;
use crate::LEVELS;
use crate::identity::NodeIdentity;
use crate::process::ports::{Ports, with_port};
use crate::process::{DataFolder, Stage};
use crate::shard_reader::Reader;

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
    pub(super) fn listen(config: &Config, ports: &Ports, identity: &NodeIdentity) -> Result<Self> {
        let address = ports.link.socket();
        let endpoint = Endpoint::server(identity.link.server_config(), address)
            .with_context(|| format!("cannot listen on UDP port {address} for other nodes"))?;
        let links = CoreLinks {
            endpoint,
            identity: identity.link.clone(),
            protocol_errors: ProtocolErrors::default(),
        };
        Ok(CoreLink { links, options: core_options(config, ports, identity)? })
    }

    /// Finds the core's cluster. A core without data waits until it has joined or bootstrapped one.
    pub(super) async fn join(self, folder: &DataFolder) -> Result<(Arc<RaftNode>, RunningLink)> {
        let CoreLink { links, options } = self;
        let core =
            LinkedCore::open(folder.disk.clone(), options.clone(), Some(links.clone())).await?;
        let mut stage = Stage::new();
        let server = LinkServer::new(links.endpoint.clone(), core.clone());
        stage.spawn("the link", |shutdown| server.run(shutdown));
        let node = core.join(Arc::new(SystemClock)).await?;
        let membership = node.membership();
        info!(
            name = options.name,
            cores = membership.staying().count(),
            "this core belongs to a cluster"
        );
        // A file that leaves a setting at its default does not ask for anything.
        let mut ignored = options.settings.differences(&Config::default().settings());
        ignored.retain(|name| options.settings.0.get(name) != membership.settings.0.get(name));
        if !ignored.is_empty() {
            warn!(
                "the cluster has its own {}, and the configuration file has no effect on that: use 'tributary ctl settings set'",
                ignored.join(", ")
            );
        }
        Ok((node, RunningLink { links, core, stage }))
    }
}

fn core_options(config: &Config, ports: &Ports, identity: &NodeIdentity) -> Result<CoreOptions> {
    let mut options = crate::options::core(config, identity.link.name().short(), SHARDS);
    let credentials = identity.credentials();
    let host = match (config.link.address.rsplit_once(':'), identity.hosts.first()) {
        (Some((host, _)), _) => host.trim_matches(['[', ']']).to_owned(),
        (None, Some(host)) if !ports.link.is_loopback() => host.clone(),
        (None, _) if ports.link.socket().ip().is_unspecified() => {
            bail!(
                "other nodes have to reach this core: give its host name or IP address with --host"
            )
        }
        (None, _) => ports.link.socket().ip().to_string(),
    };
    if options.address.is_empty() {
        options.address = with_port(&host, ports.link.port);
    }
    if options.zone.is_empty() {
        options.zone = credentials.location;
    }
    options.peers.extend(credentials.cores.into_iter().map(|core| core.link));
    let (key, bootstraps) = (identity.link.key().to_string(), identity.is_bootstrapping());
    Ok(CoreOptions {
        admin_address: with_port(&host, ports.admin.port),
        key,
        bootstraps,
        ..options
    })
}

impl Core {
    /// Accepts the requests of edges and of other cores.
    pub(super) fn accept_links(&mut self, link: RunningLink, own_edge: EdgeId) {
        let CoreLinks { endpoint, identity, protocol_errors } = link.links;
        let reader =
            Arc::new(Reader { series: self.local_series(), workers: self.query_workers.clone() });
        link.core.serve(CoreService::new(self.cluster.clone(), reader));
        self.process.registry.add(&[], move || protocol_errors.collect());
        self.link_stage = link.stage;
        let member =
            EdgeMember { name: identity.name().to_string(), region: String::new(), levels: LEVELS };
        self.renew_certificates(Some(endpoint));
        // The core's own edge joins the cluster, so that queries on other cores do not wait for it while it is down.
        let join = MetadataCommand::JoinEdge { id: own_edge.to_string(), member };
        let groups = self.cluster.groups.clone();
        self.process.input_stage.spawn_finite(
            "the registration of the core's own edge",
            async move {
                groups.node.await_membership(|membership| membership.cores.len() > 1).await;
                if let Err(reason) = groups.change_state_eventually(&join).await {
                    error!("the cluster refuses the core's own edge: {reason}");
                }
            },
        );
    }
}
