//! The interface between the receivers and whatever stores the samples of remote write.

use bytes::Bytes;
use futures::future::BoxFuture;
use tributary_model::Tenant;
use tributary_runtime::metrics;

use crate::ingest_error::IngestError;

/// Takes the remote write requests that the receivers have authorized and read.
///
/// The receivers count and report the errors that it returns. It reports the series that it rejects
/// in an accepted request itself.
pub trait WriteConsumer: Send + Sync + 'static {
    /// Admission control: checks whether there is capacity for another request of this tenant. It
    /// is called before the body is read.
    fn admit(&self, tenant: &Tenant) -> Result<(), IngestError>;

    /// Stores the samples of a request, and ends when they are durable.
    fn write(&self, request: WriteRequest) -> BoxFuture<'_, Result<WriteOutcome, IngestError>>;
}

/// A request of remote write 1.0 or 2.0.
pub struct WriteRequest {
    pub tenant: Tenant,
    pub format: WriteFormat,
    /// True if `tributary ctl import` has sent the request. It then takes no part in the elections
    /// of HA pairs.
    pub is_import: bool,
    /// True if the request's series get the edge's external labels.
    pub adds_external_labels: bool,
    /// The message as it was sent, which is compressed.
    pub body: Bytes,
    /// The request's reservation in the memory budget, which so far covers only `body`.
    pub memory: Box<dyn Reservation>,
}

/// The version and the compression of a remote write request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteFormat {
    pub is_version_2: bool,
    /// True if the body is compressed with zstd, which vmagent prefers, and false for snappy.
    pub is_zstd: bool,
}

/// The part of the memory for request bodies that one request holds until this is dropped.
pub trait Reservation: Send {
    /// Raises the reservation to `total_bytes`, unless it is that large already.
    fn raise_to(&mut self, total_bytes: usize) -> Result<(), IngestError>;
}

/// A reservation without a limit, for tests and fuzz targets.
impl Reservation for () {
    fn raise_to(&mut self, _: usize) -> Result<(), IngestError> {
        Ok(())
    }
}

/// The result of a remote write request that was read to its end: how many samples were stored or
/// deduplicated, and why others were rejected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOutcome {
    pub stored: SampleCounts,
    /// The samples of replicas of HA pairs that are not elected.
    pub deduplicated: SampleCounts,
    /// The message for the sender, if samples were rejected.
    pub rejection: Option<String>,
}

/// Numbers of samples, by the kinds that remote write 2.0 tells apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SampleCounts {
    pub floats: u64,
    pub histograms: u64,
    pub exemplars: u64,
}

impl SampleCounts {
    pub fn total(self) -> u64 {
        self.floats + self.histograms + self.exemplars
    }

    pub fn include(&mut self, other: SampleCounts) {
        self.floats += other.floats;
        self.histograms += other.histograms;
        self.exemplars += other.exemplars;
    }
}

metrics! {
    #[derive(Debug, Default)]
    pub struct RemoteWriteMetrics {
        /// Samples and exemplars that were stored from remote write requests.
        Counter "tributary_remote_write_samples_total" => pub samples;
        /// Samples that were not stored, because another replica of their [HA
        /// pair](../guides/import.md#ha-pairs-of-prometheus-servers) is elected.
        Counter "tributary_remote_write_deduplicated_samples_total" => pub deduplicated;
        /// Remote write requests that got an error.
        Counter "tributary_remote_write_requests_refused_total" => pub refused;
    }
}
