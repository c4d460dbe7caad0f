//! Sends a request, and classifies its outcome.

use std::net::Ipv4Addr;
use std::time::Duration;

use rand::Rng;
use tokio::time::timeout;
use tributary_test_client::{Body, Channel, Compression, ExportError, Protocol, Response, Status};

/// The timeout for a response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    pub(crate) grpc: u16,
    pub(crate) http: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Transport {
    pub(crate) protocol: Protocol,
    pub(crate) gzip: bool,
}

impl Transport {
    pub(super) fn draw(rng: &mut impl Rng) -> Self {
        let gzip = rng.gen_bool(0.5);
        let protocol = if rng.gen_bool(0.5) { Protocol::Grpc } else { Protocol::Http };
        Transport { protocol, gzip }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Acked {
        rejected: u64,
    },
    /// The product has rejected the request with a retryable error.
    Refused(String),
    /// There was no response, so the request may or may not count.
    Unanswered(String),
    /// A response that no fault explains.
    Wrong(String),
}

/// The connections of one client to one process of the product.
pub(crate) struct Wire {
    grpc: Channel,
    http: Channel,
}

impl Wire {
    pub(crate) fn new(ports: Ports) -> Self {
        Wire {
            grpc: Channel::new(Protocol::Grpc, (Ipv4Addr::LOCALHOST, ports.grpc).into()),
            http: Channel::new(Protocol::Http, (Ipv4Addr::LOCALHOST, ports.http).into()),
        }
    }

    pub(crate) fn channel(&self, protocol: Protocol) -> &Channel {
        match protocol {
            Protocol::Grpc => &self.grpc,
            Protocol::Http => &self.http,
        }
    }

    /// Sends a request once. Dropping the future hangs up in the middle of the request.
    pub(crate) async fn send(
        &self,
        transport: Transport,
        body: &Body,
        rng: &mut impl Rng,
    ) -> Outcome {
        let body = if transport.gzip {
            // The level is random, so that the tries of one request differ on the wire.
            Compression::Gzip { level: rng.gen_range(1..=9) }.compress(&body.content())
        } else {
            body.clone()
        };
        match timeout(RESPONSE_LIMIT, self.channel(transport.protocol).export(&body)).await {
            Ok(exported) => Outcome::from_export(exported),
            Err(_) => Outcome::Unanswered(format!("no answer within {RESPONSE_LIMIT:?}")),
        }
    }
}

impl Outcome {
    fn from_export(exported: Result<Response, ExportError>) -> Outcome {
        let response = match exported {
            Ok(response) => response,
            Err(error) => return Outcome::Unanswered(error.to_string()),
        };
        match response.status {
            Status::GRPC_OK | Status::Http(200) => match response.rejected_spans() {
                Ok(rejected) => Outcome::Acked { rejected },
                Err(error) => Outcome::Wrong(format!("an answer that is no OTLP: {error}")),
            },
            Status::GRPC_UNAVAILABLE | Status::Http(429 | 503) => {
                Outcome::Refused(response.to_string())
            }
            _ => Outcome::Wrong(response.to_string()),
        }
    }
}
