//! Fills in the secrets that a configuration names.

use anyhow::{Context, Result, bail};
use tributary_model::Tenant;

/// Replaces `${env:NAME}` and `${file:PATH}`. Errors quote no value.
pub fn fill_in(mut text: &str) -> Result<String> {
    let mut filled = String::new();
    while let Some((before, rest)) = text.split_once("${") {
        let (placeholder, after) = rest.split_once('}').context("a placeholder lacks its }")?;
        let value = match placeholder.split_once(':') {
            Some(("env", name)) => std::env::var(name)
                .ok()
                .with_context(|| format!("the variable {name} is not set"))?,
            Some(("file", path)) => {
                std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?
            }
            None if placeholder == "tenant" => Tenant::PLACEHOLDER.into(),
            _ => bail!("the placeholders are ${{env:NAME}}, ${{file:PATH}} and ${{tenant}}"),
        };
        filled.extend([before, value.trim()]);
        text = after;
    }
    Ok(filled + text)
}
