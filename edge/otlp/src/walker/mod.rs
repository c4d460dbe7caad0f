//! Reads a request of OTLP spans and computes the deltas that it adds.
//!
//! ```text
//! protobuf ─ span ─┬ fast path ─▶ signature ─┬ cached group ─▶ cell of the request's deltas
//!                  │                         └ new group ─▶ added to the table at the end
//!                  └ slow path (prost) ─▶ Group, whose encoding is the signature ─▶ as above
//! ```
//!
//! A span is counted in the window of its own end time and in the group of its own attributes. Its
//! arrival time only decides whether it is too old or too far in the future; then it is dropped and
//! counted as such. Invalid data in a field that is read drops only its span, or the spans of its
//! resource. A request is rejected as a whole, and changes nothing, if its spans cannot be told
//! apart or none is valid.
//!
//! A [`Walker`] reads the fields that the configuration needs and skips the rest. It builds no
//! tree, and usually allocates nothing per span: each resource and each group is decoded once and
//! then cached. The cache only saves work; a new walker returns the same results.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

mod attribute_keys;
mod attributes;
mod cache;
mod found_values;
mod globs;
mod grouping;
mod known;
mod models;
mod outcome;
mod padded;
mod peer;
mod pending;
mod processing;
mod resources;
mod signature;
mod slow_path;
mod slowest;
mod span;
mod text_limit;
mod timeliness;
mod walk;

pub use attribute_keys::MAX_ATTRIBUTE_KEYS;
use cache::WalkerCache;
use globs::Globs;
use grouping::Grouping;
use known::KnownGroups;
pub use models::{ClaimedCalls, RecentCalls};
use outcome::{Broken, MAX_CELLS, MAX_GROUP_BYTES, walk_error};
pub use outcome::{WalkError, Walked};
use pending::PendingSpans;
use resources::Resources;
use tributary_model::{LayoutId, Tenant};
use tributary_time::NanoTimestamp;
use walk::Walk;

use crate::config::Config;
use crate::group_table::GroupTable;
use crate::pod::FindPod;
use crate::request_deltas::{DeltasSize, RequestDeltas};

/// Reads one request at a time. An edge has several walkers.
#[derive(Debug)]
pub struct Walker {
    config: Arc<Config>,
    groups: Arc<GroupTable>,
    grouping: Grouping,
    globs: Option<Globs>,
    cache: WalkerCache,
    layout: LayoutId,
    last_size: DeltasSize,
}

/// An encoded OTLP trace request, with its tenant and its time of arrival.
#[derive(Clone, Copy)]
pub struct ReceivedSpans<'a> {
    pub bytes: &'a [u8],
    pub tenant: &'a Tenant,
    pub arrival: NanoTimestamp,
    /// Finds the pod whose attributes are added to a resource.
    pub pods: Option<FindPod<'a>>,
}

impl Walker {
    /// Creates a walker with an empty cache. `seed` must be secret and random: it prevents clients
    /// from choosing attributes whose hashes collide.
    pub fn new(config: Arc<Config>, groups: Arc<GroupTable>, seed: u64) -> Self {
        let globs = Globs::new(&config);
        let grouping = Grouping::new(&config, globs.as_ref().map_or(&BTreeSet::new(), Globs::keys));
        let layout = config.layout.id();
        let cache = WalkerCache {
            tenants: HashMap::new(),
            resources: Resources::new(seed),
            known: KnownGroups::new(seed),
            pending: PendingSpans::new(),
            generation: groups.generation().past(),
            request: 0,
        };
        Walker { globs, config, groups, grouping, cache, layout, last_size: DeltasSize::default() }
    }

    /// Whether the group table has begun a new generation since the walker's cache was filled, so
    /// that the next request would clear the cache.
    pub fn has_stale_cache(&self) -> bool {
        self.cache.generation != self.groups.generation()
    }

    /// Counts the spans of an encoded request in isolation: without adding the attributes of
    /// Kubernetes pods, and without matching its model calls to those of other requests.
    pub fn walk(
        &mut self,
        bytes: &[u8],
        tenant: &Tenant,
        arrival: NanoTimestamp,
    ) -> Result<Walked, WalkError> {
        let claimed = &mut ClaimedCalls::new(Arc::default(), tenant.clone());
        self.walk_request(ReceivedSpans { bytes, tenant, arrival, pods: None }, claimed)
    }

    /// Walks a request, and adds its model calls to `claimed`.
    pub fn walk_request(
        &mut self,
        request: ReceivedSpans<'_>,
        claimed: &mut ClaimedCalls,
    ) -> Result<Walked, WalkError> {
        if let Some(globs) = &mut self.globs
            && globs.add_keys_of(request.bytes, &self.config)
        {
            self.grouping = Grouping::new(&self.config, globs.keys());
            self.cache.clear();
        }
        let generation = self.groups.generation();
        self.cache.begin(&generation);
        let known_before = self.cache.known.len();
        let mut walk = Walk::new(
            &self.config,
            &self.grouping,
            &mut self.cache,
            RequestDeltas::with_capacity(self.layout, self.last_size.for_next(request.bytes.len())),
            request,
            claimed,
        );
        let walked = match walk.request(request.pods) {
            Ok(()) => {
                let walked = walk.finish(&self.groups, generation);
                self.last_size = walked.partial.size();
                Ok(walked)
            }
            Err(error) => {
                self.cache.known.truncate(known_before);
                Err(walk_error(error))
            }
        };
        self.cache.end(self.groups.limit_bytes());
        walked
    }
}

#[cfg(test)]
mod tests;
