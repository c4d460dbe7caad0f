//! `tributary ctl price`: shows and imports the section `metrics.prices` of a tenant's file.

mod litellm;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use serde_json::json;
use tributary_admin_proto::{ApplyTenantRequest, GetTenantRequest};
use tributary_config::TenantFile;
use tributary_model::{Date, ModelPrice, PriceList};
use tributary_runtime::{Clock, SystemClock};
use tributary_time::Millis;

use self::litellm::ListedModel;
use crate::client::{Output, print_json};
use crate::rules::TenantArgs;
use crate::table::{printable, table};
use crate::tenants::{read, usual_retention};

const DEFAULT_PROVIDERS: [&str; 3] = ["openai", "anthropic", "vertex_ai-language-models"];

#[derive(Subcommand)]
pub enum PriceCommand {
    /// Lists a tenant's prices, in dollars for a million tokens
    List(TenantArgs),
    /// Adds the prices of LiteLLM's model_prices_and_context_window.json to a tenant's list
    Import(ImportArgs),
}

#[derive(Args)]
pub struct ImportArgs {
    /// LiteLLM's price file, or - for standard input
    file: PathBuf,
    /// Imports the models with this litellm_provider, and can be repeated. Without --provider and --model, those of
    /// openai, anthropic and vertex_ai-language-models are imported
    #[arg(long = "provider", value_name = "NAME")]
    providers: Vec<String>,
    /// Also imports the model with this name in the file, such as azure/gpt-5, and can be repeated
    #[arg(long = "model", value_name = "NAME")]
    models: Vec<String>,
    /// The day from which changed prices apply, such as 2027-01-31 [default: today]. The prices of
    /// new models apply to all their history
    #[arg(long, value_name = "DATE")]
    from: Option<Date>,
    /// Keeps the prices of the models that are in the list, such as those of your contract
    #[arg(long, conflicts_with = "from")]
    only_new: bool,
    /// Shows the new entries, and changes nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    tenant_args: TenantArgs,
}

pub(crate) async fn run(command: PriceCommand) -> Result<()> {
    match command {
        PriceCommand::List(tenant_args) => {
            let mut file = tenant_file(&tenant_args).await?;
            let none = "The tenant has no prices. 'tributary ctl price import' adds some.";
            print_prices(file.prices_mut(), tenant_args.admin.output, none);
            Ok(())
        }
        PriceCommand::Import(args) => import(args).await,
    }
}

async fn import(args: ImportArgs) -> Result<()> {
    let listed = read(&args.file).map_err(Into::into).and_then(|text| litellm::parse(&text));
    let listed = listed.with_context(|| format!("cannot read {}", args.file.display()))?;
    let mut chosen = choose(listed, &args.providers, &args.models)?;
    let today = Date(SystemClock.now().floor(Millis::DAY));
    let mut file = tenant_file(&args.tenant_args).await?;
    if args.only_new {
        let known: BTreeSet<_> = file.prices_mut().iter().map(|price| &*price.model).collect();
        chosen.retain(|listed| {
            !known.contains(&*listed.price.model) && !known.contains(listed.price.undated_model())
        });
    }
    let added = merge(file.prices_mut(), &chosen, args.from.unwrap_or(today));
    let count = file.prices_mut().len();
    ensure!(
        count <= PriceList::MAX_ENTRIES,
        "the list would have {count} entries, and at most {} are allowed: choose fewer with --provider or --model",
        PriceList::MAX_ENTRIES
    );
    let admin = &args.tenant_args.admin;
    if !args.dry_run && !added.is_empty() {
        let request = ApplyTenantRequest { yaml: file.to_yaml(), force: false };
        admin.call(async |core| core.apply_tenant(request).await).await?;
    }
    print_prices(&added, admin.output, "The tenant has these prices already.");
    if admin.output == Output::Table && !added.is_empty() {
        print_unsupported(&chosen, &added);
        let changed = added.iter().filter(|entry| entry.from.is_some());
        let changed: Vec<_> = changed.map(|entry| printable(&entry.model)).collect();
        println!("New models: {}.", added.len() - changed.len());
        if !changed.is_empty() {
            println!("Changed prices, which --only-new would keep: {}.", changed.join(", "));
        }
        let name = file.name();
        if args.dry_run {
            println!("Nothing has changed, because of --dry-run.");
        } else {
            println!(
                "The prices are in metrics.prices of the tenant {name}. If you keep its file, save it again with 'tributary ctl tenant show {name}'."
            );
        }
    }
    Ok(())
}

async fn tenant_file(TenantArgs { tenant, admin }: &TenantArgs) -> Result<TenantFile> {
    let request = GetTenantRequest { name: tenant.clone() };
    let yaml = admin.call(async |core| core.get_tenant(request).await).await?.yaml;
    Ok(TenantFile::parse(Path::new(tenant), &yaml, &usual_retention(admin).await?)?)
}

fn choose(
    mut listed: Vec<ListedModel>,
    providers: &[String],
    models: &[String],
) -> Result<Vec<ListedModel>> {
    let known: BTreeSet<_> = listed.iter().map(|entry| entry.provider.as_str()).collect();
    for name in providers {
        ensure!(
            known.contains(&**name),
            "the file has no provider {name:?}, but these: {}",
            printable(&known.iter().copied().collect::<Vec<_>>().join(", "))
        );
    }
    for name in models {
        let is_known = listed.iter().any(|entry| entry.price.model == *name);
        ensure!(is_known, "the file has no prices for the tokens of a model {name:?}");
    }
    let is_default = providers.is_empty() && models.is_empty();
    listed.retain(|entry| {
        providers.contains(&entry.provider)
            || models.contains(&entry.price.model)
            || (is_default && DEFAULT_PROVIDERS.contains(&&*entry.provider))
    });
    ensure!(!listed.is_empty(), "the file has no prices of {}", DEFAULT_PROVIDERS.join(", "));
    Ok(listed)
}

