//! `tributary ctl shard`.

use anyhow::Result;
use clap::Subcommand;
use tributary_proto::admin::{ReplicaStatus, ShardStatus};

use super::client::{AdminArgs, Output, print_json};
use super::table::{age, table};
use crate::admin::cluster_json::{given, name, shards_to_json};

#[derive(Subcommand)]
pub enum ShardCommand {
    /// Lists all shards, with their leaders and replicas
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(super) async fn run(command: ShardCommand) -> Result<()> {
    let ShardCommand::List { admin } = command;
    let status = admin.status().await?;
    if admin.output == Output::Json {
        print_json(&shards_to_json(&status));
        return Ok(());
    }
    let header = ["SHARD", "LEADER", "REPLICAS", "ENTRIES", "COMPLETE", "PROBLEM"];
    let header = header.map(str::to_owned);
    let row = |shard: &ShardStatus| {
        let leader = given(&shard.leader).map_or("none", |leader| name(&status, leader));
        let replica = |replica: &ReplicaStatus| {
            let name = name(&status, &replica.node);
            match shard.entries - replica.entries {
                _ if !replica.failure.is_empty() => format!("{name} (failed)"),
                0 => name.to_owned(),
                behind => format!("{name} ({behind} behind)"),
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
