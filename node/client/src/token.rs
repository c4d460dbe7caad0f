//! A token, as an operator passes it to a new node.

use std::fmt;
use std::io::Read;
use std::path::Path;
use std::str::FromStr;

use anyhow::{Context, Error, Result};
use tributary_access::Fingerprint;

const PREFIX: &str = "trb1";

/// The hash lets the node recognise the cluster before it sends the secret, by which the cluster recognises the node.
pub struct JoinToken {
    pub ca: Fingerprint,
    pub secret: String,
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}.{}.{}", self.ca, self.secret)
    }
}

impl FromStr for JoinToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let token = match Vec::from_iter(text.split('.'))[..] {
            [PREFIX, ca, secret] => Fingerprint::try_from(ca.to_owned())
                .ok()
                .map(|ca| JoinToken { ca, secret: secret.into() }),
            _ => None,
        };
        token.with_context(|| {
            format!("the token is malformed: copy all of it, beginning with {PREFIX}")
        })
    }
}

/// The role in which a node joins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Core,
    Edge,
}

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
