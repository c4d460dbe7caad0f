//! Writes requests to Kafka. One counts as sent when all in-sync replicas have it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError as NativeError, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureProducer, FutureRecord};
use tracing::{debug, warn};
use tributary_forward::{Export, Exporter, Outcome};
use tributary_model::{Signal, Tenant};

use super::config;
use super::errors::{explain, is_fatal, report};
use crate::error::KafkaError;
use crate::last_error::{ClientError, LastError};
use crate::options::{ExporterOptions, Properties};

struct KafkaExporter {
    properties: Properties,
    producer: Mutex<Arc<Producer>>,
    last_error: Arc<LastError>,
    topics: BTreeMap<Signal, String>,
    headers: BTreeMap<String, String>,
}

/// A producer that is dropped on a thread of its own, since that may wait for a broker.
struct Producer(Option<FutureProducer<ErrorReporter>>);

/// The producer's context, which records background errors. They are shared with the exporter,
/// since a producer does not give access to its context.
struct ErrorReporter(Arc<LastError>);

/// Creates the exporter of a destination. It connects in the background.
pub fn exporter(options: ExporterOptions) -> Result<Arc<dyn Exporter>, KafkaError> {
    let last_error = Arc::<LastError>::default();
    let properties = options.properties();
    let producer = Mutex::new(Producer::new(&properties, &last_error)?);
    let ExporterOptions { topics, headers, .. } = options;
    Ok(Arc::new(KafkaExporter { properties, producer, last_error, topics, headers }))
}

#[async_trait]
impl Exporter for KafkaExporter {
    async fn export(&self, Export { signal, tenant, body, .. }: &Export) -> Outcome {
        let mut headers = OwnedHeaders::new();
        for (key, value) in &self.headers {
            headers = headers.insert(Header {
                key,
                value: Some(&value.replace(Tenant::PLACEHOLDER, tenant.as_str())),
            });
        }
        let record =
            FutureRecord::<(), _>::to(&self.topics[signal]).payload(&body[..]).headers(headers);
        let producer = self.producer.lock().clone();
        let client = producer.0.as_ref().expect("only `drop` takes it");
        let Err((error, _)) = client.send(record, Duration::ZERO).await else {
            return Outcome::Accepted { rejected: 0, reason: String::new() };
        };
        let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
        if code == Code::MessageTimedOut || is_fatal(code) {
            self.replace(&producer);
        }
        let error = match code {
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

    fn rejects_malformed(&self) -> bool {
        false
    }
}

impl KafkaExporter {
    /// Replaces a failed producer, unless another request has done so. A client may have lost its
    /// brokers for good (decision 0129). The sender's backoff, and the 30 seconds that a message
    /// takes to time out, limit how often this happens.
    fn replace(&self, failed: &Arc<Producer>) {
        let mut producer = self.producer.lock();
        if Arc::ptr_eq(&producer, failed) {
            match Producer::new(&self.properties, &self.last_error) {
                Ok(new) => *producer = new,
                Err(error) => warn!(%error, "the Kafka client of a destination cannot be replaced"),
            }
        }
    }
}

impl Producer {
    fn new(properties: &Properties, last_error: &Arc<LastError>) -> Result<Arc<Self>, KafkaError> {
        let client = config(properties).create_with_context(ErrorReporter(last_error.clone()))?;
        Ok(Arc::new(Producer(Some(client))))
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        let client = self.0.take();
        std::thread::spawn(move || drop(client));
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
