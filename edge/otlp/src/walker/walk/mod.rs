//! Reads the resources and spans of one request.
//!
//! `fast_span` and `slow_span` find the groups of a span, `new_groups` adds those that are not
//! cached, and `counting` adds the span to the request's deltas. `model_spans` does that for calls
//! to language models.

mod counting;
mod fast_span;
mod model_spans;
mod new_groups;
mod slow_span;

use std::collections::HashMap;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use tributary_model::{Tenant, Weight, WindowEnd};
use tributary_time::NanoTimestamp;

use self::counting::CurrentWindow;
use self::model_spans::ModelSpans;
use self::new_groups::NewGroup;
use super::cache::WalkerCache;
use super::found_values::FoundValues;
use super::grouping::Grouping;
use super::known::InstanceKey;
use super::models::ClaimedCalls;
use super::outcome::MAX_RESOURCE_BYTES;
use super::padded::WINDOW_BYTES;
use super::resources::Resource;
use super::signature::Signature;
use super::slowest::Slowest;
use super::timeliness::{AcceptedTimes, Timeliness};
use super::{Broken, ReceivedSpans, Walked, slow_path};
use crate::config::Config;
use crate::pod::FindPod;
use crate::request_deltas::RequestDeltas;
use crate::wire::{each_message, each_message_range};

const REQUEST_RESOURCE_SPANS: u32 = 1;
const RESOURCE_SPANS_RESOURCE: u32 = 1;
const RESOURCE_SPANS_SCOPE_SPANS: u32 = 2;
const SCOPE_SPANS_SPANS: u32 = 2;

/// The state of reading one request.
pub(super) struct Walk<'a> {
    bytes: &'a [u8],
    arrival: NanoTimestamp,
    config: &'a Config,
    grouping: &'a Grouping,
    tenant: &'a Tenant,
    tenant_at: u32,
    cache: &'a mut WalkerCache,
    accepted_times: AcceptedTimes,
    window: CurrentWindow,
    /// The index of each window in the request's deltas.
    windows: HashMap<WindowEnd, u32>,
    /// The index of a cell by its cached group, window and weight. Only groups with several cells
    /// in this request are entered, since each cached group remembers its latest cell.
    cells: HashMap<(u32, u32, Weight), u32>,
    /// The index in the walker's cache of each cell's group.
    group_of_cell: Vec<u32>,
    /// The decoded attributes of the span that is being counted, if it has numeric ones.
    values: Vec<Option<AnyValue>>,
    /// Groups that are not in the edge's group table yet.
    new_groups: Vec<NewGroup>,
    /// The size of the encoded groups of all cells, in bytes.
    group_bytes: usize,
    /// A shortcut to the groups of the instance metrics. For each [`InstanceKey`], it has the last
    /// resource that was seen with that key, and the cached instance group of the two.
    instances: [Option<(u32, u32)>; InstanceKey::COUNT],
    /// The signature of a span on the slow path, or of an instance.
    signature: Signature,
    slowest: Slowest,
    models: ModelSpans<'a>,
    claimed: &'a mut ClaimedCalls,
    /// What was wrong with the first invalid span or resource.
    first_problem: Option<Broken>,
    walked: Walked,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        config: &'a Config,
        grouping: &'a Grouping,
        cache: &'a mut WalkerCache,
        partial: RequestDeltas,
        ReceivedSpans { bytes, tenant, arrival, .. }: ReceivedSpans<'a>,
        claimed: &'a mut ClaimedCalls,
    ) -> Self {
        Walk {
            bytes,
            arrival,
            config,
            grouping,
            tenant,
            tenant_at: cache.tenant(tenant),
            cache,
            accepted_times: AcceptedTimes::around(arrival, config),
            window: CurrentWindow::default(),
            windows: HashMap::new(),
            cells: HashMap::new(),
            group_of_cell: Vec::with_capacity(partial.cells.capacity()),
            values: Vec::new(),
            new_groups: Vec::new(),
            group_bytes: 0,
            instances: [None; InstanceKey::COUNT],
            signature: Signature::new(),
            slowest: Slowest::new(config.exemplars, partial.cells.capacity()),
            models: ModelSpans::default(),
            claimed,
            first_problem: None,
            walked: Walked {
                partial,
                accepted: 0,
                late: 0,
                future: 0,
                invalid: 0,
                shortened: 0,
                clamped: 0,
                overflowed: 0,
                left_out: 0,
                invalid_numbers: 0,
                ignored_weights: 0,
                exemplars: Vec::new(),
                original_names: Vec::new(),
            },
        }
    }
}

