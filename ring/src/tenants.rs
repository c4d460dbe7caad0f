//! Consistent hashing with bounded loads: assigns each tenant to the core that evaluates its rules.
//!
//! A tenant goes to the first core after its position on the ring that is not full. It then stays
//! there while that core is available, since each move interrupts its rules.

use std::collections::{BTreeMap, BTreeSet};

use crate::Ring;

/// The most tenants of one core, in percent of the mean.
const MAX_LOAD_PERCENT: usize = 115;

impl Ring<'_> {
    /// Chooses one of the `available` cores for each tenant. `tenants` has the name and the present
    /// core of each, and the result is in the same order. At least one core of the ring has to be
    /// available.
    pub fn assign(&self, tenants: &[(&str, Option<u64>)], available: &BTreeSet<u64>) -> Vec<u64> {
        let capacity = (tenants.len() * MAX_LOAD_PERCENT).div_ceil(100 * available.len());
        let is_new = |core: &u64| tenants.iter().all(|(_, present)| *present != Some(*core));
        let new_cores: BTreeSet<_> = available.iter().copied().filter(is_new).collect();
        let order = |name| self.order_for(name).filter(|core| available.contains(core));

        let mut loads = BTreeMap::<u64, usize>::new();
        let mut take = |core: &u64| {
            let load = loads.entry(*core).or_default();
            let fits = *load < capacity;
            *load += usize::from(fits);
            fits
        };
        let mut chosen = Vec::with_capacity(tenants.len());
        for (name, present) in tenants {
            let new_first = order(name).next().filter(|core| new_cores.contains(core));
            let present = present.filter(|core| available.contains(core));
            chosen.push(new_first.into_iter().chain(present).find(&mut take));
        }
        let mut cores = Vec::with_capacity(tenants.len());
        for ((name, _), chosen) in tenants.iter().zip(chosen) {
            let core = chosen.or_else(|| order(name).find(&mut take));
            cores.push(core.expect("the cores have room for more than all tenants"));
        }
        cores
    }
}

#[cfg(test)]
mod tests {
    use tributary_proto::link::{CoreMember, Cores};

    use super::*;

    fn assigned(count: u64, present: &[u64], available: impl Iterator<Item = u64>) -> Vec<u64> {
        let member = |id| CoreMember { name: format!("core-{id}"), ..CoreMember::default() };
        let cores: Cores = (0..count).map(|id| (id, member(id))).collect();
        let names: Vec<_> = (0..250).map(|number| format!("team-{number}")).collect();
        let tenants: Vec<_> =
            (0..250).map(|index| (&*names[index], present.get(index).copied())).collect();
        Ring::new(&cores).assign(&tenants, &available.collect())
    }

    fn largest_share(cores: &[u64], count: u64) -> f64 {
        let load = |core| cores.iter().filter(|other| **other == core).count();
        ((0..9).map(load).max().unwrap() as u64 * count) as f64 / cores.len() as f64
    }

    #[test]
    fn cores_that_join_one_by_one_get_about_equal_shares() {
        let mut cores = Vec::new();
        for count in 1..=9 {
            cores = assigned(9, &cores, 0..count);
            assert!(largest_share(&cores, count) < 1.2, "{count} cores");
            assert_eq!(assigned(9, &cores, 0..count), cores, "{count} cores");
        }
    }

    #[test]
    fn only_the_tenants_of_a_lost_core_move() {
        for count in [3, 6, 9] {
            let before = assigned(count, &[], 0..count);
            for lost in 0..count {
                let after = assigned(count, &before, (0..count).filter(|core| *core != lost));
                for (before, after) in before.iter().zip(&after) {
                    assert_eq!(before != after, *before == lost);
                }
                assert!(largest_share(&after, count - 1) < 1.2);
                assert!(largest_share(&assigned(count, &after, 0..count), count) < 1.2);
            }
        }
    }
}
