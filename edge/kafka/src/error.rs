//! The errors of creating and calling Kafka's client.

use thiserror::Error;

#[derive(Debug, Error)]
pub enum KafkaError {
    #[error("this build cannot use Kafka: take a release, or the binary of 'make build'")]
    Unsupported,
    /// librdkafka has rejected a property. The message names it without its value, which may be a
    /// secret.
    #[error("librdkafka does not accept the property {0}, or its value")]
    Property(String),
    #[error("{0}")]
    Client(String),
}
