//! `tributary ctl template`.

use anyhow::Result;
use clap::{Args, Subcommand};
use serde_json::json;
use tributary_admin_proto::{ChangeTemplatesRequest, ListTemplatesRequest, SpanNameTemplate};

use crate::client::{Output, print_json, warn_of_lagging_nodes};
use crate::rules::TenantArgs;
use crate::table::{age, printable, table};

#[derive(Subcommand)]
pub enum TemplateCommand {
    /// Lists the templates, and the names that are kept as they are
    List {
        /// Only those of this service
        #[arg(long)]
        service: Option<String>,
        #[command(flatten)]
        tenant_args: TenantArgs,
    },
    /// Makes templates apply in any case, such as 'GET /users/*'. One without a wildcard keeps a name
    Pin {
        #[arg(value_name = "TEMPLATE", required = true)]
        templates: Vec<String>,
        #[command(flatten)]
        service_args: ServiceArgs,
    },
    /// Stops templates from applying, and from being learned again
    Reject {
        #[arg(value_name = "TEMPLATE", required = true)]
        templates: Vec<String>,
        #[command(flatten)]
        service_args: ServiceArgs,
    },
    /// Rejects a template, and pins others in its place
    Correct {
        wrong: String,
        #[arg(required = true)]
        right: Vec<String>,
        #[command(flatten)]
        service_args: ServiceArgs,
    },
    /// Removes templates from the list, also pinned and rejected ones. They can be learned again
    Delete {
        #[arg(value_name = "TEMPLATE", required_unless_present = "all")]
        templates: Vec<String>,
        /// All templates of the service
        #[arg(long, conflicts_with = "templates")]
        all: bool,
        #[command(flatten)]
        service_args: ServiceArgs,
    },
}

#[derive(Args)]
pub struct ServiceArgs {
    /// The service whose spans have these names
    #[arg(long)]
    service: String,
    #[command(flatten)]
    tenant: TenantArgs,
}

pub(crate) async fn run(command: TemplateCommand) -> Result<()> {
    let nothing = ChangeTemplatesRequest::default();
    match command {
        TemplateCommand::List { service, tenant_args } => list(service, tenant_args).await,
        TemplateCommand::Pin { templates, service_args } => {
            change(service_args, ChangeTemplatesRequest { pin: templates, ..nothing }).await
        }
        TemplateCommand::Reject { templates, service_args } => {
            change(service_args, ChangeTemplatesRequest { reject: templates, ..nothing }).await
        }
        TemplateCommand::Correct { wrong, right, service_args } => {
            change(
                service_args,
                ChangeTemplatesRequest { reject: vec![wrong], pin: right, ..nothing },
            )
            .await
        }
        TemplateCommand::Delete { templates, all, service_args } => {
            change(
                service_args,
                ChangeTemplatesRequest { delete: templates, deletes_all: all, ..nothing },
            )
            .await
        }
    }
}

async fn list(service: Option<String>, TenantArgs { tenant, admin }: TenantArgs) -> Result<()> {
    let request = ListTemplatesRequest { tenant };
    let mut templates =
        admin.call(async |core| core.list_templates(request).await).await?.templates;
    templates.retain(|template| service.as_ref().is_none_or(|name| *name == template.service));
    let header = ["SERVICE", "STATE", "ADDED", "TEMPLATE"].map(str::to_owned);
    match admin.output {
        Output::Json => print_json(&json!(templates)),
        Output::Table if templates.is_empty() => {
            println!(
                "{} has no templates. A service gets some once it has more than 1,000 span names in a day.",
                service.map_or("The tenant".into(), |name| format!("The service {name:?}"))
            );
        }
        Output::Table => {
            let rows =
                templates.into_iter().map(|SpanNameTemplate { service, text, state, added_ms }| {
                    [printable(&service), state, age(Some(added_ms)), printable(&text)]
                });
            print!("{}", table([header].into_iter().chain(rows).collect()));
        }
    }
    Ok(())
}

async fn change(service_args: ServiceArgs, changes: ChangeTemplatesRequest) -> Result<()> {
    let ServiceArgs { service, tenant: TenantArgs { tenant, admin } } = service_args;
    let request = ChangeTemplatesRequest { tenant, service: service.clone(), ..changes };
    let ChangeTemplatesRequest { pin, reject, delete, .. } = request.clone();
    let changed = admin.call(async |core| core.change_templates(request).await).await?;
    match admin.output {
        Output::Json => print_json(&json!({ "service": service, "behind": changed.behind })),
        Output::Table => {
            for (verb, texts) in [("deleted", delete), ("rejected", reject), ("pinned", pin)] {
                for text in texts {
                    println!("{verb} {text}");
                }
            }
            println!("The change applies to new spans whose service.name is {service:?}.");
        }
    }
    warn_of_lagging_nodes(&changed, "use the old templates");
    Ok(())
}
