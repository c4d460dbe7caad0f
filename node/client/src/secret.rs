//! Tokens and API keys, which never appear on a command line.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};

/// Reads a secret from a file, from standard input if the file is `-`, or else from an environment variable.
pub fn read_secret(file: Option<&Path>, variable: &str) -> Result<Option<String>> {
    let mut text = String::new();
    match file {
        Some(file) if file == "-" => drop(std::io::stdin().read_to_string(&mut text)?),
        Some(file) => {
            text = std::fs::read_to_string(file)
                .with_context(|| format!("cannot read {}", file.display()))?;
        }
        None => text = std::env::var(variable).unwrap_or_default(),
    }
    Ok(Some(text.trim().to_owned()).filter(|text| !text.is_empty()))
}
