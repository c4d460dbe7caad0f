//! A cache of the attributes that groups take from resources.
//!
//! Its key is a 128-bit hash of the encoded resource, with a secret seed. The resource itself can
//! be as large as its request, so it is not kept.
//!
//! Resources whose spans have the same groups, apart from those of their instances, form a
//! **class**. The pods of one version of a service are one, so its operations are cached only once.

use std::collections::HashMap;

use hashbrown::HashTable;
use opentelemetry_proto::tonic::common::v1::AnyValue;
use tributary_model::codec::Writer;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::text_limit::TextLimit;
use crate::pod::Pod;
use crate::text::text;

/// The attributes that the groups of a resource's spans take from it.
#[derive(Clone, Debug, Default)]
pub(super) struct Resource {
    /// The attributes that are present on the resource.
    attributes: Vec<ResourceAttribute>,
}

#[derive(Clone, Debug)]
struct ResourceAttribute {
    key: usize,
    text: String,
    is_shortened: bool,
}

impl Resource {
    /// Builds a resource from its decoded values, with an entry for each key that is read of
    /// resources.
    pub(super) fn from_values(values: &[Option<AnyValue>]) -> Self {
        Resource {
            attributes: values
                .iter()
                .enumerate()
                .filter_map(|(key, value)| {
                    let mut limit = TextLimit::default();
                    let text = limit.shorten(text(value.as_ref()?));
                    Some(ResourceAttribute { key, text, is_shortened: limit.any_shortened })
                })
                .collect(),
        }
    }

    /// Adds those attributes of a pod that the resource lacks. `names` are those of the keys that
    /// are read.
    pub(super) fn with_pod(mut self, pod: &Pod, names: &[String]) -> Self {
        for (name, text) in pod.all_attributes() {
            if let Some(key) = names.iter().position(|known| known == name)
                && self.get(key).is_none()
            {
                let mut limit = TextLimit::default();
                let text = limit.shorten(text.clone());
                let is_shortened = limit.any_shortened;
                self.attributes.push(ResourceAttribute { key, text, is_shortened });
            }
        }
        self
    }

    /// Encodes the attributes whose keys pass `is_wanted`.
    pub(super) fn encode(&self, is_wanted: impl Fn(usize) -> bool, w: &mut Writer) {
        for attribute in self.attributes.iter().filter(|attribute| is_wanted(attribute.key)) {
            w.varint_u64(attribute.key as u64);
            w.u8(attribute.is_shortened.into());
            w.str(&attribute.text);
        }
    }

    /// The memory of the resource's attributes, in bytes.
    fn bytes(&self) -> usize {
        let texts: usize = self.attributes.iter().map(|attribute| attribute.text.capacity()).sum();
        texts + self.attributes.capacity() * size_of::<ResourceAttribute>()
    }

    /// The text of an attribute, and whether it was shortened.
    pub(super) fn get(&self, key: usize) -> Option<(&str, bool)> {
        let attribute = self.attributes.iter().find(|attribute| attribute.key == key)?;
        Some((&attribute.text, attribute.is_shortened))
    }
}

#[derive(Debug)]
pub(super) struct Resources {
    seed: u64,
    by_bytes: HashTable<u32>,
    cached: Vec<CachedResource>,
    /// The number of each resource class, by the hash of its encoding. Resources are of one class
    /// if the groups of their spans take the same values from them.
    classes: HashMap<u128, u32>,
    bytes: usize,
}

#[derive(Debug)]
struct CachedResource {
    tenant: u32,
    class: u32,
    hash: u128,
    resource: Resource,
}

impl Resources {
    pub(super) fn new(seed: u64) -> Self {
        Resources {
            seed,
            by_bytes: HashTable::new(),
            cached: Vec::new(),
            classes: HashMap::new(),
            bytes: 0,
        }
    }

    /// The approximate memory in use, in bytes. The hash table is small beside it.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
            + self.cached.capacity() * size_of::<CachedResource>()
            + self.classes.capacity() * size_of::<(u128, u32)>()
    }

    pub(super) fn clear(&mut self) {
        *self = Resources::new(self.seed);
    }

    pub(super) fn find(&self, tenant: u32, bytes: &[u8]) -> Option<u32> {
        let hash = self.hash(bytes);
        let is_match = |&at: &u32| {
            let cached = &self.cached[at as usize];
            cached.tenant == tenant && cached.hash == hash
        };
        self.by_bytes.find(hash as u64, is_match).copied()
    }

    /// Caches a resource under its encoding `bytes`, and returns its index. `class_of` encodes what
    /// the resources of a class have in common.
    pub(super) fn add(
        &mut self,
        tenant: u32,
        bytes: &[u8],
        resource: Resource,
        class_of: impl FnOnce(&Resource) -> Vec<u8>,
    ) -> u32 {
        let at = self.cached.len() as u32;
        let hash = self.hash(bytes);
        self.bytes += resource.bytes();
        let class_hash = self.hash(&class_of(&resource));
        let next_class = self.classes.len() as u32;
        let class = *self.classes.entry(class_hash).or_insert(next_class);
        self.cached.push(CachedResource { tenant, class, hash, resource });
        let cached = &self.cached;
        self.by_bytes.insert_unique(hash as u64, at, |&at| cached[at as usize].hash as u64);
        at
    }

    /// Returns the index of a copy of the cached resource `at` that also has the attributes of
    /// `pod`. The copy is cached at its first use.
    pub(super) fn with_pod(
        &mut self,
        at: u32,
        pod: &Pod,
        names: &[String],
        class_of: impl FnOnce(&Resource) -> Vec<u8>,
    ) -> u32 {
        // No tenant has this number, and `at` belongs to one tenant.
        const NO_TENANT: u32 = u32::MAX;
        let key = [&at.to_le_bytes(), pod.uid.as_bytes()].concat();
        self.find(NO_TENANT, &key).unwrap_or_else(|| {
            let resource = self.get(at).clone().with_pod(pod, names);
            self.add(NO_TENANT, &key, resource, class_of)
        })
    }

    pub(super) fn get(&self, at: u32) -> &Resource {
        &self.cached[at as usize].resource
    }

    /// The hash of a resource's bytes, which is the same in all walkers of an edge.
    pub(super) fn hash_of(&self, at: u32) -> u128 {
        self.cached[at as usize].hash
    }

    #[inline(always)]
    pub(super) fn class(&self, at: u32) -> u32 {
        self.cached[at as usize].class
    }

    fn hash(&self, bytes: &[u8]) -> u128 {
        xxh3_128_with_seed(bytes, self.seed)
    }
}

pub(super) const SERVICE_NAME: &str = "service.name";
