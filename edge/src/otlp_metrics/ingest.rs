//! Writes the samples and the deltas of a request to the journal.

use futures::FutureExt;
use tributary_access::Volume;
use tributary_model::{Encoding, Signal};
use tributary_otlp::metrics::InvalidMetrics;
use tributary_otlp::{RequestDeltas, json_to_protobuf};
use tributary_receivers::{Consumed, ExportRequest, IngestError, PartialSuccess};

use super::request_series::RequestSeries;
use crate::dedup::Registration;
use crate::input::ingest::{EdgeHandle, IngestStage, PendingRequest, SampleDelivery, fingerprint};
use crate::input::tenants::EdgeTenant;
use crate::remote_write::SeriesChecks;

/// A request that fails has cost work too. It counts against the tenant's rate as if it had
/// consisted of buckets.
const BUCKET_BYTES: u64 = 16;

impl EdgeHandle {
    /// The samples are written first, since writing them again does no harm. Once the deltas are
    /// durable, a retry is recognised.
    pub(crate) fn consume_metrics(&self, request: ExportRequest) -> Consumed<'_> {
        let sender = self.tenants.get(&request.tenant);
        let series = self.read_metrics(&sender, &request);
        async move {
            let count_error = |error: &IngestError| self.metrics.receivers.count_error(error);
            let RequestSeries { samples, deltas, rejected, rejected_points } =
                series.inspect_err(count_error)?;
            let stored = samples.len() + deltas.cells.len();
            self.ingest_series(samples, SampleDelivery::WithWindow)
                .await
                .inspect_err(count_error)?;
            if !deltas.is_empty() {
                self.answer(self.begin_deltas(&sender, request, deltas)).await?;
            }
            sender.account.add(Volume::Samples, stored as u64);
            self.metrics.rejected_data_points.add(rejected_points);
            rejected
                .iter()
                .for_each(|(reason, count, problem)| sender.account.reject(reason, count, problem));
            Ok(rejected
                .message()
                .map(|message| PartialSuccess { rejected: rejected_points, message }))
        }
        .boxed()
    }

    fn read_metrics(
        &self,
        sender: &EdgeTenant,
        request: &ExportRequest,
    ) -> Result<RequestSeries, IngestError> {
        self.check_limits()?;
        self.tenants.admit(sender, Volume::Samples)?;
        let body = match request.encoding {
            Encoding::Protobuf => request.body.clone(),
            Encoding::Json => json_to_protobuf(Signal::Metrics, &request.body)
                .map_err(IngestError::BadData)?
                .into(),
        };
        let config = &sender.walkers.config;
        let now_ms = self.clock.now_ms();
        let checks = SeriesChecks::new(&sender.account, &sender.limits, now_ms, sender.retention);
        let series = RequestSeries::read(
            &body,
            sender.otlp_metrics(),
            checks,
            &self.tenants.groups,
            &config.layout,
            now_ms,
        );
        if series.is_err() {
            sender.account.add(Volume::Samples, body.len() as u64 / BUCKET_BYTES);
        }
        series.map_err(|error| match error {
            InvalidMetrics::TooLarge(_) => IngestError::TooLarge(error.to_string()),
            _ => IngestError::BadData(error.to_string()),
        })
    }

    fn begin_deltas(
        &self,
        sender: &EdgeTenant,
        request: ExportRequest,
        deltas: RequestDeltas,
    ) -> IngestStage {
        let fingerprint = fingerprint(&request.tenant, &request.body);
        let uptime = self.running.now();
        self.metrics.requests_received.add(1);
        match self.dedup.register(fingerprint, uptime) {
            Registration::Known(answer) => {
                self.metrics.requests_duplicate.add(1);
                IngestStage::Answered(answer)
            }
            Registration::InFlight(first) => IngestStage::Duplicate(first),
            Registration::New(registered) => {
                let config = sender.walkers.config.clone();
                let pending = PendingRequest {
                    deltas,
                    config,
                    exemplars: Default::default(),
                    counts: Default::default(),
                    uptime,
                    registered,
                    offset: request.offset,
                };
                self.send_request(sender, fingerprint, self.clock.now_ns(), pending)
                    .unwrap_or_else(IngestStage::Rejected)
            }
        }
    }
}
