//! A token, as an operator passes it to a new node.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Error, Result};
use tributary_access::Fingerprint;

const PREFIX: &str = "trb1";

/// The hash lets the node recognise the cluster before it sends the secret, by which the cluster recognises the node.
pub(crate) struct JoinToken {
    pub(crate) ca: Fingerprint,
    pub(crate) secret: String,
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
