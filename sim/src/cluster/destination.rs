//! A server to which an edge forwards. It is slow, and fails before or after it has taken a
//! request.

use std::collections::BTreeSet;

use async_trait::async_trait;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use parking_lot::Mutex;
use prost::Message;
use tributary_forward::{Cause, Export, Exporter, Outcome};
use tributary_model::Tenant;

use crate::random::{one_in, pause};

/// The encoded `ResourceSpans` blocks of requests, each with its tenant. A block stays the same
/// when the forwarder joins or splits requests.
type Blocks = BTreeSet<(Tenant, Vec<u8>)>;

#[derive(Default)]
pub(crate) struct SimDestination {
    acknowledged: Mutex<Blocks>,
    received: Mutex<Blocks>,
}

impl SimDestination {
    /// Notes a request that the edge has acknowledged to its client.
    pub(crate) fn expect(&self, tenant: &Tenant, body: &[u8]) {
        self.acknowledged.lock().extend(blocks(tenant, body));
    }

    pub(crate) fn received_spans(&self) -> Vec<Span> {
        let received = self.received.lock();
        let blocks = received
            .iter()
            .map(|(_, block)| ResourceSpans::decode(&block[..]).expect("it is valid"));
        blocks.flat_map(|block| block.scope_spans).flat_map(|scope| scope.spans).collect()
    }

    /// The number of acknowledged blocks that have not arrived.
    pub(crate) fn missing(&self) -> usize {
        self.acknowledged.lock().difference(&self.received.lock()).count()
    }
}

#[async_trait]
impl Exporter for SimDestination {
    async fn export(&self, request: &Export) -> Outcome {
        pause(0..if one_in(10) { 5_000 } else { 50 }).await;
        let fails = one_in(4);
        if !fails || one_in(2) {
            self.received.lock().extend(blocks(&request.tenant, &request.body));
        }
        if fails {
            return Outcome::Unavailable {
                cause: Cause::Busy,
                reason: "injected".into(),
                detail: String::new(),
                retry_after: None,
            };
        }
        Outcome::Accepted { rejected: 0, reason: String::new() }
    }
}

fn blocks(tenant: &Tenant, body: &[u8]) -> Blocks {
    let request = ExportTraceServiceRequest::decode(body).expect("requests are valid");
    request.resource_spans.iter().map(|block| (tenant.clone(), block.encode_to_vec())).collect()
}
