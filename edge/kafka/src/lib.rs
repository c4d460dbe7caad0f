//! Kafka as a source and as a destination. Each message is one OTLP request, as the Collector's
//! Kafka exporter writes it.
//!
//! ```text
//! brokers ─▶ KafkaConsumer ─▶ Fetcher ─▶ SourceReader ─▶ the edge's Consumer
//! brokers ◀─ producer ◀────── the forwarding queue
//! ```
//!
//! - [`SourceReader`] decides which messages are counted, and when their offsets are committed.
//! - `Fetcher` decides which partitions are read, and from which offsets.
//! - `Watchdog` decides when a client that does not work is replaced.
//! - [`KafkaConsumer`] is its interface to the brokers, which the tests replace.
//! - [`librdkafka`] is the binding to the client library, and the only code behind the feature of
//!   that name. Without the feature, its functions return [`KafkaError::Unsupported`].

mod batch_search;
mod consumer;
mod error;
mod fetcher;
mod last_error;
#[cfg_attr(not(feature = "librdkafka"), path = "librdkafka/absent.rs")]
pub mod librdkafka;
mod options;
mod progress;
mod round;
mod source;
mod source_metrics;
mod source_status;
mod watchdog;

pub use consumer::{KafkaConsumer, KafkaMessage, Received};
pub use error::KafkaError;
pub use last_error::{ClientError, LastError};
pub use options::{Brokers, ExporterOptions, Properties, Sasl, SourceOptions};
pub use progress::{Backlog, PartitionOffsets};
pub use source::{SourceReader, SourceSink};
pub use source_status::SourceStatus;

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[source_metrics::SourceMetrics::SPECS];
