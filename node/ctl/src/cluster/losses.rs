//! `tributary ctl loss`.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::json::loss_to_json;
use tributary_admin_proto::{AcknowledgeLossRequest, LossStatus, ranges};

use crate::client::{AdminArgs, Output, print_json};

#[derive(Subcommand)]
pub enum LossCommand {
    /// Lists the periods for which data may be missing
    List(AdminArgs),
    /// Ends the alert and the query warnings of a loss. It does not bring any data back
    Acknowledge {
        /// The number of the loss, as `tributary ctl status` shows it
        id: u64,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) async fn run(command: LossCommand) -> Result<()> {
    match command {
        LossCommand::List(admin) => {
            let losses = admin.status().await?.losses;
            match admin.output {
                Output::Json => {
                    print_json(&json!(losses.iter().map(loss_to_json).collect::<Vec<_>>()));
                }
                Output::Table if losses.is_empty() => println!("No loss of data is known."),
                Output::Table => {
                    for loss in &losses {
                        print_loss(loss);
                    }
                }
            }
        }
        LossCommand::Acknowledge { id, admin } => {
            let request = AcknowledgeLossRequest { id };
            admin.call(async |core| core.acknowledge_loss(request).await).await?;
            match admin.output {
                Output::Json => print_json(&json!({ "acknowledged": id })),
                Output::Table => println!("Queries no longer warn of the loss {id}."),
            }
        }
    }
    Ok(())
}

fn print_loss(loss: &LossStatus) {
    println!("{}\n  shards        {}", loss.sentence(), ranges(&loss.shards));
    let edges = if loss.edges.is_empty() { "no edge".into() } else { loss.edges.join(", ") };
    println!("  reported by   {edges}");
    println!("  acknowledged  {}", if loss.is_acknowledged { "yes" } else { "no" });
}