impl Walk<'_> {
    pub(super) fn request(&mut self, pods: Option<FindPod<'_>>) -> Result<(), Broken> {
        let bytes = self.bytes;
        let mut values = FoundValues::default();
        let max_cached_bytes = self.cache.resources.bytes() + MAX_RESOURCE_BYTES;
        each_message_range(bytes, 0..bytes.len(), REQUEST_RESOURCE_SPANS, |range| {
            let mut resource = match self.resource(&bytes[range.clone()]) {
                Ok(resource) => resource,
                Err(problem) => return self.drop_block(&bytes[range], problem),
            };
            self.models.resource = resource;
            let resources = &mut self.cache.resources;
            if resources.bytes() > max_cached_bytes {
                return Err(Broken::TooManyResources);
            }
            if let Some(pod) =
                pods.and_then(|find| self.grouping.pod_of(resources.get(resource), find))
            {
                let class_of =
                    |resource: &Resource| self.grouping.class_of(self.tenant_at, resource);
                resource = resources.with_pod(resource, &pod, &self.grouping.names, class_of);
            }
            let stated = self.grouping.stated_weight(resources.get(resource));
            self.accept_weight(stated);
            each_message_range(bytes, range, RESOURCE_SPANS_SCOPE_SPANS, |range| {
                self.models.block = range.clone();
                each_message_range(bytes, range, SCOPE_SPANS_SPANS, |range| {
                    if bytes.len() - range.end < WINDOW_BYTES {
                        self.count_pending(bytes)?;
                        return self.last_span(&bytes[range], resource);
                    }
                    self.span(bytes, range, resource, &mut values)
                })
            })
        })?;
        self.count_pending(bytes)?;
        self.count_model_calls()?;
        let Walked { accepted, late, future, .. } = self.walked;
        match self.first_problem.take() {
            Some(problem) if accepted + late + future == 0 => Err(problem),
            _ => Ok(()),
        }
    }

    /// Drops the spans of a resource that cannot be read.
    #[cold]
    fn drop_block(&mut self, resource_spans: &[u8], problem: Broken) -> Result<(), Broken> {
        self.first_problem.get_or_insert(problem);
        each_message(resource_spans, RESOURCE_SPANS_SCOPE_SPANS, |scope_spans| {
            each_message(scope_spans, SCOPE_SPANS_SPANS, |_| {
                self.walked.invalid += 1;
                Ok(())
            })
        })
    }

    #[cold]
    fn drop_span(&mut self, problem: Broken) {
        self.first_problem.get_or_insert(problem);
        self.walked.invalid += 1;
    }

    /// Returns the cache index of the resource of an encoded `ResourceSpans`, and decodes the
    /// resource if it is not cached. It may be anywhere among the message's fields.
    fn resource(&mut self, resource_spans: &[u8]) -> Result<u32, Broken> {
        let mut first: Option<&[u8]> = None;
        // Protobuf allows a message to be split into several fields. Their concatenation is the
        // message.
        let mut joined = Vec::new();
        each_message::<Broken>(resource_spans, RESOURCE_SPANS_RESOURCE, |piece| {
            match first {
                None => first = Some(piece),
                Some(first) => {
                    if joined.is_empty() {
                        joined.extend_from_slice(first);
                    }
                    joined.extend_from_slice(piece);
                }
            }
            Ok(())
        })?;
        let bytes = if joined.is_empty() { first.unwrap_or_default() } else { &joined };
        if let Some(known) = self.cache.resources.find(self.tenant_at, bytes) {
            return Ok(known);
        }
        let values = slow_path::attributes(
            bytes,
            slow_path::RESOURCE_ATTRIBUTES,
            &self.grouping.resource_keys,
            |_| true,
        )?;
        let class_of = |resource: &Resource| self.grouping.class_of(self.tenant_at, resource);
        Ok(self.cache.resources.add(
            self.tenant_at,
            bytes,
            Resource::from_values(&values),
            class_of,
        ))
    }

    /// Whether a span with this end time is accepted. Updates the counters of accepted and dropped
    /// spans.
    #[inline(always)]
    fn admit(&mut self, end_ns: u64) -> bool {
        let admission = self.accepted_times.check(end_ns);
        match admission {
            Timeliness::Admitted => self.walked.accepted += 1,
            Timeliness::Late => self.walked.late += 1,
            Timeliness::Future => self.walked.future += 1,
        }
        matches!(admission, Timeliness::Admitted)
    }
}
