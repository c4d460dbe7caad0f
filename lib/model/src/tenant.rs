//! The tenant that data belongs to.

use std::borrow::Borrow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A tenant's name: 1 to 64 of `a-z 0-9 - _`. It is part of every key, so it stays short.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Tenant(Arc<str>);

#[derive(Debug, Error, PartialEq, Eq)]
#[error("tenant {0:?} is not a name of 1 to 64 characters from a-z, 0-9, '-' and '_'")]
pub struct InvalidTenant(String);

impl Tenant {
    pub const MAX_BYTES: usize = 64;
    /// The name of the tenant that has the cluster's own metrics.
    pub const SYSTEM: &str = "system";
    /// The text that stands for the tenant of a request in the value of a configured header.
    pub const PLACEHOLDER: &str = "${tenant}";
    const DEFAULT: &str = "default";

    pub fn new(name: &str) -> Result<Self, InvalidTenant> {
        let allowed =
            |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-' || c == b'_';
        if name.is_empty() || name.len() > Self::MAX_BYTES || !name.bytes().all(allowed) {
            return Err(InvalidTenant(name.into()));
        }
        Ok(Tenant(name.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn system() -> Self {
        Tenant(Self::SYSTEM.into())
    }

    pub fn is_system(&self) -> bool {
        self.as_str() == Self::SYSTEM
    }

    /// Whether every cluster has this tenant.
    pub fn is_built_in(&self) -> bool {
        matches!(self.as_str(), Self::DEFAULT | Self::SYSTEM)
    }
}

impl TryFrom<String> for Tenant {
    type Error = InvalidTenant;

    fn try_from(name: String) -> Result<Self, InvalidTenant> {
        Tenant::new(&name)
    }
}

impl Borrow<str> for Tenant {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// The tenant `default`, which is used unless tenants are configured.
impl Default for Tenant {
    fn default() -> Self {
        Tenant(Self::DEFAULT.into())
    }
}

impl fmt::Display for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_names_are_rejected() {
        assert_eq!(Tenant::new("shop-eu_1").expect("valid").as_str(), "shop-eu_1");
        let long = "a".repeat(65);
        for bad in ["", "Shop", "a b", "a\0", long.as_str()] {
            assert!(Tenant::new(bad).is_err(), "{bad:?}");
        }
    }
}
