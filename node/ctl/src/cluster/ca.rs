//! `tributary ctl ca`.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::{GetCaRequest, GetCaResponse, RotateCaRequest, WithdrawCaRequest};

use crate::client::{AdminArgs, Output, print_json};

#[derive(Subcommand)]
pub enum CaCommand {
    /// Prints the certificate of the cluster's CA, and during a rotation also the previous one
    Show(AdminArgs),
    /// Shows which nodes still need the previous CA
    Status(AdminArgs),
    /// Creates a new CA, and ends all join tokens and sessions. Nodes and clients can trust either
    /// CA until the previous one is withdrawn
    Rotate(AdminArgs),
    /// Ends the trust in the previous CA. Clients that lack the new one can no longer connect
    Withdraw {
        /// Withdraws it although edges still need it. They have to join again
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) async fn run(command: CaCommand) -> Result<()> {
    use CaCommand::{Rotate, Show, Status, Withdraw};
    let (Show(admin) | Status(admin) | Rotate(admin) | Withdraw { admin, .. }) = &command;
    let status = admin.call(async |core| match command {
        Show(_) | Status(_) => core.get_ca(GetCaRequest {}).await,
        Rotate(_) => core.rotate_ca(RotateCaRequest {}).await,
        Withdraw { force, .. } => core.withdraw_ca(WithdrawCaRequest { force }).await,
    });
    let status = status.await?;
    match admin.output {
        Output::Json => print_json(&json!(status)),
        Output::Table if matches!(command, Show(_)) => print!("{}", status.certificate),
        Output::Table => print_status(&status),
    }
    Ok(())
}

fn print_status(GetCaResponse { sha256, previous_sha256, waiting_for, .. }: &GetCaResponse) {
    println!("CA           {sha256}");
    if previous_sha256.is_empty() {
        return println!("No other CA is trusted.");
    }
    println!("previous CA  {previous_sha256}");
    if waiting_for.is_empty() {
        println!("All nodes have the new CA.");
    } else {
        println!("These still need the previous CA: {}.", waiting_for.join(", "));
    }
    println!(
        "Give all clients the output of 'tributary ctl ca show', and then run 'tributary ctl ca withdraw'."
    );
}
