//! The clients that send samples by remote write, and deltas over OTLP.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout};
use tributary_model::Signal;
use tributary_prometheus::{Version, encode_write_request};
use tributary_receivers::{
    Consumer, ExportRequest, IngestError, WriteConsumer, WriteFormat, WriteRequest,
};

use super::{ClientBehavior, Clients, MARGIN};
use crate::cluster::RunningEdge;
use crate::invariants::{Violation, violated};
use crate::oracle::metrics_tenant;
use crate::random::{between, one_in, one_of, pause};
use crate::traffic::metrics::{deltas, encode_deltas, samples};

const NAME: &str = "valid metrics are accepted";

impl Clients {
    pub(crate) async fn keep_sending_metrics(self: Rc<Self>) {
        loop {
            pause(1..1_400).await;
            let clients = Rc::clone(&self);
            if one_in(3) {
                self.spawn(async move { clients.export_deltas().await });
            } else {
                self.spawn(async move { clients.write_samples().await });
            }
        }
    }

    /// Sends one random remote write request. Like a Prometheus behind a load balancer, the client
    /// may send each attempt to another edge.
    async fn write_samples(&self) -> Result<(), Violation> {
        let series = samples();
        let version = one_of([Version::One, Version::Two]);
        let body = Bytes::from(encode_write_request(&series, version));
        self.metrics_oracle.borrow_mut().note_samples(&series);
        let write = async |edge: usize, life: RunningEdge| -> Result<Option<String>, IngestError> {
            let request = WriteRequest {
                tenant: metrics_tenant(),
                format: WriteFormat { is_version_2: version == Version::Two, is_zstd: false },
                is_import: false,
                adds_external_labels: false,
                body: body.clone(),
                memory: Box::new(()),
            };
            life.remote_write.admit(&request.tenant)?;
            let outcome = life.remote_write.write(request).await?;
            self.metrics_oracle.borrow_mut().samples_acked(&series, self.edges[edge].region);
            Ok(outcome.rejection)
        };
        self.repeat("samples", &[0, 1], write).await
    }

    /// Sends one random OTLP request with deltas. Only the edge that has counted a request
    /// recognises it, so all attempts go to the same edge.
    async fn export_deltas(&self) -> Result<(), Violation> {
        let number = self.metrics_oracle.borrow().next_export();
        let deltas = deltas(number);
        let body = encode_deltas(&deltas);
        let edge = one_of([0, 1]);
        self.metrics_oracle.borrow_mut().note_export(deltas, self.edges[edge].region);
        let export =
            async |edge: usize, life: RunningEdge| -> Result<Option<String>, IngestError> {
                self.metrics_oracle.borrow_mut().sends_export(number, self.is_damaged(edge));
                let request = ExportRequest::new(Signal::Metrics, metrics_tenant(), body.clone());
                life.handle.admit(Signal::Metrics, &request.tenant)?;
                let partial = life.handle.consume(request).await?;
                self.metrics_oracle.borrow_mut().export_acked(number);
                Ok(partial.map(|partial| partial.message))
            };
        self.repeat(&format!("deltas {number}"), &[edge], export).await
    }

    /// Sends a request with a random behavior, but only while an edge recognises it. `attempt`
    /// returns the reason if the edge has rejected a part.
    async fn repeat(
        &self,
        what: &str,
        edges: &[usize],
        attempt: impl AsyncFn(usize, RunningEdge) -> Result<Option<String>, IngestError>,
    ) -> Result<(), Violation> {
        let behavior = ClientBehavior::random();
        let began = Instant::now();
        let mut acks = 0;
        let mut round = 0;
        while began.elapsed() + MARGIN < self.memory {
            let edge = *one_of(edges);
            let mut response = None;
            if let Some(life) = self.life(edge) {
                response = timeout(behavior.patience(round), attempt(edge, life)).await.ok();
                self.trace
                    .event(format_args!("{what} to {}: {response:?}", self.edges[edge].region));
            }
            match response {
                Some(Ok(Some(rejection))) => return violated(NAME, format!("{what}: {rejection}")),
                Some(Err(error)) if !error.is_retryable() => {
                    return violated(NAME, format!("{what}: {error}"));
                }
                Some(Ok(None)) if acks == behavior.again => break,
                Some(Ok(None)) => {
                    acks += 1;
                    self.sleep_unless_calm(Duration::from_millis(between(1..20_000))).await;
                }
                _ if behavior.gives_up => break,
                _ => sleep(behavior.backoff(round)).await,
            }
            round += 1;
        }
        Ok(())
    }
}
