//! A cache of groups, by the encoded attributes from which they were decoded.
//!
//! Clients send the same attribute bytes again and again. The second time, finding the group takes
//! a hash and a comparison, and no text is decoded. Different bytes may mean the same group; it is
//! then cached twice, which does no harm.

use std::ops::Range;
use std::sync::Arc;

use hashbrown::HashTable;
use tributary_model::{SpanKind, StatusCode, Weight};

use super::signature::{self, Block};
use crate::group_table::{GroupIndex, GroupNumber, Interned};
use crate::service_names::OriginalName;

#[derive(Debug)]
pub(super) struct KnownGroup {
    /// The length of the group's signature in blocks.
    blocks: u32,
    /// The size of the encoded group in bytes.
    pub(super) encoded_len: u32,
    pub(super) interned: Interned,
    /// True if the group's service, span name or a dimension was truncated to the length limit.
    pub(super) shortened: bool,
    /// True if span processing drops the group's spans. The group is then never interned.
    pub(super) is_left_out: bool,
    /// The number of the last request that had this group.
    pub(super) request: u32,
    /// The index of the group's latest cell. It is valid only in the request whose number is in the
    /// field `request`.
    pub(super) cell: u32,
    /// The sampling weight of the group's spans, unless they state their own.
    pub(super) weight: Weight,
    /// True if the group's spans have numeric attributes that are read. Their values are not part
    /// of the signature.
    pub(super) has_numbers: bool,
    /// The key of the instance group in which the group's spans count too. `None` if there is none.
    pub(super) instance: Option<InstanceKey>,
    /// The start of the group's range in [`KnownGroups::derived`].
    derived_at: u32,
    /// The number of the group's entries in [`KnownGroups::derived`].
    derived_len: u8,
}

/// The fields of a span that, together with its resource, determine the group of its instance.
#[derive(Clone, Copy, Debug)]
pub(super) struct InstanceKey {
    pub(super) kind: SpanKind,
    pub(super) status: StatusCode,
    pub(super) is_nested: bool,
}

/// A derived group: one of another metric family, such as an attribute sum or the calls to a
/// dependency, in which the spans of a cached group are also counted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Derived {
    pub(super) known: u32,
    pub(super) contribution: Contribution,
}

/// The value that a span contributes to a derived group.
#[derive(Clone, Copy, Debug)]
pub(super) enum Contribution {
    Duration,
    /// The numeric value of the span attribute whose key has this index.
    Attribute(usize),
    /// For a call to a dependency: the span's duration, and its id as an exemplar.
    OutboundCall,
    /// For a call that a server has received: only the span's count, and its parent's id as an
    /// exemplar.
    InboundCall,
}

impl InstanceKey {
    const STATUSES: usize = StatusCode::Error as usize + 1;
    /// The number of possible values of an `InstanceKey`.
    pub(super) const COUNT: usize = 2 * Self::STATUSES * (SpanKind::Consumer as usize + 1);

    #[inline(always)]
    pub(super) fn index(self) -> usize {
        2 * (Self::STATUSES * self.kind as usize + self.status as usize)
            + usize::from(self.is_nested)
    }
}

impl KnownGroup {
    pub(super) fn derived(&self) -> Range<usize> {
        self.derived_at as usize..self.derived_at as usize + usize::from(self.derived_len)
    }
}

#[derive(Debug)]
pub(super) struct KnownGroups {
    seed: u64,
    by_signature: HashTable<SignatureEntry>,
    groups: Vec<KnownGroup>,
    /// The signatures of all groups, concatenated.
    blocks: Vec<Block>,
    pub(super) derived: Vec<Derived>,
    /// The span name before templates were applied, for each cached group of a service whose names
    /// are sampled. Sorted by the group's index in the cache.
    originals: Vec<(u32, Arc<OriginalName>)>,
    original_bytes: usize,
}

/// A group's entry in the hash table. It has all that is needed to load the group and its signature
/// at the same time.
#[derive(Clone, Copy, Debug)]
pub(super) struct SignatureEntry {
    hash: u64,
    pub(super) known: u32,
    /// The position of the group's signature in [`KnownGroups::blocks`].
    at: u32,
}

const UNKNOWN: Interned =
    Interned { slot: GroupIndex(u32::MAX), number: GroupNumber(u32::MAX), overflowed: false };

