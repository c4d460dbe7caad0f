//! Consistent hashing: the ring that assigns shards to nodes.
//!
//! Each node has many positions on a ring of hashes, and a shard has one. The nodes that follow the
//! shard's position hold its replicas, in distinct zones while there are enough. So a node that
//! joins or leaves moves only its own share.
//!
//! The result depends on the shard and the members alone. Every node computes it, and leaders move
//! replicas towards it.

mod tenants;

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use consistent_hash::{Node, RingHash, StaticHashRing};
use tributary_proto::ShardId;
use tributary_proto::link::Cores;
use xxhash_rust::xxh3::Xxh3;

/// The number of replicas of each shard.
pub const REPLICAS: usize = 3;
/// The number of ring positions of each node. With more of them, nodes hold more equal numbers of
/// shards.
const POSITIONS: usize = 128;

pub struct Ring<'a> {
    cores: &'a Cores,
    /// The ids of the cores, placed by their names: a core whose disk was lost gets a new id, but
    /// the same shards.
    ring: StaticHashRing<'static, Name, u64, StableHasher>,
}

impl<'a> Ring<'a> {
    pub fn new(cores: &'a Cores) -> Self {
        let nodes = cores
            .iter()
            .map(|(id, core)| Node::new(Name(core.name.clone())).value(*id).quantity(POSITIONS));
        Ring { cores, ring: StaticHashRing::new(StableHasher, nodes) }
    }

    /// The replicas of each shard, in the order in which they should lead it. All cores are first
    /// about equally often.
    pub fn placement(&self, shards: u16) -> Vec<Vec<u64>> {
        let mut leaderships = BTreeMap::<u64, usize>::new();
        let mut placement = Vec::with_capacity(shards.into());
        for shard in 0..shards {
            let mut replicas = self.replicas(ShardId(shard));
            if let Some(leader) =
                (0..replicas.len()).min_by_key(|at| leaderships.get(&replicas[*at]))
            {
                replicas.swap(0, leader);
                *leaderships.entry(replicas[0]).or_default() += 1;
            }
            placement.push(replicas);
        }
        placement
    }

    /// The ids of all cores, in the order in which they follow the position of a name.
    fn order_for(&self, name: &str) -> impl Iterator<Item = u64> {
        self.ring.calc_candidates(&Name(name.into())).map(|node| node.value)
    }

    /// The ids of the cores that hold a shard. They are fewer than [`REPLICAS`] if the cluster has
    /// fewer cores.
    pub fn replicas(&self, shard: ShardId) -> Vec<u64> {
        let order: Vec<u64> =
            self.ring.calc_candidates(&Place(shard)).map(|node| node.value).collect();
        let zone = |id: u64| &self.cores[&id].zone;
        let mut chosen = Vec::with_capacity(REPLICAS);
        for &id in &order {
            if chosen.len() < REPLICAS && chosen.iter().all(|other| zone(*other) != zone(id)) {
                chosen.push(id);
            }
        }
        for id in order {
            if chosen.len() < REPLICAS && !chosen.contains(&id) {
                chosen.push(id);
            }
        }
        chosen
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name(String);

struct Place(ShardId);

/// The hash function of the ring, which hashes explicit bytes with XXH3. The hashes of the standard
/// library's types may change with its version.
#[derive(Clone, Copy, Debug)]
struct StableHasher;

impl Hash for Name {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(self.0.as_bytes());
    }
}

impl Hash for Place {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0.0.to_le_bytes());
    }
}

impl RingHash for StableHasher {
    fn hash_item<T: Hash>(&self, item: &T) -> u64 {
        let mut hasher = Xxh3::new();
        item.hash(&mut hasher);
        hasher.digest()
    }

    fn hash_vnode<K: Hash>(&self, node_key: &K, vnode_seq: usize) -> u64 {
        let mut hasher = Xxh3::new();
        node_key.hash(&mut hasher);
        hasher.write(&(vnode_seq as u64).to_le_bytes());
        hasher.digest()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tributary_proto::link::CoreMember;

    use super::*;

    const SHARDS: u16 = 64;

    /// Nodes in zones a, b and c, in turn.
    fn cores(count: u64) -> Cores {
        let core = |id: u64| CoreMember {
            name: format!("core-{id}"),
            zone: ["a", "b", "c"][id as usize % 3].into(),
            ..CoreMember::default()
        };
        (0..count).map(|id| (id, core(id))).collect()
    }

    fn names(cores: &Cores, shard: u16) -> Vec<&str> {
        Ring::new(cores).replicas(ShardId(shard)).iter().map(|id| &*cores[id].name).collect()
    }

    #[test]
    fn the_places_are_pinned_and_do_not_depend_on_ids() {
        let six = cores(6);
        assert_eq!([0, 1, 2].map(|shard| names(&six, shard).join(" ")), PINNED);
        let renumbered = cores(6).into_iter().map(|(id, core)| (99 - id, core)).collect();
        assert!((0..SHARDS).all(|shard| names(&six, shard) == names(&renumbered, shard)));
    }

    const PINNED: [&str; 3] =
        ["core-1 core-2 core-0", "core-5 core-0 core-1", "core-3 core-2 core-4"];

    #[test]
    fn replicas_are_in_distinct_zones_and_spread_over_the_nodes() {
        let six = cores(6);
        let ring = Ring::new(&six);
        let mut held = BTreeMap::<&str, usize>::new();
        for shard in 0..SHARDS {
            let replicas = ring.replicas(ShardId(shard));
            let zones: BTreeSet<_> = replicas.iter().map(|id| &six[id].zone).collect();
            assert_eq!(zones.len(), REPLICAS, "shard {shard}");
            for name in names(&six, shard) {
                *held.entry(name).or_default() += 1;
            }
        }
        assert!(held.values().all(|held| (16..=48).contains(held)), "{held:?}");
        assert!((0..SHARDS).all(|shard| names(&cores(2), shard).len() == 2));
        let mut one_zone = cores(5);
        for core in one_zone.values_mut() {
            core.zone.clear();
        }
        assert!((0..SHARDS).all(|shard| names(&one_zone, shard).len() == REPLICAS));
    }

    #[test]
    fn leaders_spread_evenly() {
        for count in 1..=12 {
            let placement = Ring::new(&cores(count)).placement(SHARDS);
            for id in 0..count {
                let leaderships =
                    placement.iter().filter(|replicas| replicas[0] == id).count() as u64;
                assert!(
                    leaderships.abs_diff(u64::from(SHARDS) / count) <= 2,
                    "core {id} of {count} has {leaderships} leaderships"
                );
            }
        }
    }

    #[test]
    fn a_new_node_takes_its_share_and_moves_nothing_else() {
        let before = cores(5);
        let after = cores(6);
        let mut moved = 0;
        for shard in 0..SHARDS {
            let old = names(&before, shard);
            let new = names(&after, shard);
            let gone = old.iter().filter(|name| !new.contains(name)).count();
            assert!(gone <= 1, "shard {shard}: {old:?} became {new:?}");
            moved += gone;
        }
        // A sixth of all replicas would be 32.
        assert!((16..=48).contains(&moved), "{moved} replicas moved");
    }
}
