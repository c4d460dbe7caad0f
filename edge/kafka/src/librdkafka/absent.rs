//! Takes the place of the binding to librdkafka in a build without it.

use std::sync::Arc;

use tributary_forward::Exporter;

use crate::consumer::KafkaConsumer;
use crate::error::KafkaError;
use crate::options::{ExporterOptions, Properties};
use crate::source_status::SourceStatus;

/// Whether this build includes the binding to librdkafka, and so supports Kafka.
pub const IS_AVAILABLE: bool = false;

pub fn check(_: &Properties) -> Result<(), KafkaError> {
    Err(KafkaError::Unsupported)
}

pub fn exporter(_: ExporterOptions) -> Result<Arc<dyn Exporter>, KafkaError> {
    Err(KafkaError::Unsupported)
}

pub(crate) fn subscribe(
    _: &Properties,
    _: &[String],
    _: Arc<SourceStatus>,
) -> Result<Box<dyn KafkaConsumer>, KafkaError> {
    Err(KafkaError::Unsupported)
}