impl KnownGroups {
    pub(super) fn new(seed: u64) -> Self {
        KnownGroups {
            seed,
            by_signature: HashTable::new(),
            groups: Vec::new(),
            blocks: Vec::new(),
            derived: Vec::new(),
            originals: Vec::new(),
            original_bytes: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<Block>()
            + self.groups.capacity() * size_of::<KnownGroup>()
            + self.derived.capacity() * size_of::<Derived>()
            + self.by_signature.allocation_size()
            + self.original_bytes
    }

    pub(super) fn clear(&mut self) {
        *self = KnownGroups::new(self.seed);
    }

    #[inline(always)]
    pub(super) fn hash(&self, signature: &[Block]) -> u64 {
        signature::hash(signature, self.seed)
    }

    #[inline(always)]
    pub(super) fn find(&self, hash: u64, signature: &[Block]) -> Option<u32> {
        let is_match = |entry: &SignatureEntry| entry.hash == hash && self.is(*entry, signature);
        self.by_signature.find(hash, is_match).map(|entry| entry.known)
    }

    /// Finds an entry with this hash. The signature has to be compared too, since another group may
    /// have the same hash.
    #[inline(always)]
    pub(super) fn first_with(&self, hash: u64) -> Option<SignatureEntry> {
        self.by_signature.find(hash, |entry| entry.hash == hash).copied()
    }

    #[inline(always)]
    pub(super) fn is(&self, entry: SignatureEntry, signature: &[Block]) -> bool {
        let known = self.get(entry.known);
        let stored = self.blocks.get(entry.at as usize..).unwrap_or_default();
        let stored = stored.get(..known.blocks as usize);
        stored.is_some_and(|stored| signature::are_same(stored, signature))
    }

    /// Adds a group that is not interned yet.
    pub(super) fn add(
        &mut self,
        hash: u64,
        signature: &[Block],
        encoded_len: usize,
        shortened: bool,
        derived: &[Derived],
    ) -> u32 {
        let at = self.blocks.len() as u32;
        let known = self.groups.len() as u32;
        self.blocks.extend_from_slice(signature);
        let interned = UNKNOWN;
        let encoded_len = encoded_len as u32;
        self.groups.push(KnownGroup {
            blocks: signature.len() as u32,
            encoded_len,
            interned,
            shortened,
            is_left_out: false,
            request: 0,
            cell: 0,
            weight: Weight::ONE,
            has_numbers: false,
            instance: None,
            derived_at: self.derived.len() as u32,
            derived_len: derived.len() as u8,
        });
        self.derived.extend_from_slice(derived);
        self.by_signature
            .insert_unique(hash, SignatureEntry { hash, known, at }, |entry| entry.hash);
        known
    }

    /// Records the span name that a cached group had before templates were applied. `known` must be
    /// the group that was added last, so that the list stays sorted.
    pub(super) fn add_original(&mut self, known: u32, original: Arc<OriginalName>) {
        let texts = original.service.len() + original.name.len();
        self.original_bytes += 2 * size_of::<OriginalName>() + texts;
        self.originals.push((known, original));
    }

    pub(super) fn original(&self, known: u32) -> Option<&Arc<OriginalName>> {
        let at = self.originals.binary_search_by_key(&known, |(known, _)| *known).ok()?;
        Some(&self.originals[at].1)
    }

    /// Removes the group from the hash table, so that it is not found again.
    pub(super) fn forget(&mut self, known: u32, hash: u64) {
        if let Ok(entry) = self.by_signature.find_entry(hash, |entry| entry.known == known) {
            entry.remove();
        }
    }

    /// Removes all but the first `len` groups: those that a rejected request had added.
    pub(super) fn truncate(&mut self, len: usize) {
        if len >= self.groups.len() {
            return;
        }
        let left = self.groups[..len].iter().map(|known| known.blocks as usize).sum();
        self.blocks.truncate(left);
        self.derived.truncate(self.groups[len].derived_at as usize);
        self.by_signature.retain(|entry| (entry.known as usize) < len);
        self.originals.retain(|(known, _)| (*known as usize) < len);
        self.groups.truncate(len);
    }

    #[inline(always)]
    pub(super) fn get(&self, known: u32) -> &KnownGroup {
        &self.groups[known as usize]
    }

    #[inline(always)]
    pub(super) fn get_mut(&mut self, known: u32) -> &mut KnownGroup {
        &mut self.groups[known as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::super::signature::Signature;
    use super::*;

    fn signature(number: u64, parts: &[Option<&[u8]>]) -> Vec<Block> {
        let mut signature = Signature::new();
        signature.begin(number, parts.len());
        for part in parts {
            match part {
                Some(part) => assert!(signature.push(&[part, &[7; 64][..]].concat(), part.len())),
                None => signature.push_number(u16::MAX),
            }
        }
        signature.end();
        signature.blocks().to_vec()
    }

    fn find(known: &KnownGroups, number: u64, parts: &[Option<&[u8]>]) -> Option<u32> {
        let signature = signature(number, parts);
        known.find(known.hash(&signature), &signature)
    }

    fn add(known: &mut KnownGroups, number: u64, parts: &[Option<&[u8]>]) -> u32 {
        let signature = signature(number, parts);
        let hash = known.hash(&signature);
        known.add(hash, &signature, 0, false, &[])
    }

    #[test]
    fn signatures_differ_by_position_length_and_absence_of_parts() {
        let mut known = KnownGroups::new(5);
        let long = [b'x'; 100];
        let signatures: [&[Option<&[u8]>]; 10] = [
            &[Some(b"a"), Some(b"b")],
            &[Some(b"b"), Some(b"a")],
            &[Some(b"ab"), Some(b"")],
            &[Some(b"ab"), None],
            &[None, Some(b"ab")],
            &[Some(b"ab\0"), None],
            &[Some(b"ab\0\0\0\0\0\0\0"), None],
            &[Some(&long), None],
            &[Some(&long[1..]), None],
            &[Some(&long[2..]), Some(&long)],
        ];
        for (at, parts) in signatures.into_iter().enumerate() {
            assert_eq!(find(&known, 1, parts), None);
            assert_eq!(add(&mut known, 1, parts), at as u32);
        }
        for (at, parts) in signatures.into_iter().enumerate() {
            assert_eq!(find(&known, 1, parts), Some(at as u32));
            assert_eq!(find(&known, 2, parts), None);
        }
        known.truncate(2);
        assert_eq!(find(&known, 1, signatures[1]), Some(1));
        assert_eq!(find(&known, 1, signatures[2]), None);
        assert_eq!(add(&mut known, 1, signatures[4]), 2);
    }
}
