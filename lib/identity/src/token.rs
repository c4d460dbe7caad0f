//! A token, as an operator passes it to a new node.

use std::fmt;
use std::str::FromStr;

use tributary_access::Fingerprint;

use crate::error::{CredentialsError, Result};

const PREFIX: &str = "trb1";

/// The token with which a new node joins a cluster. The CA's hash lets the node recognise the
/// cluster before it sends the secret, by which the cluster recognises the node.
#[derive(Clone)]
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
    type Err = CredentialsError;

    fn from_str(text: &str) -> Result<Self> {
        let [PREFIX, ca, secret] = text.split('.').collect::<Vec<_>>()[..] else {
            return Err(CredentialsError::MalformedToken);
        };
        let ca =
            Fingerprint::try_from(ca.to_owned()).map_err(|_| CredentialsError::MalformedToken)?;
        Ok(JoinToken { ca, secret: secret.into() })
    }
}

/// The role in which a node joins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Core,
    Edge,
}
