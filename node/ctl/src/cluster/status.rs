//! `tributary ctl status`.

use anyhow::Result;
use clap::Args;
use serde_json::json;
use tributary_admin_proto::json::{name, non_empty, status_to_json};
use tributary_admin_proto::{CoreStatus, HealthLevel, StatusResponse};

use crate::client::{AdminArgs, Output, print_json};
use crate::progress::{Backlog, wait_until};
use crate::table::{age, size, table};

#[derive(Args)]
pub struct StatusArgs {
    /// Shows the progress until all cores are up, every replica is caught up and on its assigned
    /// core, and the cluster is no longer degraded
    #[arg(long)]
    wait: bool,
    /// Exits with 5 if the cluster is healthy but has warnings, such as a late edge
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Prints the cluster status, and returns the exit code for its health. The codes 1 and 2 are not
/// used, since they mean that the command has failed or is malformed.
pub(crate) async fn run(StatusArgs { wait, strict, admin }: StatusArgs) -> Result<u8> {
    let status =
        if wait { wait_until(&admin, has_recovered).await? } else { admin.status().await? };
    print_status(&status, admin.output);
    Ok(match status.health().level {
        HealthLevel::Healthy if strict && !status.warnings.is_empty() => 5,
        HealthLevel::Healthy => 0,
        HealthLevel::Degraded => 3,
        HealthLevel::Unhealthy => 4,
    })
}

/// Whether the cluster is settled and no longer degraded. Temporary conditions, such as the
/// probation of a core that was slow, have then ended.
fn has_recovered(status: &StatusResponse) -> bool {
    status.is_settled() && status.health().level != HealthLevel::Degraded
}

pub(crate) fn print_status(status: &StatusResponse, output: Output) {
    if output == Output::Json {
        return print_json(&json!(status_to_json(status)));
    }
    let writable = status.shards.iter().filter(|shard| shard.write_problem().is_none()).count();
    let complete = status.shards.iter().filter_map(|shard| shard.complete_to_ms).min();
    println!("cluster   {}", status.cluster);
    println!(
        "version   {}\nformat    level {} (the version of the storage and network formats in use)",
        status.version, status.level
    );
    println!("node      {}", name(status, &status.node));
    println!(
        "rules     evaluated by {} for the tenant default",
        non_empty(&status.evaluator).map_or("no core yet", |node| name(status, node))
    );
    println!("backup    {}", crate::backup::summary(status.backup.as_ref()));
    print_fullest_disk(status);
    println!(
        "shards    {writable} of {} accept writes\ndata      latest complete time window: {}\n",
        status.shards.len(),
        age(complete)
    );
    if status.cores.len() > 1 {
        println!("{}", table_of_cores(status));
    }
    let health = status.health();
    for problem in &health.problems {
        println!("{problem}");
    }
    if let bytes @ 1.. = Backlog::from_status(status).bytes {
        println!("There are {} to copy. --wait shows the progress.", size(bytes));
    }
    for warning in &status.warnings {
        println!("Warning: {warning}.");
    }
    let has_diverged = status.raft_groups().any(|group| group.has_diverged);
    match health.level {
        HealthLevel::Healthy => {
            let replicas = match status.cores.len() {
                1 => "has a single replica, on this core",
                2 => "has two caught-up replicas",
                _ => "has three caught-up replicas",
            };
            let verdict = if status.warnings.is_empty() { "Healthy" } else { "Otherwise healthy" };
            println!("{verdict}: every shard {replicas}.");
        }
        HealthLevel::Degraded if status.is_settled() => {
            println!("Degraded: every shard accepts writes, but not all parts work well.");
        }
        HealthLevel::Degraded => {
            println!("Degraded: every shard accepts writes, but not all replicas are in place.");
        }
        HealthLevel::Unhealthy if health.accepts_writes && has_diverged => {
            println!("Unhealthy: every shard accepts writes, but replicas have diverged.");
        }
        HealthLevel::Unhealthy if health.accepts_writes => {
            println!("Unhealthy: every shard accepts writes, but a loss is not acknowledged.");
        }
        HealthLevel::Unhealthy => println!("Unhealthy: writes fail."),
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

pub(crate) fn table_of_cores(status: &StatusResponse) -> String {
    let header =
        ["CORE", "ZONE", "ADDRESS", "BUILD", "SHARDS", "LEADERSHIPS", "ROUND TRIPS", "STATE"]
            .map(str::to_owned);
    let rows = status.cores.iter().map(|core| core_row(status, core));
    table([header].into_iter().chain(rows).collect())
}

fn core_row(status: &StatusResponse, core: &CoreStatus) -> [String; 8] {
    let CoreStatus { node, zone, address, holds, leaderships, release, newest_level, .. } =
        core.clone();
    let state = match (core.phase().leaving(), non_empty(&core.problem)) {
        (None, None) if !core.slow_cause.is_empty() => format!("slow: {}", core.slow_cause),
        (None, None) => "up".into(),
        (None, Some(problem)) => format!("unreachable: {problem}"),
        (Some(leaving), None) => leaving.into(),
        (Some(leaving), Some(_)) => format!("unreachable, {leaving}"),
    };
    let ms = core.round_trips_us.values().map(|us| us.div_ceil(1000));
    let round_trips =
        ms.clone().min().zip(ms.max()).map(|(least, most)| format!("{least} to {most} ms"));
    let build = format!("{release}, up to level {newest_level}");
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
}
