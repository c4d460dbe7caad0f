//! `tributary ctl edge`.

use anyhow::Result;
use clap::Subcommand;
use tributary_proto::admin::{EdgeStatus, ListEdgesRequest, RemoveEdgeRequest};

use super::client::{AdminArgs, Output, print_json};
use super::table::{age, table};
use crate::admin::edges::to_json;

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

pub(super) async fn run(command: EdgeCommand) -> Result<()> {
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

fn print_edges(edges: &[EdgeStatus], output: Output) {
    if output == Output::Json {
        return print_json(&edges.iter().map(to_json).collect());
    }
    let header = ["NAME", "REGION", "STATE", "COMPLETE", "WAITING", "ID"].map(str::to_owned);
    let row = |edge: &EdgeStatus| {
        let state = match (edge.is_connected, edge.reported_ms) {
            (true, _) => format!("connected to {}", edge.core),
            (false, None) => "away".to_owned(),
            (false, reported_ms) => format!("away, heard {}", age(reported_ms)),
        };
        let EdgeStatus { name, region, id, .. } = edge.clone();
        let waiting = format!("{} KiB", edge.waiting_bytes.div_ceil(1024));
        [name, region, state, age(edge.complete_to_ms), waiting, id]
    };
    print!("{}", table([header].into_iter().chain(edges.iter().map(row)).collect()));
}
