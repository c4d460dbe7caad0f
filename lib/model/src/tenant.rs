//! The tenant that data belongs to.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};
use thiserror::Error;

/// A tenant's name: 1 to 64 of `a-z 0-9 - _`. It is part of every key, so it stays short.
#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct Tenant {
    /// The first bytes of the name, which decide most comparisons without a cache miss.
    prefix: u64,
    name: Arc<str>,
}

const PREFIX_BYTES: usize = size_of::<u64>();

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
        let is_allowed =
            |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-' || c == b'_';
        if name.is_empty() || name.len() > Self::MAX_BYTES || !name.bytes().all(is_allowed) {
            return Err(InvalidTenant(name.into()));
        }
        Ok(Tenant::unchecked(name))
    }

    fn unchecked(name: &str) -> Self {
        let mut prefix = [0; PREFIX_BYTES];
        let len = name.len().min(PREFIX_BYTES);
        prefix[..len].copy_from_slice(&name.as_bytes()[..len]);
        Tenant { prefix: u64::from_be_bytes(prefix), name: name.into() }
    }

    pub fn as_str(&self) -> &str {
        &self.name
    }

    pub fn system() -> Self {
        Tenant::unchecked(Self::SYSTEM)
    }

    pub fn is_system(&self) -> bool {
        self.as_str() == Self::SYSTEM
    }

    /// Whether every cluster has this tenant.
    pub fn is_built_in(&self) -> bool {
        matches!(self.as_str(), Self::DEFAULT | Self::SYSTEM)
    }
}

/// Tenants sort by their names.
impl Ord for Tenant {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let is_short = self.name.len().max(other.name.len()) <= PREFIX_BYTES;
        match self.prefix.cmp(&other.prefix) {
            Ordering::Equal if !is_short => self.name.cmp(&other.name),
            decided => decided,
        }
    }
}

impl PartialOrd for Tenant {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Tenant {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Tenant {}

impl Hash for Tenant {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl Serialize for Tenant {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.name)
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
        &self.name
    }
}

/// The tenant `default`, which is used unless tenants are configured.
impl Default for Tenant {
    fn default() -> Self {
        Tenant::unchecked(Self::DEFAULT)
    }
}

impl fmt::Display for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl fmt::Debug for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.name)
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

    #[test]
    fn tenants_compare_as_their_names_do() {
        let names = ["a", "a-", "ab", "payment", "payments", "payments-eu", "payments-us", "z"];
        for left in names {
            for right in names {
                assert_eq!(
                    Tenant::new(left).unwrap().cmp(&Tenant::new(right).unwrap()),
                    left.cmp(right)
                );
            }
        }
    }
}
