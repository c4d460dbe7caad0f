//! Reads a request of OTLP spans and computes the deltas that it adds.
//!
//! ```text
//! bytes ─┬ protobuf ─ span ─┬ fast path ─▶ signature ─┬ cached group ─▶ cell of the request's deltas
//!        │                  │                         └ new group ─▶ added to the table at the end
//!        │                  └ slow path (prost) ─┐
//!        └ JSON ─ span ──────────────────────────┴▶ Group, whose encoding is the signature ─▶ as above
//! ```
//!
//! A span is counted in the window of its own end time and in the group of its own attributes. Its arrival
//! time only decides whether it is too old or too far in the future; then it is dropped and counted as such.
//! A request is accepted as a whole or not at all: invalid data in any field that is read rejects all of it,
//! and changes nothing.
//!
//! A [`Walker`] reads the fields that the configuration needs and skips the rest. It builds no tree, and
//! usually allocates nothing per span: each resource and each group is decoded once and then cached. The
//! cache only saves work; a new walker returns the same results.

use std::collections::HashMap;
use std::sync::Arc;

use prost::DecodeError;
use thiserror::Error;

mod admission;
mod attribute_keys;
mod grouping;
mod json;
mod known;
mod padded;
mod pending;
mod processing;
mod resources;
mod signature;
mod slow_path;
mod slowest;
mod span;
mod text_limit;
mod walk;

pub use attribute_keys::MAX_ATTRIBUTE_KEYS;
use grouping::Grouping;
use known::KnownGroups;
use pending::PendingSpans;
use resources::Resources;
use tributary_model::{Encoding, Exemplar, LayoutId, Tenant};
use walk::Walk;

use crate::config::Config;
use crate::group_table::{Generation, GroupTable, PastGeneration};
use crate::json::JsonError;
use crate::request_deltas::RequestDeltas;
use crate::wire::BrokenWire;

/// Why a request was rejected. None of its spans are counted, and sending it again does not help.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum WalkError {
    #[error("not an OTLP trace request: {0}")]
    BadSpans(String),
    #[error("the request has more than {limit} {what}: send it in parts")]
    TooMany { what: &'static str, limit: usize },
}

#[derive(Debug, Error)]
enum Broken {
    #[error(transparent)]
    Wire(#[from] BrokenWire),
    #[error(transparent)]
    Field(#[from] DecodeError),
    #[error("a text is not UTF-8")]
    Text,
    #[error("attribute {key:?} is larger than {limit_bytes} bytes, and only plain texts may be")]
    LargeAttribute { key: String, limit_bytes: usize },
    #[error(transparent)]
    Json(#[from] JsonError),
    #[error("too many cells")]
    TooMany,
    #[error("too many bytes of groups")]
    TooManyBytes,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Walked {
    pub partial: RequestDeltas,
    pub accepted: u64,
    /// Dropped spans that ended too long ago.
    pub late: u64,
    /// Dropped spans whose end is too far in the future.
    pub future: u64,
    /// Accepted spans whose service, name or a dimension was shortened.
    pub shortened: u64,
    /// Accepted spans whose end is before their start. They are counted with a duration of zero.
    pub clamped: u64,
    /// Accepted spans that were counted in an overflow group.
    pub overflowed: u64,
    /// Accepted spans that span processing drops.
    pub left_out: u64,
    /// Spans in an unusual protobuf encoding, which took the slow path.
    pub slow: u64,
    /// The slowest span of each cell, or empty if exemplars are switched off. A duration of zero means that
    /// the cell has none.
    pub exemplars: Vec<Exemplar>,
}

/// The maximum number of cells (pairs of group and window) in one request.
const MAX_CELLS: usize = 128 << 10;
/// The maximum size of the encoded groups of all cells in one request, in bytes.
const MAX_GROUP_BYTES: usize = 32 << 20;
/// The maximum size of a walker's cache, in bytes. If it is exceeded, the cache is cleared before the next
/// request.
const MAX_CACHE_BYTES: usize = 16 << 20;
const SERVICE_NAME: &str = "service.name";

/// Reads one request at a time. An edge has several walkers.
#[derive(Debug)]
pub struct Walker {
    config: Arc<Config>,
    groups: Arc<GroupTable>,
    grouping: Grouping,
    cache: WalkerCache,
    layout: LayoutId,
}

/// The cache that a walker keeps between requests.
#[derive(Debug)]
struct WalkerCache {
    /// A number for each tenant, which is part of the keys of the two caches.
    tenants: HashMap<Tenant, u32>,
    resources: Resources,
    known: KnownGroups,
    pending: PendingSpans,
    /// The generation for which the cached group indexes are valid.
    generation: PastGeneration,
    /// The number of the current request. Cached groups use it to recognise cells of earlier requests.
    request: u32,
}

impl Walker {
    /// `seed` must be secret and random: it prevents clients from choosing attributes whose hashes collide.
    pub fn new(config: Arc<Config>, groups: Arc<GroupTable>, seed: u64) -> Self {
        let grouping = Grouping::new(&config);
        let layout = config.layout.id();
        let cache = WalkerCache {
            tenants: HashMap::new(),
            resources: Resources::new(seed),
            known: KnownGroups::new(seed),
            pending: PendingSpans::new(),
            generation: groups.generation().past(),
            request: 0,
        };
        Walker { config, groups, grouping, cache, layout }
    }

    pub fn walk(
        &mut self,
        bytes: &[u8],
        encoding: Encoding,
        tenant: &Tenant,
        arrival_ns: u64,
    ) -> Result<Walked, WalkError> {
        let generation = self.groups.generation();
        self.cache.begin(&generation);
        let known_before = self.cache.known.len();
        let mut walk = Walk::new(
            &self.config,
            &self.grouping,
            tenant,
            &mut self.cache,
            RequestDeltas::new(self.layout),
            arrival_ns,
        );
        let done = match encoding {
            Encoding::Protobuf => walk.protobuf(bytes),
            Encoding::Json => walk.json(bytes),
        };
        match done {
            Ok(()) => Ok(walk.finish(&self.groups, generation)),
            Err(error) => {
                self.cache.known.truncate(known_before);
                Err(walk_error(error))
            }
        }
    }
}

fn walk_error(broken: Broken) -> WalkError {
    match broken {
        Broken::TooMany => WalkError::TooMany { what: "groups and windows", limit: MAX_CELLS },
        Broken::TooManyBytes => {
            WalkError::TooMany { what: "bytes of groups", limit: MAX_GROUP_BYTES }
        }
        broken => WalkError::BadSpans(broken.to_string()),
    }
}

impl WalkerCache {
    fn begin(&mut self, generation: &Generation) {
        let held = self.known.bytes() + self.resources.bytes();
        let is_past = self.generation != *generation;
        if is_past || held > MAX_CACHE_BYTES || self.request == u32::MAX {
            self.known.clear();
            self.resources.clear();
            self.tenants.clear();
            self.generation = generation.past();
            self.request = 0;
        }
        self.request += 1;
        self.pending.clear();
    }

    fn tenant(&mut self, tenant: &Tenant) -> u32 {
        let next = self.tenants.len() as u32;
        *self.tenants.entry(tenant.clone()).or_insert(next)
    }
}

#[cfg(test)]
mod tests;
