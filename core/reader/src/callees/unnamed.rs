//! Chooses the earlier hours in which the addresses that have no name yet are looked up. This
//! module does no IO.
//!
//! After a day with a deployment of each service, half of all addresses belong to pods that have
//! ended. Nearly all of them had calls in the day's first hour, so the hour with the most unnamed
//! addresses is read first.

use std::collections::{BTreeMap, BTreeSet};

use tributary_time::Timestamp;

/// The maximum number of hours whose exemplars are searched for the service name of one address.
/// Without this limit, an external host, which never gets a name, would be looked up in every hour.
const MAX_ATTEMPTS: usize = 2;

#[derive(Debug, Default)]
pub(super) struct UnnamedAddresses(BTreeMap<String, Address>);

#[derive(Debug, Default)]
struct Address {
    /// The starts of the hours that have calls to this address, and were not read yet.
    hours: BTreeSet<Timestamp>,
    attempts: usize,
}

impl UnnamedAddresses {
    /// Records the starts of the hours in which an address may have had calls.
    pub(super) fn add(&mut self, address: &str, hours: impl IntoIterator<Item = Timestamp>) {
        self.0.entry(address.into()).or_default().hours.extend(hours);
    }

    /// Picks the next hour whose exemplars are searched: the one with calls to the most addresses
    /// that still lack a service name. Returns its start and those addresses.
    pub(super) fn next_hour(
        &mut self,
        is_named: impl Fn(&str) -> bool,
    ) -> Option<(Timestamp, Vec<String>)> {
        self.0.retain(|name, address| address.attempts < MAX_ATTEMPTS && !is_named(name));
        let mut counts = BTreeMap::<Timestamp, usize>::new();
        for hour in self.0.values().flat_map(|address| &address.hours) {
            *counts.entry(*hour).or_default() += 1;
        }
        let (hour, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
        let mut names = Vec::new();
        for (name, address) in &mut self.0 {
            if address.hours.remove(&hour) {
                address.attempts += 1;
                names.push(name.clone());
            }
        }
        Some((hour, names))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_hours_cover_all_pods_and_a_foreign_host_is_given_up() {
        let mut unnamed = UnnamedAddresses::default();
        for last in 3..20 {
            unnamed.add(&format!("pod-{last}"), (0..=last).map(Timestamp::from_ms));
        }
        unnamed.add("rolled-back", [Timestamp::from_ms(21)]);
        unnamed.add("foreign", (0..24).map(Timestamp::from_ms));
        let mut named = BTreeSet::<String>::new();
        let mut hours = Vec::new();
        while let Some((hour, addresses)) = unnamed.next_hour(|name| named.contains(name)) {
            hours.push(hour.as_ms());
            named.extend(addresses.into_iter().filter(|name| name != "foreign"));
        }
        assert_eq!(hours, [3, 21]);
        assert_eq!(named.len(), 18);
    }
}
