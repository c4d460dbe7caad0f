//! `tributary ctl upgrade`.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tokio::time::sleep;
use tributary_admin_proto::json::non_empty;
use tributary_admin_proto::{
    FinishUpgradeRequest, ForgetFailuresRequest, GetRolloutRequest, NodeRelease, RolloutStatus,
};
use tributary_metadata::archive_of;
use tributary_tls::pki::PeerName;

use crate::client::{AdminArgs, Output, print_json};
use crate::progress::{UNREACHABLE_TIMEOUT, once_reachable};
use crate::table::table;

const ASK_EVERY: Duration = Duration::from_secs(1);
/// How long a core that has responded before may be out of reach: it may be trying a release that
/// does not start.
const RESTART_TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Subcommand)]
pub enum UpgradeCommand {
    /// Lists the release that install.sh has put on each node
    Status {
        /// Waits until the cores and the Terraform-managed edges run the release. Fails if the
        /// release has failed on one of them
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        wanted: WantedReleases,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Lets the nodes retry releases that have failed
    Retry(AdminArgs),
    /// Switches the cluster to the newest storage and network format that its cores support. No
    /// node can be downgraded afterwards
    Finish(AdminArgs),
}

#[derive(Args)]
pub struct WantedReleases {
    /// The release that the cores must have. The default is the latest archive that a core has
    /// begun to install
    #[arg(long, value_name = "RELEASE", requires = "wait")]
    cores: Option<String>,
    /// The release that the edges must have. The default is the archive of the cores, with any
    /// configuration
    #[arg(long, value_name = "RELEASE", requires = "wait")]
    edges: Option<String>,
}

impl WantedReleases {
    fn has(&self, rollout: &RolloutStatus, node: &NodeRelease, release: &str) -> bool {
        let archive = archive_of(self.cores.as_ref().unwrap_or(&rollout.latest));
        match if is_core(node) { &self.cores } else { &self.edges } {
            Some(wanted) => release == wanted,
            None => archive.is_empty() || archive_of(release) == archive,
        }
    }
}

pub(crate) async fn run(command: UpgradeCommand) -> Result<()> {
    match command {
        UpgradeCommand::Status { wait: false, admin, .. } => {
            print_rollout(&get(&admin).await?, admin.output);
        }
        UpgradeCommand::Status { wanted, admin, .. } => wait(&admin, &wanted).await?,
        UpgradeCommand::Retry(admin) => {
            let rollout = admin
                .call(async |core| core.forget_failures(ForgetFailuresRequest {}).await)
                .await?;
            print_rollout(&rollout, admin.output);
            if admin.output == Output::Table {
                println!("The nodes may try the failed releases again.");
            }
        }
        UpgradeCommand::Finish(admin) => {
            let level = admin
                .call(async |core| core.finish_upgrade(FinishUpgradeRequest {}).await)
                .await?
                .level;
            match admin.output {
                Output::Json => print_json(&json!({ "level": level })),
                Output::Table => {
                    println!("The upgrade is finished: the cluster uses format level {level}.");
                }
            }
        }
    }
    Ok(())
}

async fn get(admin: &AdminArgs) -> Result<RolloutStatus> {
    admin.call(async |core| core.get_rollout(GetRolloutRequest {}).await).await
}

async fn wait(admin: &AdminArgs, wanted: &WantedReleases) -> Result<()> {
    let mut printed = String::new();
    let mut timeout = UNREACHABLE_TIMEOUT;
    loop {
        let rollout = once_reachable(timeout, || get(admin)).await?;
        timeout = RESTART_TIMEOUT;
        let is_wanted = |node, release: &str| wanted.has(&rollout, node, release);
        let awaited = || rollout.nodes.iter().filter(|node| node.is_automatic || is_core(node));
        let left: Vec<_> = awaited()
            .filter(|node| !is_wanted(node, &node.release) || !node.installing.is_empty())
            .collect();
        if let Some(node) =
            left.iter().find(|node| node.failures.keys().any(|failed| is_wanted(node, failed)))
        {
            print_rollout(&rollout, admin.output);
            bail!(
                "the release has failed on {}, which has kept its earlier one. Publish another, or run 'tributary ctl upgrade retry'",
                node.name
            );
        }
        if left.is_empty() {
            print_rollout(&rollout, admin.output);
            return Ok(());
        }
        let mut line = format!("nodes left: {} of {}", left.len(), awaited().count());
        match left.iter().find(|node| !node.installing.is_empty()) {
            Some(node) => line += &format!("; {} holds the upgrade lock", node.name),
            None => {
                line +=
                    &format!("; waiting for install.sh to run, for example on {}", left[0].name);
            }
        }
        if line != printed {
            eprintln!("{line}");
            printed = line;
        }
        sleep(ASK_EVERY).await;
    }
}

fn is_core(node: &NodeRelease) -> bool {
    matches!(PeerName::parse_unchecked(&node.name), Some(PeerName::Core(_)))
}

fn print_rollout(rollout: &RolloutStatus, output: Output) {
    if output == Output::Json {
        let nodes: Vec<_> = rollout.nodes.iter().map(node_to_json).collect();
        return print_json(&json!({ "latest": non_empty(&rollout.latest), "nodes": nodes }));
    }
    let header = ["NODE", "RELEASE", "UPGRADES", "INSTALLING"].map(str::to_owned);
    let rows = rollout.nodes.iter().map(|node| {
        let upgrades = if node.is_automatic { "automatic" } else { "manual" };
        [&node.name, non_empty(&node.release).unwrap_or("unknown"), upgrades, &node.installing]
            .map(str::to_owned)
    });
    print!("{}", table([header].into_iter().chain(rows).collect()));
    for node in &rollout.nodes {
        for (release, reason) in &node.failures {
            println!("Release {release} has failed on {}: {reason}", node.name);
        }
    }
}

fn node_to_json(node: &NodeRelease) -> Value {
    let NodeRelease { name, release, is_automatic, installing, failures } = node;
    json!({
        "name": name,
        "release": non_empty(release),
        "automatic": is_automatic,
        "installing": non_empty(installing),
        "failures": failures,
    })
}
