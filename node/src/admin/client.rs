//! `tributary ctl status` and `tributary ctl edge`: tables for people, JSON for programs.

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, Subcommand, ValueEnum};
use serde_json::json;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use tributary_proto::Clock;
use tributary_proto::admin::admin_client::AdminClient;
use tributary_proto::admin::{
    CoreStatus, EdgeStatus, ListEdgesRequest, RemoveEdgeRequest, ReplicaStatus, ShardStatus,
    StatusAnswer, StatusRequest,
};

use super::cluster_json::{cores_to_json, given, name, shards_to_json};
use super::edges::to_json;
use crate::clock::SystemClock;

/// How to reach a core, and what to print.
#[derive(Args)]
pub struct AdminArgs {
    /// Admin port of a core
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:7444")]
    address: String,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    output: Output,
}

impl AdminArgs {
    async fn status(&self) -> Result<StatusAnswer> {
        self.call(async |core| core.status(StatusRequest {}).await).await
    }

    /// Connects to the core and makes one call. Errors say what to do.
    async fn call<A>(
        &self,
        call: impl AsyncFnOnce(&mut AdminClient<Channel>) -> Result<Response<A>, Status>,
    ) -> Result<A> {
        let address = &self.address;
        let wrong =
            || format!("{address:?} is not the address of an admin port, such as localhost:7444");
        let plain = address.strip_prefix("http://").unwrap_or(address).trim_end_matches('/');
        if !plain.contains(':') {
            bail!("{}", wrong());
        }
        let endpoint = Endpoint::from_shared(format!("http://{plain}")).with_context(wrong)?;
        let channel = endpoint.connect().await.with_context(|| {
            format!("cannot reach a core at {address}: is it running? --address names another one")
        })?;
        let answer = call(&mut AdminClient::new(channel)).await;
        answer.map(Response::into_inner).map_err(|status| match status.code() {
            Code::Cancelled | Code::Unknown => {
                anyhow!("{address} is no admin port: the core prints its own at the start")
            }
            _ => anyhow!("{}", status.message()),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Table,
    Json,
}

#[derive(Subcommand)]
pub enum EdgeCommand {
    /// Lists all edges of the cluster, also those that are away
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Removes an edge that does not come back, so that queries stop waiting for it. What it has not sent is lost
    Remove {
        /// Name or id
        #[arg(value_name = "EDGE")]
        edge: String,
        /// Removes it even if it is connected. It ends, and joins again as a new edge when it is started
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Subcommand)]
pub enum NodeCommand {
    /// Lists the cores of the cluster
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Subcommand)]
pub enum ShardCommand {
    /// Lists all shards, with their leaders and replicas
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub async fn status(admin: AdminArgs) -> Result<()> {
    let status = admin.status().await?;
    if admin.output == Output::Json {
        print_json(&json!({
            "cluster": status.cluster,
            "version": status.version,
            "node": status.node,
            "cores": cores_to_json(&status),
            "shards": shards_to_json(&status),
        }));
        return Ok(());
    }
    let failed = status.shards.iter().filter(|shard| !shard.failure.is_empty());
    let open = status.shards.len() - failed.clone().count();
    let complete = status.shards.iter().filter_map(|shard| shard.complete_to_ms).min();
    let cluster = Some(&*status.cluster).filter(|cluster| !cluster.is_empty());
    let unknown = "unknown: this core does not hear most of its cluster";
    println!("cluster   {}", cluster.unwrap_or(unknown));
    println!("version   {}", status.version);
    println!("node      {}", status.node);
    println!("shards    {open} of {} open, complete {}", status.shards.len(), age(complete));
    failed.for_each(|shard| println!("          {}", shard.failure));
    if status.cores.len() > 1 {
        print!("\n{}", table_of_cores(&status));
    }
    Ok(())
}

pub async fn node_command(command: NodeCommand) -> Result<()> {
    let NodeCommand::List { admin } = command;
    let status = admin.status().await?;
    match admin.output {
        Output::Json => print_json(&cores_to_json(&status)),
        Output::Table => print!("{}", table_of_cores(&status)),
    }
    Ok(())
}

pub async fn shard_command(command: ShardCommand) -> Result<()> {
    let ShardCommand::List { admin } = command;
    let status = admin.status().await?;
    if admin.output == Output::Json {
        print_json(&shards_to_json(&status));
        return Ok(());
    }
    let header = ["SHARD", "LEADER", "REPLICAS", "ENTRIES", "COMPLETE", "FAILURE"];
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
        let (complete, failure) = (age(shard.complete_to_ms), shard.failure.clone());
        [number, leader.into(), replicas.join(", "), entries, complete, failure]
    };
    print!("{}", table([header].into_iter().chain(status.shards.iter().map(row)).collect()));
    Ok(())
}

fn table_of_cores(status: &StatusAnswer) -> String {
    let header = ["CORE", "ZONE", "ADDRESS", "SHARDS", "LEADS", "STATE"].map(str::to_owned);
    let row = |core: &CoreStatus| {
        let CoreStatus { node, name, zone, address, holds, leads, problem, .. } = core.clone();
        let name = if name.is_empty() { node } else { name };
        let state = if problem.is_empty() { "up".into() } else { format!("away: {problem}") };
        [name, zone, address, holds.to_string(), leads.to_string(), state]
    };
    table([header].into_iter().chain(status.cores.iter().map(row)).collect())
}

pub async fn edge_command(command: EdgeCommand) -> Result<()> {
    match command {
        EdgeCommand::List { admin } => {
            let listed =
                admin.call(async |core| core.list_edges(ListEdgesRequest {}).await).await?;
            print_edges(&listed.edges, admin.output);
        }
        EdgeCommand::Remove { edge, force, admin } => {
            let request = RemoveEdgeRequest { edge, force };
            let answer = admin.call(async |core| core.remove_edge(request).await).await?;
            if admin.output == Output::Json {
                print_edges(&answer.removed, Output::Json);
            } else {
                for EdgeStatus { name, id, waiting_bytes, .. } in &answer.removed {
                    println!("removed {name} ({id})");
                    if *waiting_bytes > 0 {
                        let waiting = waiting_bytes.div_ceil(1024);
                        println!(
                            "  {waiting} KiB of counts that it has not sent are lost, even if it comes back"
                        );
                    }
                }
            }
        }
    }
    Ok(())
}

fn print_json(value: &serde_json::Value) {
    println!("{value:#}");
}

fn print_edges(edges: &[EdgeStatus], output: Output) {
    if output == Output::Json {
        return print_json(&edges.iter().map(to_json).collect());
    }
    let header = ["NAME", "REGION", "STATE", "COMPLETE", "WAITING", "ID"].map(str::to_owned);
    let row = |edge: &EdgeStatus| {
        let state = match (edge.is_connected, edge.reported_ms) {
            (true, _) => "connected".to_owned(),
            (false, None) => "away".to_owned(),
            (false, reported_ms) => format!("away, heard {}", age(reported_ms)),
        };
        let EdgeStatus { name, region, id, .. } = edge.clone();
        let waiting = format!("{} KiB", edge.waiting_bytes.div_ceil(1024));
        [name, region, state, age(edge.complete_to_ms), waiting, id]
    };
    print!("{}", table([header].into_iter().chain(edges.iter().map(row)).collect()));
}

fn age(at_ms: Option<i64>) -> String {
    match at_ms {
        None => "never".into(),
        Some(at_ms) => {
            let seconds = (SystemClock.now_ms() - at_ms).max(0) / 1000;
            match seconds {
                0..120 => format!("{seconds} s ago"),
                120..7200 => format!("{} min ago", seconds / 60),
                7200..172_800 => format!("{} h ago", seconds / 3600),
                _ => format!("{} d ago", seconds / 86_400),
            }
        }
    }
}

/// Aligns columns to the left.
fn table<const N: usize>(rows: Vec<[String; N]>) -> String {
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let rows = [["NAME", "REGION"], ["edge/é", "eu"], ["a", ""]];
        let rows = rows.map(|row| row.map(str::to_owned)).to_vec();
        assert_eq!(table(rows), "NAME    REGION\nedge/é  eu\na\n");
    }
}
