//! `tributary ctl core`.

use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use tokio::time::timeout;
use tributary_admin_proto::json::cores_to_json;
use tributary_admin_proto::{
    DrainCoreRequest, ForceNewClusterRequest, RemoveCoreRequest, StatusResponse,
};
use tributary_identity::Role;

use super::status::{print_status, table_of_cores};
use super::tokens::TokenArgs;
use crate::client::{AdminArgs, Output, print_json};
use crate::progress::{self, once_reachable, wait_until};

/// How long to wait for the last leadership transfers after a core has left. A drained core serves
/// requests for only a little longer than this.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a core may take to start again. It reads its whole log.
const RESTART_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Subcommand)]
pub enum CoreCommand {
    /// Prints the command that joins a new core to the cluster
    Token {
        /// Failure domain of the core, such as its availability zone. The replicas of a shard are
        /// placed in different zones
        #[arg(long, default_value = "")]
        zone: String,
        #[command(flatten)]
        token: TokenArgs,
    },
    /// Lists the cores of the cluster
    List(AdminArgs),
    /// Moves all data off a running core, which then leaves the cluster and exits
    Drain {
        /// Drains the core even if fewer than three cores remain
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        leave: LeaveArgs,
    },
    /// Removes a permanently lost core and its node registration. The other cores take over its
    /// shards
    Remove(LeaveArgs),
    /// Makes a cluster of the cores that are left, after most cores were lost for good. The lost
    /// cores are refused if they return
    ForceNewCluster {
        /// Names of all cores that do not answer
        #[arg(long, value_name = "CORES", value_delimiter = ',')]
        lost: Vec<String>,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Args)]
pub struct LeaveArgs {
    /// Name or id
    core: String,
    /// Returns without waiting. The operation continues in the cluster, as it does after Ctrl+C
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(command: CoreCommand) -> Result<()> {
    match command {
        CoreCommand::Token { zone, token } => token.create(Role::Core, zone, None).await,
        CoreCommand::List(admin) => {
            let status = admin.status().await?;
            match admin.output {
                Output::Json => print_json(&json!(cores_to_json(&status))),
                Output::Table => print!("{}", table_of_cores(&status)),
            }
            Ok(())
        }
        CoreCommand::Drain { force, leave } => {
            let request = DrainCoreRequest { core: leave.core.clone(), force };
            let leaving = leave.admin.call(async |core| core.drain_core(request).await).await?;
            follow(&leave, &leaving.node).await
        }
        CoreCommand::Remove(leave) => {
            let request = RemoveCoreRequest { core: leave.core.clone() };
            let leaving = leave.admin.call(async |core| core.remove_core(request).await).await?;
            follow(&leave, &leaving.node).await
        }
        CoreCommand::ForceNewCluster { lost, admin } => force_new_cluster(lost, &admin).await,
    }
}

async fn force_new_cluster(lost: Vec<String>, admin: &AdminArgs) -> Result<()> {
    let request = ForceNewClusterRequest { lost };
    let before = admin.status().await?.generation;
    if let Err(error) = admin.call(async |core| core.force_new_cluster(request).await).await {
        // The core's restart can cut off its response.
        let status = once_reachable(RESTART_TIMEOUT, || admin.status()).await;
        if !status.is_ok_and(|status| status.generation > before) {
            return Err(error);
        }
    }
    eprintln!("The core restarts, and rebuilds the shards. That continues after Ctrl+C.");
    once_reachable(RESTART_TIMEOUT, || async {
        let generation = admin.status().await?.generation;
        ensure!(generation > before, "the core has not restarted: see its log");
        Ok(())
    })
    .await?;
    let status = progress::follow(admin, |status| {
        let left = status.shards.iter().filter(|shard| shard.leader.is_empty()).count();
        (left > 0).then(|| format!("shards left: {left} of {}", status.shards.len()))
    })
    .await?;
    print_status(&status, admin.output);
    eprintln!(
        "Add new cores with 'tributary ctl core token'. Check the latest changes of tenants and API keys, which this core may have missed."
    );
    Ok(())
}

/// Shows the progress until the core with this id has left.
async fn follow(LeaveArgs { core, no_wait, admin }: &LeaveArgs, id: &str) -> Result<()> {
    if *no_wait {
        eprintln!(
            "{core} is leaving the cluster. 'tributary ctl status --wait' shows the progress."
        );
        return Ok(());
    }
    let status =
        wait_until(admin, |status| status.cores.iter().all(|core| core.node != id)).await?;
    eprintln!("{core} has left the cluster, and may be switched off.");
    let settled = timeout(SETTLE_TIMEOUT, wait_until(admin, StatusResponse::is_settled)).await;
    print_status(&settled.ok().and_then(Result::ok).unwrap_or(status), admin.output);
    Ok(())
}
