//! The first step of a core's start: it opens its link, and finds its cluster.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::{error, info, warn};
use tributary_control::{Control, ControlError};
use tributary_identity::NodeIdentity;
use tributary_link::LinkServer;
use tributary_link::quinn::Endpoint;
use tributary_metadata::{EdgeMember, Settings};
use tributary_proto::link::Levels;
use tributary_raft::{CoreLinks, CoreOptions, LinkedCore, MembershipError, RaftNode};
use tributary_runtime::TaskGroup;

use crate::environment::Environment;

const SETTINGS_BACKOFF: Duration = Duration::from_secs(1);

/// A core that is a member of a cluster, and has not opened its data yet.
pub(crate) struct JoinedCore {
    pub(crate) linked: Arc<LinkedCore>,
    pub(crate) node: Arc<RaftNode>,
    /// What the core needs to connect to other cores. It is `None` if no other node can reach this
    /// core.
    links: Option<CoreLinks>,
    /// The settings in the core's configuration.
    settings: Settings,
    levels: Levels,
}

impl JoinedCore {
    /// Takes the link out of `environment`, serves it as a task of `stage`, and finds the core's
    /// cluster. A core without data waits until it has joined or bootstrapped a cluster.
    pub(crate) async fn join(
        environment: &mut Environment,
        mut member: CoreOptions,
        stage: &mut TaskGroup,
    ) -> Result<Self, MembershipError> {
        let link = environment.link.take();
        let identity = environment.identity.as_deref();
        let links = link.as_ref().zip(identity).map(|(link, identity)| CoreLinks {
            endpoint: link.endpoint.clone(),
            identity: identity.link.clone(),
            protocol_errors: link.protocol_errors.clone(),
        });
        member.backup_url =
            environment.backup.as_ref().map(|bucket| bucket.url().to_owned()).unwrap_or_default();
        let member = with_identity(member, identity, links.is_some());
        let CoreOptions { settings, levels, .. } = member;
        let disk = environment.disk.clone();
        let linked = LinkedCore::open(disk, member, links.clone()).await?;
        // Cores that start at the same time ask each other for the membership.
        if let Some((link, identity)) = link.zip(identity) {
            let server = LinkServer::new(
                link.endpoint,
                link.tcp,
                identity.link.clone(),
                link.memory,
                (link.middleware)(linked.clone()),
            );
            stage.spawn("the link", |shutdown| server.run(shutdown));
        }
        let node = linked.join(environment.clock.clone()).await?;
        Ok(JoinedCore { linked, node, links, settings, levels })
    }

    /// Makes the settings in the configuration file the cluster's settings, if this is a standalone
    /// core without a link. A cluster that other nodes can join keeps its stored settings. A core
    /// whose disk is full starts with its earlier settings, and changes them later in a task of
    /// `stage`.
    pub(crate) async fn apply_settings(
        &self,
        control: &Arc<Control>,
        stage: &mut TaskGroup,
    ) -> Result<(), ControlError> {
        if self.links.is_some() {
            return Ok(());
        }
        let settings = self.settings;
        match change_settings(control, settings).await {
            Err(ControlError::Unavailable(reason)) => {
                warn!(%reason, "the earlier settings stay until the disk can be written");
                let change = change_settings_eventually(control.clone(), settings);
                stage.spawn_finite("the change of the settings", change);
                Ok(())
            }
            changed => changed,
        }
    }

    pub(crate) fn endpoint(&self) -> Option<Endpoint> {
        self.links.as_ref().map(|links| links.endpoint.clone())
    }

    /// The built-in edge as the cluster metadata should list it. It is `None` without a link.
    pub(crate) fn edge_member(&self) -> Option<EdgeMember> {
        let name = self.links.as_ref()?.identity.name().clone();
        Some(EdgeMember { name, region: String::new(), levels: self.levels, signed_off: None })
    }
}

async fn change_settings(control: &Control, settings: Settings) -> Result<(), ControlError> {
    let in_use = control.settings.get();
    if in_use == settings { Ok(()) } else { control.settings.change(in_use, settings, true).await }
}

async fn change_settings_eventually(control: Arc<Control>, settings: Settings) {
    loop {
        match change_settings(&control, settings).await {
            Ok(()) => return info!("the configured settings are in use now"),
            Err(ControlError::Unavailable(_)) => sleep(SETTINGS_BACKOFF).await,
            Err(error) => return error!(%error, "the configured settings are refused"),
        }
    }
}

fn with_identity(
    mut member: CoreOptions,
    identity: Option<&NodeIdentity>,
    has_link: bool,
) -> CoreOptions {
    let Some(identity) = identity else { return member };
    member.key = identity.link.key().to_string();
    if has_link {
        let credentials = identity.credentials();
        member.name = identity.link.name().short().into();
        member.bootstraps = identity.is_bootstrapping();
        member.peers.extend(credentials.cores.into_iter().map(|core| core.link));
        if member.zone.is_empty() {
            member.zone = credentials.location;
        }
    }
    member
}
