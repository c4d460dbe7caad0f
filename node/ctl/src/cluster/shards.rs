//! `tributary ctl shard`.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::json::{name, non_empty, shards_to_json};
use tributary_admin_proto::{
    RebuildShardsRequest, ShardStatus, SkipEntryRequest, StatusResponse, ranges,
};

use crate::client::{AdminArgs, Output, print_json};
use crate::progress::follow;
use crate::table::{age, table};

#[derive(Subcommand)]
pub enum ShardCommand {
    /// Lists all shards, with their leaders and replicas
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Rebuilds shards that have lost most of their replicas, from a surviving replica or the
    /// backup, and from the edges
    Rebuild {
        /// The default is all shards that have no quorum
        shards: Vec<u32>,
        /// Also rebuilds a shard that works, or one that will be empty because neither a replica
        /// nor a backup has it
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Discards a log entry that the replicas of a shard cannot apply. The counts and samples in it
    /// are lost
    Skip {
        shard: u32,
        /// The entry that `tributary ctl status` names
        entry: u64,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) async fn run(command: ShardCommand) -> Result<()> {
    match command {
        ShardCommand::List { admin } => list(admin).await,
        ShardCommand::Rebuild { shards, force, admin } => {
            rebuild(RebuildShardsRequest { shards, force }, admin).await
        }
        ShardCommand::Skip { shard, entry, admin } => {
            let request = SkipEntryRequest { shard, index: entry };
            admin.call(async |core| core.skip_entry(request).await).await?;
            match admin.output {
                Output::Json => print_json(&json!({ "shard": shard, "skipped": entry })),
                Output::Table => println!(
                    "All replicas of shard {shard} discard the entry {entry}, and continue. Check with 'tributary ctl status --wait'."
                ),
            }
            Ok(())
        }
    }
}

async fn rebuild(request: RebuildShardsRequest, admin: AdminArgs) -> Result<()> {
    let cores = admin.call(async |core| core.rebuild_shards(request).await).await?.cores;
    follow(&admin, |status| {
        let is_left = |shard: &&ShardStatus| {
            cores.contains_key(&shard.shard) && (shard.leader.is_empty() || shard.is_being_rebuilt)
        };
        let left = status.shards.iter().filter(is_left).count();
        (left > 0).then(|| format!("shards left: {left} of {}", cores.len()))
    })
    .await?;
    let shards: Vec<_> = cores.into_keys().collect();
    match admin.output {
        Output::Json => print_json(&json!({ "rebuilt": shards })),
        Output::Table if shards.is_empty() => {
            println!("Every shard has a quorum, so none was rebuilt.");
        }
        Output::Table => println!(
            "These shards accept writes again: {}. Remove the cores that are lost with 'tributary ctl core remove', and check with 'tributary ctl status --wait'.",
            ranges(&shards)
        ),
    }
    Ok(())
}

async fn list(admin: AdminArgs) -> Result<()> {
    let status = admin.status().await?;
    if admin.output == Output::Json {
        print_json(&json!(shards_to_json(&status)));
        return Ok(());
    }
    let header = ["SHARD", "LEADER", "REPLICAS", "ENTRIES", "COMPLETE UP TO", "PROBLEM"];
    let header = header.map(str::to_owned);
    let rows = status.shards.iter().map(|shard| shard_row(&status, shard));
    print!("{}", table([header].into_iter().chain(rows).collect()));
    Ok(())
}

fn shard_row(status: &StatusResponse, shard: &ShardStatus) -> [String; 6] {
    let leader = non_empty(&shard.leader).map_or("none", |leader| name(status, leader));
    let mut replicas: Vec<_> = shard
        .replicas
        .iter()
        .map(|replica| {
            let name = name(status, &replica.node);
            match shard.entries - replica.entries {
                _ if !replica.failure.is_empty() => format!("{name} (failed)"),
                0 => name.to_owned(),
                behind => format!("{name} (lagging by {behind} entries)"),
            }
        })
        .collect();
    replicas.sort();
    let number = shard.shard.to_string();
    let entries = shard.entries.to_string();
    let complete = age(shard.complete_to_ms);
    let failure = non_empty(&shard.failure)
        .or(non_empty(&shard.refusal))
        .unwrap_or(&shard.shortage)
        .to_owned();
    [number, leader.into(), replicas.join(", "), entries, complete, failure]
}
