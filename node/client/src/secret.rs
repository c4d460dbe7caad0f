//! Tokens and API keys, which never appear on a command line.

use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};

/// Reads a secret from a file, from standard input if the file is `-`, or else from an environment
/// variable.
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
    let secret = text.trim();
    Ok(if secret.is_empty() { None } else { Some(secret.to_owned()) })
}

/// Checks an API key that Tributary has not generated. Every edge has the hashes of the keys, from
/// which a short key could be guessed, and the receivers keep only short headers.
pub fn check_key(key: &str) -> Result<()> {
    let is_valid = (16..=256).contains(&key.len()) && key.bytes().all(|c| c.is_ascii_graphic());
    anyhow::ensure!(is_valid, "an API key has 16 to 256 visible ASCII characters");
    Ok(())
}
