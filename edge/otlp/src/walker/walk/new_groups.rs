//! Caches the groups that a request names first, and adds them to the group table at its end.

use std::collections::BTreeSet;

use tributary_model::{Family, Group, GroupId};

use super::Walk;
use crate::group_table::{Generation, GroupTable, WantedGroup, encode};
use crate::walker::Walked;
use crate::walker::grouping::SpanGroups;
use crate::walker::known::{Derived, InstanceKey};
use crate::walker::signature::READ_BEHIND;

/// The bit in a signature's leading number that says that the signature was made from an encoded
/// group, and not from a span's fields.
const DECODED: u64 = 1 << 63;
/// The bit in a signature's leading number that says that the signature was made from a resource
/// and an [`InstanceKey`].
const INSTANCE_MARK: u64 = 1 << 62;
/// The size in bytes of the parts into which an encoded group is split for its signature.
const ENCODED_PART_BYTES: usize = 32 << 10;

pub(super) struct NewGroup {
    known: u32,
    hash: u64,
    id: GroupId,
    encoded: Vec<u8>,
    has_template: bool,
}

impl Walk<'_> {
    /// Caches the groups of the pending span `at` under its signature, whose hash is `hash`, and
    /// returns the cache index. `groups` is `None` if span processing drops the span, which is
    /// cached too.
    #[cold]
    pub(super) fn cache_groups(&mut self, groups: Option<SpanGroups>, hash: u64, at: usize) -> u32 {
        let Some(SpanGroups {
            group,
            shortened,
            weight,
            derived,
            instance,
            has_template,
            original,
        }) = groups
        else {
            let known = self.cache.known.add(
                hash,
                self.cache.pending.signatures[at].blocks(),
                0,
                false,
                &[],
            );
            self.cache.known.get_mut(known).is_left_out = true;
            return known;
        };
        let derived: Vec<_> = derived
            .into_iter()
            .map(|(group, contribution)| Derived {
                known: self.known_of(&group, false, has_template),
                contribution,
            })
            .collect();
        let encoded = encode(&group);
        let known = self.cache.known.add(
            hash,
            self.cache.pending.signatures[at].blocks(),
            encoded.len(),
            shortened,
            &derived,
        );
        self.cache.known.get_mut(known).weight = weight;
        self.cache.known.get_mut(known).instance = instance;
        if let Some(original) = original {
            self.cache.known.add_original(known, original);
        }
        self.new_groups.push(NewGroup {
            known,
            hash,
            id: group.id(self.tenant),
            encoded,
            has_template,
        });
        known
    }

    /// Returns the cache index of a decoded group, and adds the group if it is missing. Its
    /// encoding serves as the signature.
    pub(super) fn known_of(&mut self, group: &Group, shortened: bool, has_template: bool) -> u32 {
        let encoded = encode(group);
        // Groups with and without shortened texts are cached separately, so that shortened spans
        // are counted correctly.
        let numbers = DECODED | u64::from(shortened) << 32 | u64::from(self.tenant_at);
        let parts = encoded.chunks(ENCODED_PART_BYTES);
        self.signature.begin(numbers, parts.len());
        for part in parts {
            let is_signed = self.signature.push(&[part, &[0; READ_BEHIND]].concat(), part.len());
            debug_assert!(is_signed, "short, and all that is read after it is there");
        }
        self.signature.end();
        let signature = self.signature.blocks();
        let hash = self.cache.known.hash(signature);
        self.cache.known.find(hash, signature).unwrap_or_else(|| {
            let known = self.cache.known.add(hash, signature, encoded.len(), shortened, &[]);
            self.new_groups.push(NewGroup {
                known,
                hash,
                id: group.id(self.tenant),
                encoded,
                has_template,
            });
            known
        })
    }

    /// Finds or adds the cached group of a resource's instance.
    #[inline(never)]
    pub(super) fn known_instance(&mut self, resource: u32, key: InstanceKey) -> u32 {
        self.signature.begin(INSTANCE_MARK | u64::from(resource) << 8 | key.index() as u64, 0);
        self.signature.end();
        let signature = self.signature.blocks();
        let hash = self.cache.known.hash(signature);
        let known = self.cache.known.find(hash, signature).unwrap_or_else(|| {
            let group = self.grouping.instance_group(self.cache.resources.get(resource), key);
            let encoded = encode(&group);
            let known = self.cache.known.add(hash, signature, encoded.len(), false, &[]);
            self.new_groups.push(NewGroup {
                known,
                hash,
                id: group.id(self.tenant),
                encoded,
                has_template: false,
            });
            known
        });
        self.instances[key.index()] = Some((resource, known));
        known
    }

    /// Adds new groups to the group table and sets the groups of all cells.
    pub(in crate::walker) fn finish(self, groups: &GroupTable, generation: Generation) -> Walked {
        let Walk { mut walked, cache, new_groups, group_of_cell, tenant, slowest, .. } = self;
        walked.exemplars = slowest.finish();
        if !new_groups.is_empty() {
            let wanted: Vec<_> = new_groups
                .iter()
                .map(|group| WantedGroup {
                    id: group.id,
                    encoded: &group.encoded,
                    spans: walked.partial.cells[cache.known.get(group.known).cell as usize].spans,
                    has_template: group.has_template,
                })
                .collect();
            groups.intern(tenant, wanted.into_iter(), |at, interned| {
                cache.known.get_mut(new_groups[at].known).interned = interned;
            });
        }
        // Only new groups overflow, since those that do are not kept in the cache. A span counts
        // once here, though it may also overflow in groups of other families.
        let overflowing = new_groups.iter().filter(|group| {
            cache.known.get(group.known).interned.overflowed
                && Family::from_encoded(&group.encoded) == Some(Family::Spans)
        });
        let overflowing: BTreeSet<_> = overflowing.map(|group| group.known).collect();
        let Walked { partial, overflowed, original_names, .. } = &mut walked;
        for (at, known) in group_of_cell.into_iter().enumerate() {
            let interned = cache.known.get(known).interned;
            partial.cells[at].slot = interned.slot;
            partial.cells[at].number = interned.number;
            if let Some(original) = cache.known.original(known) {
                original_names.push((original.clone(), partial.cells[at].spans));
            }
            if interned.overflowed && overflowing.contains(&known) {
                *overflowed += u64::from(partial.cells[at].spans);
            }
        }
        // The generation was taken before the new groups were added, so it protects them too.
        partial.generation = Some(generation);
        for NewGroup { known, hash, .. } in new_groups {
            // The group may get its own entry next time, when there is capacity.
            let has_overflowed = |known| cache.known.get(known).interned.overflowed;
            let mut derived = cache.known.get(known).derived();
            if has_overflowed(known)
                || derived.any(|at| has_overflowed(cache.known.derived[at].known))
            {
                cache.known.forget(known, hash);
            }
        }
        walked
    }
}
