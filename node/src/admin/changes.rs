//! Changes to the cluster metadata, with their errors converted to gRPC statuses.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::Status;
use tributary_access::RegistryChange;
use tributary_api::EdgeRegistry;
use tributary_proto::admin::RegistryChanged;
use tributary_raft::{ChangeError, Cluster, MetadataCommand};

/// How long the answer to a change of the tenant registry waits for the running nodes.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(2);
const SPREAD_PAUSE: Duration = Duration::from_millis(20);

pub(super) fn refusal(error: ChangeError) -> Status {
    match error {
        ChangeError::Unavailable(_) => Status::unavailable(error.to_string()),
        ChangeError::Refused(reason) => Status::failed_precondition(reason),
    }
}

pub(super) async fn change(cluster: &Cluster, command: MetadataCommand) -> Result<(), Status> {
    cluster.groups.change_state(&command).await.map_err(refusal)
}

/// Changes the tenant registry, waits until the running nodes use the change, and names all nodes that do not.
pub(super) async fn change_registry(
    cluster: &Cluster,
    wanted: RegistryChange,
) -> Result<RegistryChanged, Status> {
    change(cluster, MetadataCommand::ChangeRegistry(wanted)).await?;
    let (version, began) = (cluster.node.state().tenant_registry.version, Instant::now());
    loop {
        let status = cluster.status().await;
        let edges = EdgeRegistry::of(cluster.clone()).list_from(&status).into_iter();
        let edges = edges.map(|edge| (edge.name, edge.registry_version, edge.is_connected));
        let cores = status.cores.iter().map(|core| {
            (format!("core/{}", core.name), core.registry_version, core.problem.is_empty())
        });
        let behind: Vec<_> = cores.chain(edges).filter(|(_, used, _)| *used < version).collect();
        if began.elapsed() >= SPREAD_TIMEOUT || !behind.iter().any(|(_, _, runs)| *runs) {
            return Ok(RegistryChanged {
                behind: behind.into_iter().map(|(name, ..)| name).collect(),
            });
        }
        sleep(SPREAD_PAUSE).await;
    }
}
