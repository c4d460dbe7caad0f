//! The edge as a consumer of remote write requests.

use std::sync::Arc;

use futures::future::BoxFuture;
use tributary_access::Volume;
use tributary_model::{Labels, Limit, RequestSamples, Tenant};
use tributary_otlp::ExternalLabels;
use tributary_proto::ReplicaElector;
use tributary_receivers::{
    IngestError, Reservation, SampleCounts, WriteConsumer, WriteOutcome, WriteRequest,
};
use tributary_runtime::{Budget, Permit, off_runtime_if_large};

use super::checks::SeriesChecks;
use super::decode::{Decoded, Decoder, Verdicts};
use super::elections::Elections;
use super::message::{WriteMessage, decompress, decompressed_bytes};
use crate::input::ingest::{EdgeHandle, SampleDelivery};
use crate::input::rate_charge::RateCharge;
use crate::input::tenants::EdgeTenant;

/// The maximum number of requests that are decoded at the same time. Further ones wait in a fair
/// queue by tenant.
const MAX_DECODING: usize = 8;

/// Writes the samples of remote write requests to an edge's journal.
pub struct RemoteWrite {
    edge: EdgeHandle,
    elections: Elections,
    decoding: Budget<Tenant>,
}

impl WriteConsumer for RemoteWrite {
    fn admit(&self, tenant: &Tenant) -> Result<(), IngestError> {
        self.edge.check_limits()?;
        let tenants = &self.edge.tenants;
        Ok(tenants.admit(&tenants.get(tenant), Volume::Samples)?)
    }

    fn write(&self, request: WriteRequest) -> BoxFuture<'_, Result<WriteOutcome, IngestError>> {
        Box::pin(async move {
            let sender = self.edge.tenants.get(&request.tenant);
            let mut charge = RateCharge::new(sender.account.clone());
            let decode = self.decode(&sender, request, &mut charge);
            let decoded = sender.account.cpu.measure_polls(decode).await;
            if matches!(decoded, Err(IngestError::TooLarge(_))) {
                charge.raise_work_to(Limit::WRITE_DECODED_BYTES.allowed);
            }
            let (decoded, mut memory) = decoded?;
            let Decoded { samples, deduplicated, rejected, memory_bytes, decoded_bytes } = decoded;
            charge.raise_work_to(decoded_bytes);
            charge.add_rejected(rejected.total());
            let stored = count_by_kind(&samples);
            if !samples.is_empty() {
                // The journal's record is a copy of the samples.
                memory.raise_to(memory_bytes + samples.bytes())?;
                self.edge.check_limits()?;
                let record = off_runtime_if_large(memory_bytes, || {
                    self.edge.reserve_samples(samples, SampleDelivery::Soon)
                })?;
                // From here on, the journal's queue accounts for both.
                drop(memory);
                charge.add_stored(stored.total());
                self.edge.write(&sender, record).await?;
            }
            for (reason, count, problem) in rejected.iter() {
                sender.account.reject(reason, count, problem);
            }
            Ok(WriteOutcome { stored, deduplicated, rejection: rejected.message() })
        })
    }
}

impl RemoteWrite {
    pub fn new(edge: EdgeHandle, elector: Arc<dyn ReplicaElector>) -> Self {
        let elections = Elections::new(elector);
        let decoding = Budget::with_metrics(MAX_DECODING, edge.metrics.write_decoding.clone());
        RemoteWrite { edge, elections, decoding }
    }

    /// Decodes a request. Returns its samples, and the memory reservation that covers them.
    async fn decode(
        &self,
        sender: &EdgeTenant,
        request: WriteRequest,
        charge: &mut RateCharge,
    ) -> Result<(Decoded, Box<dyn Reservation>), IngestError> {
        let WriteRequest { tenant, format, is_import, adds_external_labels, body, mut memory } =
            request;
        let mut slot = self.decoding_slot(&tenant).await;
        let bytes = decompress(format, &body, &mut *memory);
        if matches!(bytes, Err(IngestError::BadData(_))) {
            // The error may be at the end of the body.
            charge.raise_work_to(decompressed_bytes(format, &body)?);
        }
        let bytes = bytes?;
        drop(body);
        charge.raise_work_to(bytes.len());
        let message = WriteMessage::new(format, &bytes, &mut *memory)?;
        charge.raise_work_to(message.work_bytes());

        let replicas = message.ha_replicas(&sender.ha_labels, &mut *memory)?;
        let verdicts = if is_import {
            Verdicts::store_all(replicas)
        } else if replicas.is_empty() {
            Verdicts::default()
        } else {
            // Other requests are decoded while this one waits for the cores.
            drop(slot);
            let verdicts = self.elections.decide(&tenant, replicas).await;
            slot = self.decoding_slot(&tenant).await;
            verdicts
        };

        let no_labels = Labels::default();
        let external = if adds_external_labels { &self.edge.config.external } else { &no_labels };
        let external = ExternalLabels::new(external);
        let now = self.edge.clock.now();
        let decoder = Decoder {
            checks: SeriesChecks::new(
                &sender.account,
                &sender.limits,
                now,
                sender.sample_retention,
            ),
            ha_labels: &sender.ha_labels,
            verdicts: &verdicts,
            external: &external,
        };
        let decoded = decoder.decode(&message, &mut *memory)?;
        drop(slot);
        Ok((decoded, memory))
    }

    async fn decoding_slot(&self, tenant: &Tenant) -> Permit<Tenant> {
        self.decoding.acquire_for(tenant, self.edge.tenants.access.share(tenant), 1).await
    }
}

fn count_by_kind(samples: &RequestSamples) -> SampleCounts {
    let mut counts = SampleCounts::default();
    for (_, value) in samples.rows().flat_map(|row| row.points) {
        if value.is_histogram() {
            counts.histograms += 1;
        } else if value.is_exemplar() {
            counts.exemplars += 1;
        } else {
            counts.floats += 1;
        }
    }
    counts
}
