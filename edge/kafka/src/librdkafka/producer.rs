//! Writes requests to Kafka. One counts as sent when all in-sync replicas have it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError as NativeError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord};
use tracing::debug;
use tributary_forward::{Export, Exporter, Outcome};
use tributary_model::{Signal, Tenant};

use super::config;
use super::errors::{explain, report};
use crate::error::KafkaError;
use crate::last_error::{ClientError, LastError};
use crate::options::ExporterOptions;

struct KafkaExporter {
    producer: FutureProducer<ErrorReporter>,
    last_error: Arc<LastError>,
    topics: BTreeMap<Signal, String>,
    headers: BTreeMap<String, String>,
}

/// A producer does not give access to its context.
struct ErrorReporter(Arc<LastError>);

/// Creates the exporter of a destination. It connects in the background.
pub fn exporter(options: ExporterOptions) -> Result<Arc<dyn Exporter>, KafkaError> {
    let last_error = Arc::<LastError>::default();
    let reporter = ErrorReporter(last_error.clone());
    let producer = config(&options.properties()).create_with_context(reporter)?;
    let ExporterOptions { topics, headers, .. } = options;
    Ok(Arc::new(KafkaExporter { producer, last_error, topics, headers }))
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
        let record =
            FutureRecord::<(), _>::to(&self.topics[signal]).payload(&body[..]).headers(headers);
        let Err((error, _)) = self.producer.send(record, Duration::ZERO).await else {
            return Outcome::Accepted { rejected: 0, reason: String::new() };
        };
        let error = match error.rdkafka_error_code().unwrap_or(Code::Unknown) {
            code @ (Code::MessageSizeTooLarge | Code::MessageBatchTooLarge) => {
                return Outcome::Rejected {
                    reason: format!("Kafka answers {code}: lower max_request_size"),
                };
            }
            code @ Code::MessageTimedOut => {
                self.last_error.get().unwrap_or_else(|| explain(code, ""))
            }
            code => explain(code, ""),
        };
        let ClientError { cause, reason, detail, .. } = error;
        Outcome::Unavailable { cause, reason, detail, retry_after: None }
    }
}

impl ClientContext for ErrorReporter {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        debug!(facility, "{message}");
    }

    fn error(&self, error: NativeError, detail: &str) {
        report(&self.0, &error, detail);
    }
}
