//! Dimensions that a tenant names by globs, such as `http.*`.
//!
//! The fast path finds attributes by a fixed list of keys. So a request is first searched for keys
//! that match, and the list is built again when it lacks one. Only tenants with globs pay for that
//! pass.

use std::collections::BTreeSet;

use regex::bytes::RegexSet;
use tributary_model::{MAX_DIMENSIONS, SpanProcessing};

use crate::config::Config;
use crate::pod::POD_ATTRIBUTES;
use crate::wire::{BrokenWire, each_message};

/// The maximum length in bytes of a key that becomes a dimension, as in a configuration.
const MAX_KEY_BYTES: usize = 255;

#[derive(Debug)]
pub(super) struct Globs {
    patterns: RegexSet,
    /// The attribute keys in requests that have matched a glob, except those that are configured as
    /// dimensions anyway.
    found: BTreeSet<String>,
}

impl Globs {
    /// Compiles the dimension globs of a configuration. Returns `None` if there are none.
    pub(super) fn new(config: &Config) -> Option<Self> {
        let globs = &config.rules.dimension_globs;
        if globs.is_empty() {
            return None;
        }
        let patterns =
            globs.iter().map(|glob| format!("^(?s:{})$", SpanProcessing::glob_pattern(glob)));
        let patterns = RegexSet::new(patterns).ok()?;
        Some(Globs { patterns, found: BTreeSet::new() })
    }

    pub(super) fn keys(&self) -> &BTreeSet<String> {
        &self.found
    }

    /// Adds the attribute keys of a request that match a glob, and returns whether any was new.
    /// Beyond the limit on dimensions, the keys of earlier requests are forgotten. If the request
    /// alone has too many, those that sort first are kept.
    pub(super) fn add_keys_of<'a>(&mut self, request: &'a [u8], config: &Config) -> bool {
        let max_keys = MAX_DIMENSIONS.saturating_sub(config.dimensions.len());
        let mut needed = BTreeSet::new();
        let mut visit = |key: &'a [u8]| {
            if (1..=MAX_KEY_BYTES).contains(&key.len())
                && self.patterns.is_match(key)
                && let Ok(key) = str::from_utf8(key)
                && !config.dimensions.iter().any(|name| name == key)
                && needed.insert(key)
                && needed.len() > max_keys
            {
                needed.pop_last();
            }
        };
        for name in POD_ATTRIBUTES {
            visit(name.as_bytes());
        }
        // The walk reports what is broken. It skips a broken span, and so does this.
        let _ = each_key(request, visit);
        if needed.iter().all(|key| self.found.contains(*key)) {
            return false;
        }
        self.found.extend(needed.iter().copied().map(String::from));
        if self.found.len() > max_keys {
            self.found.retain(|key| needed.contains(&**key));
        }
        true
    }
}

/// Visits the keys of the attributes of all resources and spans.
fn each_key<'a>(request: &'a [u8], mut visit: impl FnMut(&'a [u8])) -> Result<(), BrokenWire> {
    // The numbers of the fields on the way from a `ResourceSpans` to a key.
    const IN_RESOURCE: [u32; 3] = [1, 1, 1];
    const IN_SPANS: [u32; 4] = [2, 2, 9, 1];
    each_message(request, 1, |block| {
        descend(block, &IN_RESOURCE, &mut visit);
        descend(block, &IN_SPANS, &mut visit);
        Ok(())
    })
}

fn descend<'a>(message: &'a [u8], path: &[u32], visit: &mut impl FnMut(&'a [u8])) {
    let Some((field, rest)) = path.split_first() else { return visit(message) };
    let _ = each_message(message, *field, |inner| {
        descend(inner, rest, visit);
        Ok::<_, BrokenWire>(())
    });
}
