//! Writes requests to Kafka. One counts as sent when all in-sync replicas have it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use async_trait::async_trait;
use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord};
use tributary_config::{Destination, Kafka};
use tributary_forward::{Compression, Export, Exporter, Outcome};
use tributary_model::Tenant;

use super::client::{LastError, explain, settings};

/// Room for the headers and the framing of a message.
const FRAMING_BYTES: u64 = 64 << 10;

struct KafkaExporter {
    producer: FutureProducer<ErrorReporter>,
    last_error: Arc<LastError>,
    kafka: Kafka,
    headers: BTreeMap<String, String>,
}

/// A producer does not give access to its context.
struct ErrorReporter(Arc<LastError>);

pub(crate) fn exporter(config: &Destination, kafka: &Kafka) -> Result<Arc<dyn Exporter>> {
    let compression = match config.compression {
        Compression::AsReceived => "lz4",
        Compression::Gzip => "gzip",
        Compression::None => "none",
    };
    let message_bytes = (config.max_message().get() + FRAMING_BYTES).to_string();
    let defaults = [
        ("acks", "all"),
        ("compression.type", compression),
        ("message.max.bytes", &message_bytes),
        ("message.timeout.ms", "30000"),
        // A missing topic has to be reported before a message times out.
        ("topic.metadata.propagation.max.ms", "10000"),
        // A broker refuses a batch as a whole, and the sender has joined small requests already.
        ("batch.num.messages", "1"),
    ];
    let last_error = Arc::<LastError>::default();
    let producer =
        settings(kafka, &defaults)?.create_with_context(ErrorReporter(last_error.clone()))?;
    Ok(Arc::new(KafkaExporter {
        producer,
        last_error,
        kafka: kafka.clone(),
        headers: config.headers.clone(),
    }))
}

#[async_trait]
impl Exporter for KafkaExporter {
    async fn export(&self, Export { signal, tenant, body, .. }: &Export) -> Outcome {
        let headers = self.headers.iter().fold(OwnedHeaders::new(), |headers, (key, value)| {
            headers.insert(Header {
                key,
                value: Some(&value.replace(Tenant::PLACEHOLDER, tenant.as_str())),
            })
        });
        let record = FutureRecord::<(), _>::to(self.kafka.topic(*signal))
            .payload(&body[..])
            .headers(headers);
        let Err((error, _)) = self.producer.send(record, Duration::ZERO).await else {
            return Outcome::Accepted { rejected: 0, reason: String::new() };
        };
        let (code, detail) = match error.rdkafka_error_code().unwrap_or(Code::Unknown) {
            code @ (Code::MessageSizeTooLarge | Code::MessageBatchTooLarge) => {
                return Outcome::Rejected {
                    reason: format!("Kafka answers {code}: lower max_message"),
                };
            }
            code @ Code::MessageTimedOut => self.last_error.get().unwrap_or((code, String::new())),
            code => (code, String::new()),
        };
        let (cause, reason) = explain(code);
        Outcome::Unavailable { cause, reason, detail, retry_after: None }
    }
}

impl ClientContext for ErrorReporter {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.0.log(level, facility, message);
    }

    fn error(&self, error: KafkaError, detail: &str) {
        self.0.error(error, detail);
    }
}
