//! `tributary ctl edge`.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use clap::Subcommand;
use serde_json::json;
use tributary_access::stored::Field;
use tributary_admin_proto::json::{edge_to_json, scope_to_json};
use tributary_admin_proto::{EdgeStatus, ListEdgesRequest, RemoveEdgeRequest, SetEdgeScopeRequest};
use tributary_config::Size;
use tributary_identity::Role;
use tributary_model::EdgeScope;

use super::scopes::{ScopeArgs, describe, read_scope};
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
        scope: ScopeArgs,
        #[command(flatten)]
        token: TokenArgs,
    },
    /// Shows or changes the scope of an edge: the tenants and the labels that its data must have
    Scope {
        #[arg(value_name = "NAME")]
        edge: String,
        #[command(flatten)]
        scope: ScopeArgs,
        #[command(flatten)]
        admin: AdminArgs,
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
        EdgeCommand::Token { region, scope, token } => {
            token.create(Role::Edge, region, scope.applied_to(EdgeScope::default())).await?;
        }
        EdgeCommand::Scope { edge, scope, admin } => change_scope(edge, scope, admin).await?,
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

async fn change_scope(edge: String, changes: ScopeArgs, admin: AdminArgs) -> Result<()> {
    let listed = admin.call(async |core| core.list_edges(ListEdgesRequest {}).await).await?;
    let is_meant = |known: &EdgeStatus| {
        [&known.name, known.name.trim_start_matches("edge/")].contains(&&*edge)
    };
    let known = listed.edges.into_iter().find(is_meant);
    let EdgeStatus { name, region, mut scope, .. } = known
        .with_context(|| format!("there is no edge {edge:?}: see 'tributary ctl edge list'"))?;
    // The first scope of an edge keeps it in its region.
    let present = read_scope(scope.as_ref()).unwrap_or_else(|| {
        let mut labels = BTreeMap::new();
        if !region.is_empty() {
            labels.insert(EdgeScope::REGION.into(), region);
        }
        EdgeScope { labels, ..EdgeScope::default() }
    });
    let mut behind = Vec::new();
    if let Some(wanted) = changes.applied_to(present.clone()) {
        let mut labels = wanted.labels.iter();
        let loses_tenants = wanted
            .tenants
            .as_ref()
            .is_some_and(|new| present.tenants.is_none_or(|old| !old.is_subset(new)));
        if loses_tenants || labels.any(|(name, value)| present.labels.get(name) != Some(value)) {
            eprintln!(
                "What the edge has accepted outside this scope, and has not sent yet, is dropped: see 'tributary ctl loss list'."
            );
        }
        scope = wanted.to_field();
        let request = SetEdgeScopeRequest { edge, scope: scope.clone() };
        behind = admin.call(async |core| core.set_edge_scope(request).await).await?.behind;
    }
    if admin.output == Output::Json {
        print_json(
            &json!({ "name": name, "scope": scope.as_ref().map(scope_to_json), "behind": behind }),
        );
        return Ok(());
    }
    let rate =
        scope.as_ref().map(|scope| format!("; up to {} a second", Size::bytes(scope.max_rate)));
    println!("{name}: {}{}", describe(scope.as_ref()), rate.unwrap_or_default());
    if behind.contains(&name) {
        eprintln!("The edge does not know this scope yet, so it still accepts data outside it.");
    }
    Ok(())
}

fn print_edges(edges: &[EdgeStatus], output: Output) {
    if output == Output::Json {
        return print_json(&json!(edges.iter().map(edge_to_json).collect::<Vec<_>>()));
    }
    let header = [
        "NAME",
        "REGION",
        "STATE",
        "LINK",
        "SENT",
        "COMPLETE UP TO",
        "BACKLOG",
        "API KEYS",
        "ID",
        "SCOPE",
    ]
    .map(str::to_owned);
    print!("{}", table([header].into_iter().chain(edges.iter().map(edge_row)).collect()));
}

fn edge_row(edge: &EdgeStatus) -> [String; 10] {
    let state = match (edge.is_connected, edge.reported_ms) {
        _ if edge.signed_off_ms.is_some() => format!("signed off {}", age(edge.signed_off_ms)),
        (true, _) => format!("connected to {}", edge.core),
        (false, None) => "unreachable".to_owned(),
        (false, reported_ms) => format!("unreachable, last seen {}", age(reported_ms)),
    };
    let EdgeStatus { name, region, id, .. } = edge.clone();
    let live_link = if edge.is_connected { edge.link } else { None };
    let link = live_link.map_or("-".to_owned(), |link| {
        let transport = if link.is_tcp { "TCP" } else { "QUIC" };
        format!("{transport}, {} ms", link.round_trip_us.div_ceil(1000))
    });
    let in_kib = |bytes: u64| format!("{} KiB", bytes.div_ceil(1024));
    let outlook = match live_link.filter(|link| link.has_backlog).map(|link| link.catch_up_s) {
        None => String::new(),
        Some(None) => ", not shrinking".into(),
        Some(Some(seconds)) => format!(", about {} min left", seconds / 60 + 1),
    };
    [
        name,
        region,
        state,
        link,
        edge.link.map_or("-".into(), |link| in_kib(link.sent_bytes)),
        if edge.signed_off_ms.is_some() { "all sent".into() } else { age(edge.complete_to_ms) },
        in_kib(edge.waiting_bytes) + &outlook,
        if edge.is_lagging { "lagging" } else { "caught up" }.into(),
        id,
        describe(edge.scope.as_ref()),
    ]
}
