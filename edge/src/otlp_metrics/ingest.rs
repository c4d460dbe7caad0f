//! Writes the samples and the deltas of a request to the journal.

use futures::FutureExt;
use tributary_access::Volume;
use tributary_model::{RequestSamples, Signal};
use tributary_otlp::count_items;
use tributary_receivers::{ExportRequest, IngestError, PartialSuccess, Prepared};

use super::request_series::RequestSeries;
use crate::input::ingest::{EdgeHandle, PendingRequest, SampleDelivery};
use crate::input::rate_charge::RateCharge;
use crate::input::tenants::EdgeTenant;
use crate::input::traces::NewRequest;
use crate::remote_write::SeriesChecks;

/// The bytes of a malformed request that count as one sample against the tenant's rate. Such a
/// request has cost work too, and is charged as if it had consisted of buckets.
const BUCKET_BYTES: u64 = 16;

impl EdgeHandle {
    /// Translates a request with OTLP metrics into samples and deltas, and reserves capacity for
    /// its journal records. The returned commit writes the samples first, since writing them again
    /// is idempotent. Once the deltas are durable, a retry is recognised.
    pub(crate) fn prepare_metrics(
        &self,
        request: &ExportRequest,
    ) -> Result<Prepared<'_>, IngestError> {
        self.metrics.requests_received.add(1);
        let NewRequest { fingerprint, uptime, guard } = match self.register(request) {
            Ok(new) => new,
            Err(retry) => return Ok(retry.map(|_| None)),
        };
        let sender = self.tenants.get(&request.tenant);
        let items = count_items(Signal::Metrics, &request.body).map_err(|problem| {
            sender.account.charge(Volume::Samples, request.body.len() as u64 / BUCKET_BYTES);
            IngestError::BadData(problem)
        })?;
        let mut charge = RateCharge::new(sender.account.clone());
        let series = self.read_metrics(&sender, request, &mut charge)?;
        let stored = series.stored();
        let RequestSeries { samples, deltas, rejected, rejected_points } = series;
        if let Some(feed) = request.offset.and_then(|_| self.metrics.sources.feed(&request.tenant))
        {
            for row in samples.iter().flat_map(RequestSamples::rows) {
                feed.add_series(&row);
            }
        }
        let samples = self.reserve_parts(samples)?;
        let (deltas, unrecorded) = if deltas.is_empty() {
            (None, Some(guard))
        } else {
            let pending = PendingRequest {
                tenant: sender.account.tenant.clone(),
                deltas,
                config: sender.walkers.config.clone(),
                exemplars: Default::default(),
                counts: Default::default(),
                uptime,
                registered: guard,
                model_calls: None,
                offset: request.offset,
            };
            let held_bytes = samples.bytes();
            let arrival = self.clock.now_ns();
            (Some(self.reserve_request(&sender, fingerprint, arrival, pending, held_bytes)?), None)
        };
        let commit = async move {
            self.write_parts(&sender, samples, SampleDelivery::WithWindow).await?;
            if let Some(record) = deltas {
                self.write(&sender, record).await?;
            }
            if let Some(guard) = unrecorded {
                guard.dismiss(Default::default());
            }
            charge.add_stored(stored);
            self.metrics.rejected_data_points.add(rejected_points);
            for (reason, count, problem) in rejected.iter() {
                sender.account.reject(reason, count, problem);
            }
            Ok(rejected
                .message()
                .map(|message| PartialSuccess { rejected: rejected_points, message }))
        };
        Ok(Prepared {
            items,
            has_invalid_items: rejected_points > 0,
            is_retry: false,
            fingerprint: Some(fingerprint.0),
            commit: commit.boxed(),
        })
    }

    fn read_metrics(
        &self,
        sender: &EdgeTenant,
        request: &ExportRequest,
        charge: &mut RateCharge,
    ) -> Result<RequestSeries, IngestError> {
        self.check_limits()?;
        let body = &request.body;
        let config = &sender.walkers.config;
        let now = self.clock.now();
        let checks =
            SeriesChecks::new(&sender.account, &sender.limits, now, sender.sample_retention)
                .with_deltas(sender.delta_retention);
        RequestSeries::read(
            body,
            sender.otlp_metrics(),
            checks,
            &self.tenants.groups,
            &config.layout,
            now,
            charge,
        )
    }
}
