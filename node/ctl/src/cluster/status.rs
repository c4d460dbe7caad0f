//! `tributary ctl status`.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use serde_json::json;
use tributary_admin_proto::json::{given, is_healthy, name, status_to_json};
use tributary_admin_proto::{CoreStatus, StatusResponse};

use crate::client::{AdminArgs, Output, print_json};
use crate::progress::{Backlog, wait_until};
use crate::table::{age, size, table};

#[derive(Args)]
pub struct StatusArgs {
    /// Shows the progress until all cores are up and every replica is caught up and on its assigned
    /// core
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(StatusArgs { wait, admin }: StatusArgs) -> Result<()> {
    let status = if wait { wait_until(&admin, is_healthy).await? } else { admin.status().await? };
    print_status(&status, admin.output);
    Ok(())
}

pub(crate) fn print_status(status: &StatusResponse, output: Output) {
    if output == Output::Json {
        return print_json(&json!(status_to_json(status)));
    }
    let open = status.shards.iter().filter(|shard| shard.failure.is_empty()).count();
    let complete = status.shards.iter().filter_map(|shard| shard.complete_to_ms).min();
    println!("cluster   {}", status.cluster);
    println!(
        "version   {}\nformat    level {} (the version of the storage and network formats in use)",
        status.version, status.level
    );
    println!("node      {}", name(status, &status.node));
    println!(
        "rules     evaluated by {}",
        given(&status.evaluator).map_or("no core yet", |node| name(status, node))
    );
    println!("backup    {}", crate::backup::summary(status.backup.as_ref()));
    print_fullest_disk(status);
    println!(
        "shards    {open} of {} open\ndata      latest complete time window: {}\n",
        status.shards.len(),
        age(complete)
    );
    if status.cores.len() > 1 {
        println!("{}", table_of_cores(status));
    }
    print_shortages(status);
    status.warnings.iter().for_each(|warning| println!("Warning: {warning}."));
    if is_healthy(status) {
        let replicas = match status.cores.len() {
            1 => "has a single replica, on this core",
            2 => "has two caught-up replicas",
            _ => "has three caught-up replicas",
        };
        let verdict = if status.warnings.is_empty() { "Healthy" } else { "Otherwise healthy" };
        println!("{verdict}: every shard {replicas}.");
    }
}

/// Prints the disk that will be full first, or else the one with the least free space.
fn print_fullest_disk(status: &StatusResponse) {
    let disks = status.cores.iter().filter_map(|core| Some((core, core.disk?)));
    let fullest =
        disks.min_by_key(|(_, disk)| (disk.full_in_days.unwrap_or(u32::MAX), disk.free_bytes));
    if let Some((core, disk)) = fullest {
        println!(
            "disk      {} of {} free on {}; it {}",
            size(disk.free_bytes),
            size(disk.size_bytes),
            name(status, &core.node),
            disk.forecast()
        );
    }
}

/// Names every shard that lacks a replica or a leader. Shards with the same reason share a line.
fn print_shortages(status: &StatusResponse) {
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for shard in &status.shards {
        let what =
            if shard.leader.is_empty() { "accept no writes" } else { "are under-replicated" };
        if let Some(reason) =
            given(&shard.shortage).or(shard.leader.is_empty().then_some("they have no leader"))
        {
            by_reason.entry((what, reason)).or_default().push(shard.shard);
        }
    }
    for ((what, reason), shards) in by_reason {
        println!("These shards {what}, since {reason}: {}.", ranges(&shards));
    }
    for (what, group) in
        [("cluster metadata", &status.state), ("state of the rules", &status.rule_states)]
    {
        if let Some(reason) = group.as_ref().and_then(|group| given(&group.shortage)) {
            println!("The {what} is under-replicated, since {reason}.");
        }
    }
    let moving = status.shards.iter().filter(|shard| shard.is_moving).count();
    if moving > 0 {
        println!(
            "Shards that are moving: {moving}, with {} to copy. --wait shows the progress.",
            size(Backlog::of(status).bytes)
        );
    }
}

/// Writes ascending numbers as in `0-3, 7`.
pub(super) fn ranges(numbers: &[u32]) -> String {
    let range = |run: &[u32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        single => single[0].to_string(),
    };
    numbers.chunk_by(|a, b| a + 1 == *b).map(range).collect::<Vec<_>>().join(", ")
}

pub(crate) fn table_of_cores(status: &StatusResponse) -> String {
    let header =
        ["CORE", "ZONE", "ADDRESS", "BUILD", "SHARDS", "LEADERSHIPS", "ROUND TRIPS", "STATE"]
            .map(str::to_owned);
    let row = |core: &CoreStatus| {
        let CoreStatus { node, zone, address, holds, leaderships, release, newest_level, .. } =
            core.clone();
        let state = match (core.phase().leaving(), given(&core.problem)) {
            (None, None) => "up".into(),
            (None, Some(problem)) => format!("unreachable: {problem}"),
            (Some(leaving), None) => leaving.into(),
            (Some(leaving), Some(_)) => format!("unreachable, {leaving}"),
        };
        let ms = core.round_trips_us.values().map(|us| us.div_ceil(1000));
        let round_trips =
            ms.clone().min().zip(ms.max()).map(|(least, most)| format!("{least} to {most} ms"));
        let build = format!("{release}, format level {newest_level}");
        [
            name(status, &node).into(),
            zone,
            address,
            build,
            holds.to_string(),
            leaderships.to_string(),
            round_trips.unwrap_or_default(),
            state,
        ]
    };
    table([header].into_iter().chain(status.cores.iter().map(row)).collect())
}
