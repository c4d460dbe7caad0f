//! `tributary ctl edge`.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::json::edge_to_json;
use tributary_admin_proto::{EdgeStatus, ListEdgesRequest, RemoveEdgeRequest};
use tributary_identity::Role;

use super::tokens::TokenArgs;
use crate::client::{AdminArgs, Output, print_json};
use crate::table::{age, table};

#[derive(Subcommand)]
pub enum EdgeCommand {
    /// Prints the command that joins a new edge to the cluster
    Token {
        /// Value of the label `region` on all metrics of the edge. With '*', each edge names its
        /// own region and hosts
        #[arg(long, default_value = "")]
        region: String,
        #[command(flatten)]
        token: TokenArgs,
    },
    /// Lists all edges of the cluster, including those that are unreachable
    List {
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Removes an edge's node registration, so that queries stop waiting for it. Data that it has
    /// not sent is lost
    Remove {
        /// Name or id
        #[arg(value_name = "EDGE")]
        edge: String,
        /// Removes the edge even if it is connected. It exits, and needs an empty data folder and a
        /// new token to join again
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) async fn run(command: EdgeCommand) -> Result<()> {
    match command {
        EdgeCommand::Token { region, token } => token.create(Role::Edge, region).await?,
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
        return print_json(&json!(Vec::from_iter(edges.iter().map(edge_to_json))));
    }
    let header = ["NAME", "REGION", "STATE", "COMPLETE UP TO", "BACKLOG", "API KEYS", "ID"]
        .map(str::to_owned);
    let row = |edge: &EdgeStatus| {
        let state = match (edge.is_connected, edge.reported_ms) {
            _ if edge.signed_off_ms.is_some() => format!("signed off {}", age(edge.signed_off_ms)),
            (true, _) => format!("connected to {}", edge.core),
            (false, None) => "unreachable".to_owned(),
            (false, reported_ms) => format!("unreachable, last seen {}", age(reported_ms)),
        };
        let EdgeStatus { name, region, id, .. } = edge.clone();
        let waiting = format!("{} KiB", edge.waiting_bytes.div_ceil(1024));
        [
            name,
            region,
            state,
            if edge.signed_off_ms.is_some() { "all sent".into() } else { age(edge.complete_to_ms) },
            waiting,
            if edge.is_lagging { "lagging" } else { "caught up" }.into(),
            id,
        ]
    };
    print!("{}", table([header].into_iter().chain(edges.iter().map(row)).collect()));
}
