//! Learns which service has which address, from the exemplars of both ends of calls.
//!
//! ```text
//! caller's edge: lowest id of the client spans to an address, per minute ────┐ if they are equal,
//!                                                                            ├─ the service has
//! callee's edge: lowest parent id of a service's server spans, per minute ───┘ the address
//! ```
//!
//! Nothing is stored, so a name applies to all calls to the address, also to those before it was
//! learned.

mod search;
mod unnamed;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use tributary_model::{Exemplar, Labels, Naming, PEER, PEER_KIND, PeerKind, SpanKind, Tenant};
use tributary_query::Warning;
use tributary_query::source::{ExemplarSet, SeriesExemplars, SourceError};
use tributary_time::Timestamp;

use self::search::{Search, any_of};
use crate::span_source::SpanSource;

/// The name that stands for the callee of an overflow group, since such a group has no `peer`
/// label.
const OTHER: &str = "other";

/// A node of the service dependency graph: a service, or something that services call, such as a
/// host or a queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    pub name: String,
    pub kind: PeerKind,
}

/// The mapping from the addresses that services call to the services behind them.
#[derive(Debug, Default)]
pub struct Callees {
    /// For each address, the number of matched calls for each pair of calling service and called
    /// service.
    reached: BTreeMap<String, BTreeMap<(String, String), usize>>,
    /// The services that were called.
    services: BTreeSet<String>,
    pub warnings: Vec<Warning>,
}

impl Callees {
    /// Finds the names of the addresses that were called in a time range.
    pub async fn read(
        source: &dyn SpanSource,
        tenant: &Tenant,
        naming: &Naming,
        range: Range<Timestamp>,
    ) -> Result<Self, SourceError> {
        let mut callees = Callees::default();
        let search = Search { source, tenant, naming };
        match Box::pin(search.run(range, &mut callees)).await {
            Ok(()) => {}
            Err(SourceError::TooMuch(reason)) => callees.warn(&reason),
            Err(error) => return Err(error),
        }
        Ok(callees)
    }

