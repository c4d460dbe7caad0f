//! `tributary ctl settings`: what holds for all cores.

use anyhow::Result;
use clap::Subcommand;
use tributary_admin_proto::ChangeSettingRequest;
use tributary_model::Duration;

use crate::client::{AdminArgs, Output, print_json};
use crate::table::table;

#[derive(Subcommand)]
pub enum SettingsCommand {
    /// Lists the settings. docs/reference/configuration.md describes them
    Show(AdminArgs),
    /// Changes a setting on all cores
    Set {
        /// Path as in the configuration file, such as store.retention.raw
        name: String,
        /// A duration, such as 30d
        value: String,
        /// Confirms a shorter retention, which deletes older data permanently
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) async fn run(command: SettingsCommand) -> Result<()> {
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