/// Adds the prices that the list lacks, and returns the new entries. A changed price applies from
/// `from` on, so that the past keeps its cost.
fn merge(list: &mut Vec<ModelPrice>, chosen: &[ListedModel], from: Date) -> Vec<ModelPrice> {
    let amounts = |existing: &ModelPrice| {
        (existing.input, existing.cache_read, existing.cache_write, existing.output)
    };
    let known: BTreeSet<_> = list.iter().map(|existing| existing.model.clone()).collect();
    let mut added = Vec::new();
    for ListedModel { price, .. } in chosen {
        let entries = list.iter().filter(|existing| existing.model == price.model);
        // A dated name needs no entry beside an equal one without the date, and would hide a
        // correction of that.
        let repeats = |other: &ListedModel| {
            other.price.model != price.model
                && other.price.model == price.undated_model()
                && amounts(&other.price) == amounts(price)
        };
        let has_entries = known.contains(&price.model);
        let is_new = !has_entries && !known.contains(price.undated_model());
        let current = entries
            .filter(|existing| existing.from <= Some(from))
            .max_by_key(|existing| existing.from);
        if current.is_some_and(|existing| amounts(existing) == amounts(price))
            || (!has_entries && chosen.iter().any(repeats))
        {
            continue;
        }
        let entry = ModelPrice { from: (!is_new).then_some(from), ..price.clone() };
        list.retain(|existing| (&existing.model, existing.from) != (&entry.model, entry.from));
        list.push(entry.clone());
        added.push(entry);
    }
    list.sort_by(|a, b| (&a.model, a.from).cmp(&(&b.model, b.from)));
    added
}

fn print_prices(prices: &[ModelPrice], output: Output, if_none: &str) {
    let header = ["MODEL", "FROM", "INPUT", "CACHE READ", "CACHE WRITE", "OUTPUT"];
    let dollars = |price: Option<f64>| price.map_or("-".into(), |price| price.to_string());
    let rows = prices.iter().map(|price| {
        [
            printable(&price.model),
            price.from.map_or("-".into(), String::from),
            dollars(Some(price.input)),
            dollars(price.cache_read),
            dollars(price.cache_write),
            dollars(price.output),
        ]
    });
    match output {
        Output::Json => print_json(&json!(prices)),
        Output::Table if prices.is_empty() => println!("{if_none}"),
        Output::Table => {
            let rows = [header.map(str::to_owned)].into_iter().chain(rows);
            print!("{}", table(rows.collect()));
        }
    }
}

fn print_unsupported(chosen: &[ListedModel], added: &[ModelPrice]) {
    let mut models = BTreeMap::<&str, Vec<&str>>::new();
    for listed in
        chosen.iter().filter(|listed| added.iter().any(|new| new.model == listed.price.model))
    {
        for what in &listed.unsupported {
            models.entry(what).or_default().push(&listed.price.model);
        }
    }
    for (what, models) in models {
        let models = printable(&models.join(", "));
        println!("These also have prices for {what}, which the cost ignores: {models}.\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"{
        "sample_spec": {"input_cost_per_token": 0, "litellm_provider": "openai"},
        "large": {"litellm_provider": "anthropic", "input_cost_per_token": 3e-6, "cache_read_input_token_cost": 3e-7,
                  "output_cost_per_token": 1.5e-5, "input_cost_per_token_above_200k_tokens": 6e-6},
        "large-20260101": {"litellm_provider": "anthropic", "input_cost_per_token": 3e-6, "cache_read_input_token_cost": 3e-7,
                  "output_cost_per_token": 1.5e-5},
        "large-20250101": {"litellm_provider": "anthropic", "input_cost_per_token": 5e-6},
        "painter": {"litellm_provider": "openai", "input_cost_per_pixel": 1e-8},
        "azure/small": {"litellm_provider": "azure", "input_cost_per_token": 1e-7}
    }"#;

    fn imported(list: &mut Vec<ModelPrice>, file: &str) -> Vec<String> {
        let chosen = choose(litellm::parse(file).unwrap(), &[], &[]).unwrap();
        let added = merge(list, &chosen, "2027-01-31".parse().unwrap());
        added.iter().map(|entry| json!(entry).to_string()).collect()
    }

    #[test]
    fn a_second_import_leaves_the_past_its_prices() {
        let mut list = Vec::new();
        assert_eq!(
            imported(&mut list, FILE),
            [
                r#"{"cache_read":0.3,"input":3.0,"model":"large","output":15.0}"#,
                r#"{"input":5.0,"model":"large-20250101"}"#
            ]
        );
        assert_eq!(imported(&mut list, FILE), [""; 0]);
        let cheaper = imported(&mut list, &FILE.replace("5e-6}", "4e-6}"));
        assert_eq!(cheaper, [r#"{"from":"2027-01-31","input":4.0,"model":"large-20250101"}"#]);
        assert_eq!(list.len(), 3);
    }

    #[test]
    fn prices_that_cannot_be_expressed_are_named() {
        let chosen = choose(litellm::parse(FILE).unwrap(), &[], &["large".into()]).unwrap();
        assert_eq!(
            chosen.iter().map(|listed| &listed.unsupported).collect::<Vec<_>>(),
            [&["long contexts"]]
        );
        assert!(choose(litellm::parse(FILE).unwrap(), &[], &["painter".into()]).is_err());
    }
}
