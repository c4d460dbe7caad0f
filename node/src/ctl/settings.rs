//! `tributary ctl settings` and `tributary ctl upgrade`: what holds for all cores.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;
use tributary_proto::admin::{ChangeSettingRequest, FinishUpgradeRequest};

use super::client::{AdminArgs, Output, print_json};
use super::table::table;
use crate::config::Duration;

#[derive(Subcommand)]
pub enum SettingsCommand {
    /// Lists the settings. docs/configuration.md describes them
    Show(AdminArgs),
    /// Changes a setting on all cores
    Set {
        /// Path as in the configuration file, such as store.retention.raw
        name: String,
        /// A duration, such as 30d
        value: String,
        /// Confirms a shorter retention, which deletes older data for good
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

#[derive(Subcommand)]
pub enum UpgradeCommand {
    /// Lets the cluster use the newest format level of its cores. No node can go back to an older release afterwards
    Finish(AdminArgs),
}

pub(super) async fn run(command: SettingsCommand) -> Result<()> {
    let admin = match command {
        SettingsCommand::Show(admin) => admin,
        SettingsCommand::Set { name, value, force, admin } => {
            let request = ChangeSettingRequest { name, value, force };
            admin.call(async |core| core.change_setting(request).await).await?;
            admin
        }
    };
    let settings = admin.status().await?.settings.into_iter();
    let settings = settings.map(|(name, ms)| (name, Duration::ms(ms).to_string()));
    match admin.output {
        Output::Json => print_json(&settings.collect()),
        Output::Table => print!("{}", table(settings.map(|(name, value)| [name, value]).collect())),
    }
    Ok(())
}

pub(super) async fn upgrade(UpgradeCommand::Finish(admin): UpgradeCommand) -> Result<()> {
    let level =
        admin.call(async |core| core.finish_upgrade(FinishUpgradeRequest {}).await).await?.level;
    match admin.output {
        Output::Json => print_json(&json!({ "level": level })),
        Output::Table => {
            println!("The upgrade is finished: the cluster uses format level {level}.");
        }
    }
    Ok(())
}
