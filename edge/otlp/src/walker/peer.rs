//! Names the other end of a client, producer or consumer span, from the attributes of
//! OpenTelemetry's conventions, new and old.
//!
//! Mostly they give only an address. The cores find out which service has it.

use std::net::IpAddr;

use opentelemetry_proto::tonic::common::v1::AnyValue;
use tributary_model::{PeerKind, SpanKind};

use super::attributes::KeyList;
use crate::text::text;

/// The indexes of the attribute keys for each property of a peer, in order of preference.
#[derive(Debug)]
pub(super) struct PeerKeys {
    service: Vec<usize>,
    model: Vec<usize>,
    database_system: Vec<usize>,
    database: Vec<usize>,
    queue_system: Vec<usize>,
    queue: Vec<usize>,
    host: Vec<usize>,
    port: Vec<usize>,
    rpc_service: Vec<usize>,
    pub(super) url: [usize; 2],
}

pub(super) fn has_peer(kind: SpanKind) -> bool {
    matches!(kind, SpanKind::Client | SpanKind::Producer | SpanKind::Consumer)
}

impl PeerKeys {
    /// Adds the attributes that name peers to `keys`. `is_usable` says whether the signature of a
    /// span has the value of a key.
    pub(super) fn new(keys: &mut KeyList, is_usable: impl Fn(usize) -> bool) -> Self {
        let mut index = |name: &str| {
            let key = keys.index(name);
            is_usable(key).then_some(key)
        };
        let url = ["url.full", "http.url"].map(|name| index(name).unwrap_or(usize::MAX));
        let mut indexes = |names: &[&str]| names.iter().filter_map(|name| index(name)).collect();
        PeerKeys {
            service: indexes(&["service.peer.name", "peer.service"]),
            model: indexes(&["gen_ai.request.model"]),
            database_system: indexes(&["db.system.name", "db.system"]),
            database: indexes(&["db.namespace", "db.name"]),
            queue_system: indexes(&["messaging.system"]),
            queue: indexes(&[
                "messaging.destination.template",
                "messaging.destination.name",
                "messaging.destination",
                "messaging.rabbitmq.destination.routing_key",
                "messaging.rabbitmq.routing_key",
            ]),
            host: indexes(&["server.address", "net.peer.name"]),
            port: indexes(&["server.port", "net.peer.port"]),
            rpc_service: indexes(&["rpc.service"]),
            url,
        }
    }

    /// Returns the kind and the name of a span's peer, or `None` if its attributes say nothing
    /// about it.
    pub(super) fn peer(&self, values: &[Option<AnyValue>]) -> Option<(PeerKind, String)> {
        let first = |keys: &[usize]| {
            let mut texts = keys.iter().filter_map(|key| Some(text(values.get(*key)?.as_ref()?)));
            texts.find(|text| !text.is_empty())
        };
        let within = |system: String, name: Option<String>| {
            name.map_or_else(|| system.clone(), |name| format!("{system}/{name}"))
        };
        let address = || {
            let Some(host) = first(&self.host) else {
                let url = self.url.iter().find_map(|key| values.get(*key)?.as_ref())?;
                return address_of(&text(url));
            };
            Some(first(&self.port).map_or_else(|| host.clone(), |port| with_port(&host, &port)))
        };
        let (kind, name) = if let Some(model) = first(&self.model) {
            (PeerKind::Model, Some(model))
        } else if let Some(system) = first(&self.database_system) {
            let name = first(&self.database).filter(|name| name.parse::<u32>().is_err());
            // Redis numbers its databases, so its host is the better name.
            let name = name.or_else(|| first(&self.host).filter(|host| !is_ip(host)));
            (PeerKind::Database, Some(within(system, name)))
        } else if let Some(system) = first(&self.queue_system) {
            (PeerKind::Queue, Some(within(system, first(&self.queue))))
        } else if first(&self.host).is_none_or(|host| is_ip(&host)) {
            // A client that balances its calls itself has the addresses of all pods.
            (PeerKind::Host, first(&self.rpc_service).or_else(address))
        } else {
            (PeerKind::Host, address())
        };
        match first(&self.service) {
            Some(service) if kind == PeerKind::Host => Some((PeerKind::Service, service)),
            Some(service) if kind == PeerKind::Database => Some((kind, service)),
            _ => Some((kind, name?)),
        }
    }
}

/// The length of a URL up to the end of its host and port. The peer depends on nothing after it.
#[inline(always)]
pub(super) fn origin_len(url: &[u8]) -> usize {
    let mut slashes = 0;
    let is_after = |byte: &u8| {
        slashes += u8::from(*byte == b'/');
        slashes == 3 || matches!(byte, b'?' | b'#')
    };
    url.iter().position(is_after).unwrap_or(url.len())
}

/// The host and port of a URL, without a user's name and password.
fn address_of(url: &str) -> Option<String> {
    let (_, authority) = url[..origin_len(url.as_bytes())].split_once("://")?;
    let address = authority.rsplit('@').next().filter(|address| !address.is_empty())?;
    Some(
        address
            .rsplit_once(':')
            .map_or_else(|| address.into(), |(host, port)| with_port(host, port)),
    )
}

/// Joins a host and a port. Ports 80 and 443 are omitted, since only some instrumentation states
/// them.
fn with_port(host: &str, port: &str) -> String {
    if matches!(port, "80" | "443") { host.into() } else { format!("{host}:{port}") }
}

fn is_ip(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use opentelemetry_proto::tonic::common::v1::any_value::Value;

    use super::*;

    /// The attributes are written as `key=value key=value`.
    fn peer(attributes: &str) -> String {
        let mut list = KeyList::default();
        let keys = PeerKeys::new(&mut list, |_| true);
        let mut values = vec![None; list.names.len()];
        for (key, value) in attributes.split(' ').filter_map(|pair| pair.split_once('=')) {
            values[list.index(key)] =
                Some(AnyValue { value: Some(Value::StringValue(value.into())) });
        }
        keys.peer(&values).map_or("none".into(), |(kind, name)| format!("{kind:?} {name}"))
    }

    #[test]
    fn peers_are_named_by_new_and_old_attributes() {
        for (attributes, expected) in [
            ("server.address=orders server.port=8080", "Host orders:8080"),
            ("http.url=http://orders:8080/carts/17?user=3", "Host orders:8080"),
            ("url.full=https://name:secret@example.com:443?a=b/c", "Host example.com"),
            ("http.url=/carts/17", "none"),
            ("server.address=10.1.2.3 server.port=9000 rpc.service=shop.Cart", "Host shop.Cart"),
            ("peer.service=cart server.address=10.1.2.3", "Service cart"),
            ("db.system=postgresql db.name=shop net.peer.name=db", "Database postgresql/shop"),
            ("db.system.name=redis db.namespace=0 server.address=cache", "Database redis/cache"),
            ("messaging.system=kafka messaging.destination.name=orders", "Queue kafka/orders"),
            ("gen_ai.request.model=large server.address=llm", "Model large"),
            ("", "none"),
        ] {
            assert_eq!(peer(attributes), expected, "{attributes}");
        }
    }
}
