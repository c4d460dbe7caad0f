//! `tributary ctl tenant`.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use serde_json::json;
use tributary_admin_proto::{
    ApplyTenantRequest, DeleteTenantRequest, GetTenantRequest, ListTenantsRequest, TenantStatus,
};
use tributary_config::{Config, Retention, TenantFile};
use tributary_metadata::Settings;
use tributary_proto::node::TenantUse;

use crate::client::{AdminArgs, Output, print_json, warn_of_lagging_nodes};
use crate::table::table;

#[derive(Subcommand)]
pub enum TenantCommand {
    /// Lists the tenants, with their usage next to each limit
    List(AdminArgs),
    /// Prints a tenant as a file that `apply` reads
    Show {
        name: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Creates or changes tenants. docs/guides/tenants.md describes their files
    Apply {
        /// One file for each tenant, or - for standard input
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Confirms a shorter retention, which deletes older data permanently
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Deletes a tenant with its API keys and all its data
    Delete {
        name: String,
        /// Confirms that the data is deleted permanently
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        admin: AdminArgs,
    },
}

pub(crate) async fn run(command: TenantCommand) -> Result<()> {
    match command {
        TenantCommand::List(admin) => {
            let tenants = admin
                .call(async |core| core.list_tenants(ListTenantsRequest {}).await)
                .await?
                .tenants;
            match admin.output {
                Output::Json => print_json(&tenants.iter().map(to_json).collect()),
                Output::Table => print_table(&tenants),
            }
            warn_of_unlimited_weights(&tenants);
        }
        TenantCommand::Show { name, admin } => {
            let yaml = admin
                .call(async |core| core.get_tenant(GetTenantRequest { name }).await)
                .await?
                .yaml;
            match admin.output {
                Output::Json => print_json(&file_to_json(&yaml)?),
                Output::Table => print!("{yaml}"),
            }
        }
        TenantCommand::Apply { files, force, admin } => apply(&files, force, &admin).await?,
        TenantCommand::Delete { name, force, admin } => {
            ensure!(
                force,
                "this deletes the API keys and all data of {name}, immediately and permanently: --force confirms it"
            );
            let request = DeleteTenantRequest { name: name.clone() };
            let changed = admin.call(async |core| core.delete_tenant(request).await).await?;
            match admin.output {
                Output::Json => print_json(&json!({ "name": name, "behind": changed.behind })),
                Output::Table => println!("deleted {name}"),
            }
            warn_of_lagging_nodes(&changed, "may still accept its API keys");
        }
    }
    Ok(())
}

/// Checks all files before it applies the first one.
async fn apply(files: &[PathBuf], force: bool, admin: &AdminArgs) -> Result<()> {
    let usual = usual_retention(admin).await?;
    let mut checked = Vec::new();
    for file in files {
        let yaml = read(file).with_context(|| format!("cannot read {}", file.display()))?;
        warn_of_removed_prices(TenantFile::parse(file, &yaml, &usual)?, admin).await;
        checked.push(yaml);
    }
    let mut applied = Vec::new();
    for (file, yaml) in files.iter().zip(checked) {
        let answer = admin
            .call(async |core| core.apply_tenant(ApplyTenantRequest { yaml, force }).await)
            .await;
        let tenant = file_to_json(
            &answer.with_context(|| format!("{} is not applied", file.display()))?.yaml,
        )?;
        if admin.output == Output::Table {
            println!(
                "applied the tenant {} (revision {})",
                tenant["name"].as_str().unwrap_or_default(),
                tenant["revision"]
            );
        }
        applied.push(tenant);
    }
    if admin.output == Output::Json {
        print_json(&applied.into());
    }
    Ok(())
}

/// Warns if applying a tenant's file would remove all its prices. Imported prices are easily
/// missing in a file that was written by hand.
async fn warn_of_removed_prices(mut new: TenantFile, admin: &AdminArgs) {
    let name = new.name();
    let request = GetTenantRequest { name: name.to_string() };
    let old = admin.call(async |core| core.get_tenant(request).await).await;
    let old = old.and_then(|old| file_to_json(&old.yaml)).unwrap_or_default();
    let count = old["metrics"]["prices"].as_array().map_or(0, Vec::len);
    if count > 0 && new.prices_mut().is_empty() {
        eprintln!("This file has no metrics.prices, so it removes all {count} prices of {name}.");
    }
}

/// The retention of tenants that have none of their own.
pub(crate) async fn usual_retention(admin: &AdminArgs) -> Result<Retention> {
    let settings = Settings::from_names(&admin.status().await?.settings);
    Ok(Config::from_settings(&settings).store.retention)
}

pub(crate) fn read(file: &Path) -> std::io::Result<String> {
    if file == "-" {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(file)
    }
}

/// Converts a tenant's file to JSON without checking it, since a core of a later release may send
/// fields that this build does not know.
fn file_to_json(yaml: &str) -> Result<serde_json::Value> {
    Ok(serde_saphyr::from_str(yaml)?)
}

fn to_json(tenant: &TenantStatus) -> serde_json::Value {
    let total = tenant.total.clone().unwrap_or_default();
    let highest = tenant.highest.clone().unwrap_or_default();
    let usage = |field: fn(&TenantUse) -> f64, limit: Option<u64>| json!({ "total": field(&total), "highest": field(&highest), "limit": limit });
    json!({
        "name": tenant.name,
        "revision": tenant.revision,
        "keys": tenant.keys,
        "spans_per_second": usage(|used| used.spans_per_second, tenant.spans_per_second_limit),
        "samples_per_second": usage(|used| used.samples_per_second, tenant.samples_per_second_limit),
        "concurrent_queries": usage(|used| used.running_queries as f64, tenant.concurrent_queries_limit),
        "label_sets": { "total": tenant.label_sets, "limit": tenant.label_sets_limit, "full": tenant.is_full },
        "cpus": total.cpus,
        "memory_bytes": total.memory_bytes,
        "stored_bytes": total.stored_bytes,
    })
}

fn warn_of_unlimited_weights(tenants: &[TenantStatus]) {
    let unlimited = tenants.iter().filter(|tenant| tenant.has_unlimited_weights);
    let names: Vec<_> = unlimited.map(|tenant| tenant.name.as_str()).collect();
    if !names.is_empty() {
        eprintln!(
            "warning: a caller can make one request count as a million in these tenants, with the header tracestate: {}. Set metrics.sampling.min_probability in their files, for example to 0.01",
            names.join(", ")
        );
    }
}

fn print_table(tenants: &[TenantStatus]) {
    let header = [
        "NAME",
        "API KEYS",
        "SPANS/S",
        "SAMPLES/S",
        "LABEL SETS TODAY",
        "QUERIES",
        "CPU",
        "MEMORY",
        "DISK",
    ]
    .map(str::to_owned);
    let resources: [fn(&TenantUse) -> f64; 3] =
        [|used| used.cpus, |used| used.memory_bytes as f64, |used| used.stored_bytes as f64];
    let resources = resources.map(|amount| {
        let totals = tenants.iter().filter_map(|tenant| tenant.total.as_ref());
        (amount, totals.map(amount).sum::<f64>())
    });
    let rows = tenants.iter().map(|tenant| {
        let total = tenant.total.clone().unwrap_or_default();
        let highest = tenant.highest.clone().unwrap_or_default();
        let usage = |field: fn(&TenantUse) -> f64, limit: Option<u64>| match limit {
            Some(limit) => {
                format!("{:.0} (busiest node: {:.0} of {limit})", field(&total), field(&highest))
            }
            None => format!("{:.0}", field(&total)),
        };
        let limit = tenant.label_sets_limit.map(|limit| format!(" of {limit}")).unwrap_or_default();
        let [cpu, memory, disk] = resources.map(|(amount, cluster_total)| {
            format!(
                "{:.1}%",
                if cluster_total > 0.0 { 100.0 * amount(&total) / cluster_total } else { 0.0 }
            )
        });
        [
            tenant.name.clone(),
            tenant.keys.to_string(),
            usage(|used| used.spans_per_second, tenant.spans_per_second_limit),
            usage(|used| used.samples_per_second, tenant.samples_per_second_limit),
            format!("{}{limit}{}", tenant.label_sets, if tenant.is_full { ", full" } else { "" }),
            usage(|used| used.running_queries as f64, tenant.concurrent_queries_limit),
            cpu,
            memory,
            disk,
        ]
    });
    print!("{}", table([header].into_iter().chain(rows).collect()));
}
