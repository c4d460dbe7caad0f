//! Reads LiteLLM's `model_prices_and_context_window.json`.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde_json::Value;
use tributary_model::ModelPrice;

/// Parts of the names of LiteLLM's fields that a price list cannot express, and what they are for.
const UNSUPPORTED: [(&str, &str); 9] = [
    ("k_tokens", "long contexts"),
    ("tiered_pricing", "long contexts"),
    ("above_1hr", "cache writes that last an hour"),
    ("_batches", "batches"),
    ("_priority", "service tiers"),
    ("_flex", "service tiers"),
    ("audio", "audio and images"),
    ("image", "audio and images"),
    ("per_query", "searches"),
];

pub(super) struct ListedModel {
    pub(super) price: ModelPrice,
    pub(super) provider: String,
    /// What else the model has prices for that a price list cannot express, such as "long
    /// contexts".
    pub(super) unsupported: Vec<&'static str>,
}

/// The models that are paid by the token, in the order of their names.
pub(super) fn parse(text: &str) -> Result<Vec<ListedModel>> {
    let entries: BTreeMap<String, Value> =
        serde_json::from_str(text).context("it is no JSON object with an entry for each model")?;
    let models = entries.into_iter().filter(|(name, _)| name != "sample_spec");
    Ok(models.filter_map(|(name, fields)| listed_model(name, &fields)).collect())
}

fn listed_model(model: String, fields: &Value) -> Option<ListedModel> {
    // Rounding keeps 3e-7 from becoming 0.29999999999999993.
    let per_million = |field: &str| Some((fields[field].as_f64()? * 1e15).round() / 1e9);
    let price = ModelPrice {
        model,
        from: None,
        input: per_million("input_cost_per_token")?,
        cache_read: per_million("cache_read_input_token_cost"),
        cache_write: per_million("cache_creation_input_token_cost"),
        output: per_million("output_cost_per_token"),
    };
    let names = fields.as_object()?.keys();
    let price_fields = names.filter(|name| name.contains("cost") || name.contains("pricing"));
    let mut unsupported: Vec<_> = UNSUPPORTED
        .iter()
        .filter(|(part, _)| price_fields.clone().any(|name| name.contains(*part)))
        .map(|(_, what)| *what)
        .collect();
    unsupported.dedup();
    let provider = fields["litellm_provider"].as_str().unwrap_or_default().to_owned();
    Some(ListedModel { price, provider, unsupported })
}
