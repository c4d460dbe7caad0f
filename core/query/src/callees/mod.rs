//! Learns which service has which address, from the exemplars of both ends of calls.
//!
//! ```text
//! caller's edge:  the lowest id of the client spans to an address, in each minute ───┐
//!                                                                                    ├─ equal: the service has the address
//! callee's edge:  the lowest parent id of a service's server spans, in each minute ──┘
//! ```
//!
//! Nothing is stored, so a name applies to all calls to the address, also to those before it was
//! learned.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::future::try_join;
use tributary_model::{
    Family, Labels, METRIC_NAME, Metric, Naming, PEER, PEER_KIND, PeerKind, SpanKind, Tenant,
};
use tributary_store::{MatchOp, Matcher};

use crate::source::{Selection, SeriesExemplars, SeriesSource, SourceError, TimeMs};

/// How far back exemplars are read.
const EVIDENCE_MS: TimeMs = 2 * 3_600_000;

/// A service, or something that services call.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Node {
    pub name: String,
    pub kind: PeerKind,
}

#[derive(Debug, Default)]
pub struct Callees {
    /// For each address, how many calls of which caller are known to have reached which service.
    reached: BTreeMap<String, BTreeMap<(String, String), usize>>,
    /// The services that were called.
    services: BTreeSet<String>,
    pub warnings: Vec<String>,
}

impl Callees {
    /// Reads what is known at a time.
    pub async fn read(
        source: &dyn SeriesSource,
        tenant: &Tenant,
        naming: &Naming,
        end: TimeMs,
    ) -> Result<Self, SourceError> {
        let [outbound, inbound] = [Family::Dependencies, Family::Inbound].map(|family| {
            let equal = [(METRIC_NAME, &*naming.metric(&family, Metric::Seen)), (PEER_KIND, "")]
                .map(|(name, value)| Matcher::new(name, MatchOp::Equal, value));
            let matchers = equal.into_iter().flatten().collect();
            Selection {
                tenant: tenant.clone(),
                matchers,
                start: end.saturating_sub(EVIDENCE_MS),
                end,
            }
        });
        match try_join(source.exemplars(&outbound), source.exemplars(&inbound)).await {
            Ok((outbound, inbound)) => Ok(Self::of(&outbound.series, &inbound.series, naming)),
            Err(SourceError::TooMuch(what)) => Ok(Callees {
                warnings: vec![format!(
                    "callees are named by their addresses: finding their services needs {what}"
                )],
                ..Callees::default()
            }),
            Err(error) => Err(error),
        }
    }

    fn of(outbound: &[SeriesExemplars], inbound: &[SeriesExemplars], naming: &Naming) -> Self {
        let mut callees = Callees::default();
        let mut served = HashMap::new();
        for SeriesExemplars { labels, exemplars, .. } in inbound {
            let service = labels.get(&naming.service).unwrap_or_default();
            callees.services.insert(service.into());
            served.extend(exemplars.iter().map(|call| ((call.ids.trace, call.ids.span), service)));
        }
        for SeriesExemplars { labels, exemplars, .. } in outbound {
            let (Some(caller), Some(peer)) = (labels.get(&naming.service), labels.get(PEER)) else {
                continue;
            };
            for callee in
                exemplars.iter().filter_map(|call| served.get(&(call.ids.trace, call.ids.span)))
            {
                let reached = callees.reached.entry(peer.into()).or_default();
                *reached.entry((caller.into(), (*callee).into())).or_default() += 1;
            }
        }
        callees
    }

    /// The caller and the callee of a series of dependencies. A queue is the caller of its
    /// consumers.
    pub fn ends(&self, labels: &Labels, naming: &Naming) -> [Node; 2] {
        let label = |name: &str| labels.get(name).unwrap_or_default();
        let service = |name: &str| Node { name: name.into(), kind: PeerKind::Service };
        let own = label(&naming.service);
        let kind = PeerKind::of_name(label(PEER_KIND));
        // An overflow group has no peer.
        let peer = labels.get(PEER).unwrap_or("other");
        let known = (kind == PeerKind::Host).then(|| self.service_at(peer, own)).flatten();
        let peer = known.map_or_else(|| Node { name: peer.into(), kind }, service);
        if label(&naming.kind) == SpanKind::Consumer.name() {
            [peer, service(own)]
        } else {
            [service(own), peer]
        }
    }

    /// The caller's own calls count first, because an address such as `localhost:8080` means
    /// different things to different callers.
    fn service_at(&self, address: &str, caller: &str) -> Option<&str> {
        let reached = self.reached.get(address).into_iter().flatten();
        let most = reached.max_by_key(|((of, _), calls)| (of == caller, **calls));
        // Kubernetes and Docker Compose name hosts after their services.
        let by_name = || match address.split(':').next()?.split('.').collect::<Vec<_>>()[..] {
            [name] | [name, _, "svc", ..] => self.services.get(name),
            _ => None,
        };
        most.map(|((_, callee), _)| callee).or_else(by_name).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::{Exemplar, SpanIds};

    use super::*;

    fn series(service: &str, peer: &str, ids: &[u8]) -> SeriesExemplars {
        let call = |id: &u8| Exemplar::of_call(SpanIds { trace: [1; 16], span: [*id; 8] }, 0);
        let labels = Labels::from_pairs([("service_name", service), (PEER, peer)]);
        SeriesExemplars {
            labels,
            exemplars: ids.iter().map(call).collect(),
            unit_ns: 1,
            of_samples: Vec::new(),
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
        let callees = Callees::of(&calls.clone().map(|(series, _)| series), &inbound, &naming);
        for (series, expected) in calls {
            assert_eq!(callees.ends(&series.labels, &naming)[1].name, expected);
        }
    }
}
