//! A cache of resources by their encoded bytes: the service and the dimensions that groups take
//! from them.

use hashbrown::HashTable;
use opentelemetry_proto::tonic::common::v1::AnyValue;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::attribute_keys::AttributeKeys;
use super::text_limit::TextLimit;
use crate::text::text;

/// The fields that the groups of a resource's spans take from it.
#[derive(Clone, Debug, Default)]
pub(super) struct Resource {
    pub(super) service: String,
    /// The resource's value for each configured dimension.
    pub(super) dimensions: Vec<Option<String>>,
    /// Whether the service name was shortened.
    pub(super) service_shortened: bool,
    /// The dimensions that were shortened, as a bit set.
    pub(super) shortened: u64,
}

impl Resource {
    /// `values` are the values of [`Resource::keys`].
    pub(super) fn of(values: &[Option<AnyValue>], dimensions: &[String]) -> Self {
        let mut limit = TextLimit::default();
        let service = values[service_at(dimensions)].as_ref();
        let service = service.map(|value| limit.shorten(text(value))).unwrap_or_default();
        let mut resource =
            Resource { service, service_shortened: limit.any_shortened, ..Resource::default() };
        for (at, value) in values.iter().take(dimensions.len()).enumerate() {
            let mut limit = TextLimit::default();
            resource.dimensions.push(value.as_ref().map(|value| limit.shorten(text(value))));
            resource.shortened |= u64::from(limit.any_shortened) << at;
        }
        resource
    }

    /// The attributes to read: the dimensions, then the service name.
    pub(super) fn keys(dimensions: &[String]) -> AttributeKeys {
        AttributeKeys::new(dimensions.iter().map(String::as_str).chain([SERVICE_NAME]))
    }
}

/// The index of the service name among the attributes. It may also be one of the dimensions.
fn service_at(dimensions: &[String]) -> usize {
    let among = dimensions.iter().position(|dimension| dimension == SERVICE_NAME);
    among.unwrap_or(dimensions.len())
}

#[derive(Debug)]
pub(super) struct Resources {
    seed: u64,
    by_bytes: HashTable<u32>,
    cached: Vec<CachedResource>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedResource {
    tenant: u32,
    bytes: Box<[u8]>,
    hash: u64,
    resource: Resource,
}

impl Resources {
    pub(super) fn new(seed: u64) -> Self {
        Resources { seed, by_bytes: HashTable::new(), cached: Vec::new(), bytes: 0 }
    }

    /// The approximate memory in use, in bytes. The hash table is small beside it.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.cached.capacity() * size_of::<CachedResource>()
    }

    pub(super) fn clear(&mut self) {
        *self = Resources::new(self.seed);
    }

    pub(super) fn find(&self, tenant: u32, bytes: &[u8]) -> Option<u32> {
        let is_it = |&at: &u32| {
            let cached = &self.cached[at as usize];
            cached.tenant == tenant && *cached.bytes == *bytes
        };
        self.by_bytes.find(self.hash(bytes), is_it).copied()
    }

    pub(super) fn add(&mut self, tenant: u32, bytes: &[u8], resource: Resource) -> u32 {
        let (at, hash) = (self.cached.len() as u32, self.hash(bytes));
        self.bytes += 2 * bytes.len() + 200;
        self.cached.push(CachedResource { tenant, bytes: bytes.into(), hash, resource });
        let cached = &self.cached;
        self.by_bytes.insert_unique(hash, at, |&at| cached[at as usize].hash);
        at
    }

    pub(super) fn get(&self, at: u32) -> &Resource {
        &self.cached[at as usize].resource
    }

    fn hash(&self, bytes: &[u8]) -> u64 {
        xxh3_64_with_seed(bytes, self.seed)
    }
}

pub(super) const SERVICE_NAME: &str = "service.name";