    /// Looks up the service names of the given addresses that have none yet, from the exemplars in
    /// a time range of up to two hours.
    pub async fn add(
        &mut self,
        source: &dyn SpanSource,
        tenant: &Tenant,
        naming: &Naming,
        range: Range<Timestamp>,
        addresses: BTreeSet<&str>,
    ) -> Result<(), SourceError> {
        let unnamed = addresses.into_iter().filter(|address| !self.is_named(address));
        let unnamed: Vec<_> = unnamed.map(String::from).collect();
        if unnamed.is_empty() {
            return Ok(());
        }
        match (Search { source, tenant, naming }).exemplars(range, any_of(&unnamed)).await {
            Ok(found) => self.learn(&found, naming),
            Err(SourceError::TooMuch(reason)) => self.warn(&reason),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Learns which service has which address, by joining the exemplars of callers and callees on
    /// their span ids.
    fn learn(&mut self, found: &ExemplarSet, naming: &Naming) {
        for reason in &found.infos {
            self.warn(reason);
        }
        let (inbound, outbound): (Vec<_>, Vec<_>) =
            found.series.iter().partition(|series| series.labels.get(PEER).is_none());
        let received = sorted_calls(&inbound);
        let mut sent = sorted_calls(&outbound).into_iter().peekable();
        let mut matched = Vec::new();
        for (key, callee) in received {
            while sent.next_if(|(other, _)| *other < key).is_some() {}
            if let Some((other, caller)) = sent.peek()
                && *other == key
            {
                matched.push((*caller, callee));
            }
        }
        matched.sort_unstable();
        let label =
            |series: &SeriesExemplars, name| series.labels.get(name).unwrap_or_default().to_owned();
        for same_pair in matched.chunk_by(|a, b| a == b) {
            let (caller, callee) = same_pair[0];
            let reached = self.reached.entry(label(outbound[caller], PEER)).or_default();
            let calling_service = label(outbound[caller], &naming.service);
            let called_service = label(inbound[callee], &naming.service);
            *reached.entry((calling_service, called_service)).or_default() += same_pair.len();
        }
        self.services.extend(inbound.iter().map(|series| label(series, &naming.service)));
    }

    fn warn(&mut self, reason: &str) {
        let warning =
            Warning::advice(format!("some callees are named by their addresses, because {reason}"));
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// A regular expression that matches every value of `peer` that may stand for one of these
    /// nodes.
    pub fn peer_pattern(&self, nodes: &BTreeSet<String>) -> String {
        let mut patterns = Vec::new();
        for node in nodes {
            let name = regex_syntax::escape(node);
            if self.services.contains(node) {
                patterns.push(format!(r"{name}(?:\.[^.:]*\.svc(?:\.[^:]*)?)?(?::.*)?"));
            } else {
                patterns.push(name);
            }
        }
        for (address, reached) in &self.reached {
            if reached.keys().any(|(_, callee)| nodes.contains(callee)) {
                patterns.push(regex_syntax::escape(address));
            }
        }
        if nodes.contains(OTHER) {
            patterns.push(String::new());
        }
        patterns.join("|")
    }

    /// Returns the caller and the callee of a dependency series, given its labels. A queue counts
    /// as the caller of its consumers.
    pub fn ends(&self, labels: &Labels, naming: &Naming) -> [Node; 2] {
        let label = |name: &str| labels.get(name).unwrap_or_default();
        let service = |name: &str| Node { name: name.into(), kind: PeerKind::Service };
        let own = label(&naming.service);
        let kind = PeerKind::from_name(label(PEER_KIND));
        let peer = labels.get(PEER).unwrap_or(OTHER);
        let known = if kind == PeerKind::Host { self.service_at(peer, own) } else { None };
        let peer = known.map_or_else(|| Node { name: peer.into(), kind }, service);
        if label(&naming.kind) == SpanKind::Consumer.name() {
            [peer, service(own)]
        } else {
            [service(own), peer]
        }
    }

    fn is_named(&self, address: &str) -> bool {
        self.service_at(address, "").is_some()
    }

    /// Returns the name of the service that `caller` reaches at an address, if it is known.
    ///
    /// The caller's own calls count first, because an address such as `localhost:8080` means
    /// different things to different callers.
    fn service_at(&self, address: &str, caller: &str) -> Option<&str> {
        let reached = self.reached.get(address).into_iter().flatten();
        let most =
            reached.max_by_key(|((known_caller, _), calls)| (known_caller == caller, **calls));
        // Kubernetes and Docker Compose name hosts after their services.
        let by_name = || match address.split(':').next()?.split('.').collect::<Vec<_>>()[..] {
            [name] | [name, _, "svc", ..] => self.services.get(name),
            _ => None,
        };
        most.map(|((_, callee), _)| callee).or_else(by_name).map(String::as_str)
    }
}

/// Returns the span id and the trace id of each exemplar, with the index of its series, sorted by
/// the ids. They are converted to integers, which are compared faster than byte arrays.
fn sorted_calls(all: &[&SeriesExemplars]) -> Vec<((u64, u128), usize)> {
    let key = |Exemplar { ids, .. }: &Exemplar| {
        (u64::from_ne_bytes(ids.span), u128::from_ne_bytes(ids.trace))
    };
    let mut calls = Vec::new();
    for (index, series) in all.iter().enumerate() {
        calls.extend(series.exemplars.iter().map(|call| (key(call), index)));
    }
    calls.sort_unstable_by_key(|(key, _)| *key);
    calls
}

#[cfg(test)]
mod tests {
    use tributary_model::{Exemplar, SpanIds};
    use tributary_selection::{MatchOp, Matcher};

    use super::*;

    fn series(service: &str, peer: &str, ids: &[u8]) -> SeriesExemplars {
        let calls = ids.iter().map(|id| {
            Exemplar::for_call(SpanIds { trace: [1; 16], span: [*id; 8] }, Timestamp::EPOCH)
        });
        let labels = Labels::from_pairs([("service_name", service), (PEER, peer)]);
        SeriesExemplars {
            labels,
            exemplars: calls.collect(),
            unit_ns: 1,
            sample_exemplars: Vec::new(),
        }
    }

    #[test]
    fn addresses_get_the_names_of_the_services_that_their_calls_reached() {
        let naming = Naming::default();
        let calls = [
            (series("web", "proxy:81", &[1, 2]), "orders"),
            (series("job", "proxy:81", &[3]), "orders"),
            (series("web", "localhost:1", &[4, 5]), "cart"),
            (series("job", "localhost:1", &[6]), "orders"),
            (series("job", "cart.shop.svc.cluster.local:80", &[7]), "cart"),
            (series("job", "cart.example.com", &[8]), "cart.example.com"),
        ];
        let inbound = [series("orders", "", &[1, 6]), series("cart", "", &[4, 5, 9])];
        let series = calls.iter().map(|(series, _)| series.clone()).chain(inbound).collect();
        let mut callees = Callees::default();
        callees.learn(&ExemplarSet { series, ..ExemplarSet::default() }, &naming);
        for (series, expected) in calls {
            assert_eq!(callees.ends(&series.labels, &naming)[1].name, expected);
            let matcher_for = |name: &str| {
                let pattern = callees.peer_pattern(&BTreeSet::from([name.to_owned()]));
                Matcher::new(PEER, MatchOp::Regex, pattern).unwrap()
            };
            let peer = series.labels.get(PEER).unwrap();
            assert!(matcher_for(expected).matches(peer), "{peer}");
            assert!(!matcher_for("web").matches(peer), "{peer}");
        }
    }
}
