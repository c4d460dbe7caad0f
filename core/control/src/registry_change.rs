//! Changes the tenant registry, and waits until the change has reached the nodes.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_access::RegistryChange;
use tributary_admin_proto::RegistryChanged;
use tributary_metadata::MetadataCommand;
use tributary_raft::Cluster;
use tributary_runtime::Backoff;
use tributary_tls::pki::PeerName;

use crate::edges::EdgeRegistry;
use crate::error::ControlError;
use crate::status::ClusterStatus;

/// How long the response to a change of the tenant registry waits for the running nodes.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(2);
/// The pauses between polls grow, since each poll asks all cores for their status.
const POLL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(320));

/// Changes the tenant registry, waits until the running nodes use the change, and names all nodes
/// that do not.
pub(crate) async fn change_registry(
    cluster: &Cluster,
    status: &ClusterStatus,
    wanted: RegistryChange,
) -> Result<RegistryChanged, ControlError> {
    change_registry_with(cluster, status, MetadataCommand::ChangeRegistry(wanted)).await
}

/// Applies any command that raises the version of the tenant registry, waits until the running
/// nodes use that version, and names all nodes that do not.
pub(crate) async fn change_registry_with(
    cluster: &Cluster,
    status: &ClusterStatus,
    command: MetadataCommand,
) -> Result<RegistryChanged, ControlError> {
    cluster.change(command).await?;
    let version = cluster.metadata().tenant_registry.version;
    let began = Instant::now();
    let edges = EdgeRegistry::new(cluster.clone(), status.clone());
    let mut backoff = POLL_BACKOFF;
    loop {
        let status = status.get().await;
        let edges = edges.list_from(&status).into_iter();
        let edges = edges.filter(|edge| edge.signed_off_ms.is_none());
        let edges = edges.map(|edge| (edge.name, edge.registry_version, edge.is_connected));
        let cores = status.cores.iter().map(|core| {
            (PeerName::Core(core.name.clone()).to_string(), core.registry_version, core.is_up)
        });
        let lagging: Vec<_> = cores.chain(edges).filter(|(_, used, _)| *used < version).collect();
        if began.elapsed() >= SPREAD_TIMEOUT
            || !lagging.iter().any(|(_, _, is_running)| *is_running)
        {
            return Ok(RegistryChanged {
                behind: lagging.into_iter().map(|(name, ..)| name).collect(),
            });
        }
        sleep(backoff.next_delay()).await;
    }
}
