//! How clients reach a process: the addresses of its ports, their certificates, and their API keys.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use tributary_access::AllowedHosts;
use tributary_config::{Listen, ListenAddress, RequireApiKeys};
use tributary_http::Guard;
use tributary_identity::{NodeIdentity, is_on_loopback};
use tributary_model::Tenant;
use tributary_runtime::{Clock, TaskGroup};

use super::ports::{Ports, with_port};
use super::protection::{Protection, follow_files, remind_of_open_ports};
use crate::probe::Target;

/// The ports for clients, and what protects them.
pub(crate) struct Endpoints {
    ports: Ports,
    identity: Option<Arc<NodeIdentity>>,
    protection: Protection,
    pub(super) guard: Guard,
    /// Whether all ports are on loopback, with the default rules for API keys and TLS.
    is_private: bool,
}

impl Endpoints {
    /// Checks `listen`, and follows the files of its certificate in a task of `stage`.
    pub(super) fn new(
        listen: &Listen,
        ports: Ports,
        identity: Option<Arc<NodeIdentity>>,
        clock: Arc<dyn Clock>,
        stage: &mut TaskGroup,
    ) -> Result<Self> {
        remind_of_open_ports(listen);
        let is_private = !Protection::is_needed(listen, ports.is_exposed())
            && listen.require_api_keys != RequireApiKeys::Never;
        let mut hosts = identity.iter().flat_map(|identity| &identity.hosts);
        if let Some(host) = hosts.find(|host| !is_on_loopback(&with_port(host, 0)))
            && is_private
        {
            anyhow::bail!(
                "this node serves as {host}, and would now listen on loopback without API keys: add --listen 0.0.0.0, or set listen.require_api_keys: always for a proxy"
            );
        }
        let certificates =
            identity.as_ref().map(|identity| identity.server.clone()).unwrap_or_default();
        if !listen.tls.cert_file.is_empty() {
            stage.spawn_endless(
                "the reader of listen.tls",
                follow_files(listen.tls.clone(), certificates.clone())?,
            );
        }
        let protection = Protection::for_clients(listen, ports.is_exposed(), certificates)
            .with_client_certificates(listen)?;
        let guard = Guard {
            access: Arc::default(),
            keys: protection.keys,
            hosts: AllowedHosts(listen.allowed_hosts.clone().into()),
            clock,
            denied: Arc::default(),
            users: None,
        };
        Ok(Endpoints { ports, identity, protection, guard, is_private })
    }

    pub(crate) fn ports(&self) -> &Ports {
        &self.ports
    }

    /// The node's certificates. `tributary dev` on loopback has none.
    pub(crate) fn identity(&self) -> Option<&Arc<NodeIdentity>> {
        self.identity.as_ref()
    }

    /// The protection of all ports but the admin port.
    pub(crate) fn protection(&self) -> &Protection {
        &self.protection
    }

    pub(crate) fn guard(&self) -> &Guard {
        &self.guard
    }

    /// The address of a port for clients, for the banner.
    pub(crate) fn address(&self, port: ListenAddress) -> String {
        match self.identity.as_ref().and_then(|identity| identity.hosts.first()) {
            Some(host) if !port.is_loopback() => with_port(host, port.port),
            _ => with_port("localhost", port.port),
        }
    }

    pub(crate) fn url(&self, port: ListenAddress) -> String {
        format!(
            "{}://{}",
            if self.protection.has_tls() { "https" } else { "http" },
            self.address(port)
        )
    }

    /// The tenant that has the node's own metrics.
    pub(crate) fn own_tenant(&self) -> Tenant {
        if self.is_local() { Tenant::default() } else { Tenant::system() }
    }

    /// Creates the prober's target for a port of this process. Unless the whole cluster is on
    /// loopback, the target gets credentials, and labels with the node's name and role, which tell
    /// its series from those of other nodes.
    pub(crate) fn own_target(
        &self,
        port: ListenAddress,
        target: impl FnOnce(SocketAddr) -> Target,
    ) -> Target {
        let target = target(port.local());
        let Some(identity) = &self.identity else { return target };
        if self.is_local() {
            return target;
        }
        let tls = self.protection.has_tls().then(|| identity.server.clone());
        target
            .with_credentials(self.guard.access.probe_key(), tls)
            .with_label("instance", &with_port(identity.link.name().short(), port.port))
            .with_label("role", if identity.link.name().is_core() { "core" } else { "edge" })
    }

    /// Whether the node and its cores are all on loopback, with no API keys. Its own metrics then
    /// belong to the tenant `default`, so that `up` can be queried at once.
    fn is_local(&self) -> bool {
        let mut cores = self.identity.iter().flat_map(|identity| identity.credentials().cores);
        self.is_private && cores.all(|core| is_on_loopback(&core.link))
    }
}
