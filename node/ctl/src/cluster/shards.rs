//! `tributary ctl shard`.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_proto::admin::json::{given, name, shards_to_json};
use tributary_proto::admin::{ReplicaStatus, ShardStatus, SkipEntryRequest};

use crate::client::{AdminArgs, Output, print_json};
use crate::table::{age, table};

#[derive(Subcommand)]
pub enum ShardCommand {
    /// Lists all shards, with their leaders and replicas
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Discards a log entry that the replicas of a shard cannot apply. The counts and samples in it are lost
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

async fn list(admin: AdminArgs) -> Result<()> {
    let status = admin.status().await?;
    if admin.output == Output::Json {
        print_json(&json!(shards_to_json(&status)));
        return Ok(());
    }
    let header = ["SHARD", "LEADER", "REPLICAS", "ENTRIES", "COMPLETE UP TO", "PROBLEM"];
    let header = header.map(str::to_owned);
    let row = |shard: &ShardStatus| {
        let leader = given(&shard.leader).map_or("none", |leader| name(&status, leader));
        let replica = |replica: &ReplicaStatus| {
            let name = name(&status, &replica.node);
            match shard.entries - replica.entries {
                _ if !replica.failure.is_empty() => format!("{name} (failed)"),
                0 => name.to_owned(),
                behind => format!("{name} (lagging by {behind} entries)"),
            }
        };
        let mut replicas: Vec<_> = shard.replicas.iter().map(replica).collect();
        replicas.sort();
        let (number, entries) = (shard.shard.to_string(), shard.entries.to_string());
        let (complete, failure) = (
            age(shard.complete_to_ms),
            given(&shard.failure).unwrap_or(&shard.shortage).to_owned(),
        );
        [number, leader.into(), replicas.join(", "), entries, complete, failure]
    };
    print!("{}", table([header].into_iter().chain(status.shards.iter().map(row)).collect()));
    Ok(())
}
