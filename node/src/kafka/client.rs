//! What producers and consumers share: the settings of the connection, and the meaning of librdkafka's errors.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::{Result, anyhow};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientConfig, ClientContext};
use tokio::time::Instant;
use tracing::debug;
use tributary_config::Kafka;
use tributary_forward::Cause;

/// librdkafka reports a broken connection every 30 seconds.
const ERROR_VALID: Duration = Duration::from_secs(45);

/// The latest error that librdkafka has reported in the background. Its requests themselves only time out.
#[derive(Default)]
pub(super) struct LastError(Mutex<Option<(Code, String, Instant)>>);

/// The placeholders of `kafka` must be filled in. Its properties win over `defaults`.
pub(super) fn settings(kafka: &Kafka, defaults: &[(&str, &str)]) -> Result<ClientConfig> {
    let protocol = match (&kafka.sasl, &kafka.tls) {
        (None, None) => "plaintext",
        (None, Some(_)) => "ssl",
        (Some(_), None) => "sasl_plaintext",
        (Some(_), Some(_)) => "sasl_ssl",
    };
    let brokers = kafka.brokers.join(",");
    let mut all = vec![
        ("bootstrap.servers", &*brokers),
        ("security.protocol", protocol),
        ("client.id", "tributary"),
        ("socket.keepalive.enable", "true"),
    ];
    if let Some(tls) = &kafka.tls {
        all.push(("ssl.ca.location", if tls.ca_file.is_empty() { "probe" } else { &tls.ca_file }));
        if !tls.key_file.is_empty() {
            all.extend([
                ("ssl.certificate.location", &*tls.certificate_file),
                ("ssl.key.location", &tls.key_file),
            ]);
        }
    }
    if let Some(sasl) = &kafka.sasl {
        all.extend([
            ("sasl.mechanism", &*sasl.mechanism),
            ("sasl.username", &sasl.username),
            ("sasl.password", &sasl.password),
        ]);
    }
    let own =
        all.iter().chain(defaults).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let settings = ClientConfig::from_iter(own.chain(kafka.properties.clone()));
    match settings.create_native_config() {
        // The error's own text has the value, which may be a secret.
        Err(KafkaError::ClientConfig(_, _, name, _)) => {
            Err(anyhow!("librdkafka does not accept the property {name}, or its value"))
        }
        checked => Ok(checked.map(|_| settings)?),
    }
}

/// The cause of an error that lets data wait, and a text with what to check.
pub(super) fn explain(code: Code) -> (Cause, String) {
    let (cause, advice) = match code {
        Code::Authentication | Code::SaslAuthenticationFailed | Code::SSL => {
            (Cause::Credential, "; check kafka.sasl and kafka.tls")
        }
        Code::TopicAuthorizationFailed
        | Code::GroupAuthorizationFailed
        | Code::ClusterAuthorizationFailed => (Cause::Credential, "; check the ACLs of its user"),
        Code::UnknownTopic | Code::UnknownTopicOrPartition | Code::UnknownPartition => {
            (Cause::Address, "; create the topic, or correct kafka.topics")
        }
        Code::FencedInstanceId | Code::Fatal => (Cause::Connection, "; restart the node"),
        Code::QueueFull | Code::NotEnoughReplicas | Code::NotEnoughReplicasAfterAppend => {
            (Cause::Busy, "")
        }
        _ => (
            Cause::Connection,
            "; check kafka.brokers, and whether they need kafka.tls or kafka.sasl",
        ),
    };
    (cause, format!("Kafka's client reports {code}{advice}"))
}

impl LastError {
    /// The code and the details.
    pub(super) fn get(&self) -> Option<(Code, String)> {
        let (code, detail, at) = self.lock().clone()?;
        let is_reported_once = matches!(
            code,
            Code::UnknownTopicOrPartition
                | Code::TopicAuthorizationFailed
                | Code::GroupAuthorizationFailed
                | Code::FencedInstanceId
                | Code::Fatal
        );
        (is_reported_once || at.elapsed() < ERROR_VALID).then_some((code, detail))
    }

    pub(super) fn clear(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Code, String, Instant)>> {
        self.0.lock().expect("nothing panics while it is held")
    }
}

impl ClientContext for LastError {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        debug!(facility, "{message}");
    }

    fn error(&self, error: KafkaError, detail: &str) {
        let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
        // That all brokers are down follows the error that says why.
        if code != Code::AllBrokersDown || self.get().is_none() {
            *self.lock() = Some((code, detail.into(), Instant::now()));
        }
    }
}
