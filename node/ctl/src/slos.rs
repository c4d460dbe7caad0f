//! `tributary ctl slo`.

use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::{ObjectivesFile, RulesOfTenant};

use crate::client::{Output, print_json};
use crate::rule_files::read_file;
use crate::rules::{TenantArgs, print_file};

/// The objectives that apply until a file is applied.
const DEFAULTS: &str = "availability: 99.9\nlatency: 99\nwithin: 1s\nnotify: false\nservices: {}\n";

#[derive(Subcommand)]
pub enum SloCommand {
    /// Replaces the objectives of a tenant's services. docs/guides/rules.md describes the file
    Apply {
        file: PathBuf,
        #[command(flatten)]
        tenant_args: TenantArgs,
    },
    /// Prints the objectives as a file that `apply` reads. The web UI and /api/v1/slos show the
    /// budgets
    Show(TenantArgs),
}

pub(crate) async fn run(command: SloCommand) -> Result<()> {
    match command {
        SloCommand::Apply { file, tenant_args } => {
            let yaml = read_file(&file)?.text;
            let request =
                tenant_args.request(ObjectivesFile { tenant: tenant_args.tenant.clone(), yaml })?;
            let applied =
                tenant_args.admin.call(async |core| core.apply_objectives(request).await).await;
            applied.with_context(|| format!("{} was not applied", file.display()))?;
            match tenant_args.admin.output {
                Output::Json => print_json(&json!({ "applied": [file.to_string_lossy()] })),
                Output::Table => println!("applied {}", file.display()),
            }
        }
        SloCommand::Show(tenant_args) => {
            let request =
                tenant_args.request(RulesOfTenant { tenant: tenant_args.tenant.clone() })?;
            let yaml =
                tenant_args.admin.call(async |core| core.get_objectives(request).await).await?.yaml;
            print_file(if yaml.is_empty() { DEFAULTS } else { &yaml }, tenant_args.admin.output)?;
        }
    }
    Ok(())
}
