//! The binding to librdkafka. Only tests with a real broker run it, so it should decide little.

mod consumer;
mod errors;
mod producer;

pub(crate) use consumer::subscribe;
pub use producer::exporter;
use rdkafka::ClientConfig;

use crate::error::KafkaError;
use crate::options::Properties;

/// Whether this build includes the binding to librdkafka, and so supports Kafka.
pub const IS_AVAILABLE: bool = true;

/// Checks that librdkafka accepts the properties. It opens no connection.
pub fn check(properties: &Properties) -> Result<(), KafkaError> {
    config(properties).create_native_config()?;
    Ok(())
}

fn config(properties: &Properties) -> ClientConfig {
    properties.clone().into_iter().collect()
}
