//! `tributary ctl clock`.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::ConfirmClockRequest;
use tributary_model::rfc3339;
use tributary_time::Timestamp;

use crate::client::{AdminArgs, Output, print_json};

#[derive(Subcommand)]
pub enum ClockCommand {
    /// Confirms that the cluster time in `status` is right after a jump or a long stop. Data and
    /// backups that have expired by that time are then deleted for good
    Confirm(AdminArgs),
}

pub(crate) async fn run(ClockCommand::Confirm(admin): ClockCommand) -> Result<()> {
    let confirmed = admin.call(async |core| core.confirm_clock(ConfirmClockRequest {}).await);
    let now = Timestamp::from_ms(confirmed.await?.now_ms);
    match admin.output {
        Output::Json => print_json(&json!({ "confirmed_ms": now })),
        Output::Table => println!("Data now expires as of {}.", rfc3339::format(now)),
    }
    Ok(())
}
