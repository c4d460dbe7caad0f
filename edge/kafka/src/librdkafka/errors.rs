//! The meaning of librdkafka's errors.

use rdkafka::error::{KafkaError as NativeError, RDKafkaErrorCode as Code};
use tributary_forward::Cause;

use crate::error::KafkaError;
use crate::last_error::{ClientError, LastError};

/// Records an error that the client has reported in the background.
pub(super) fn report(last: &LastError, error: &NativeError, detail: &str) {
    let code = error.rdkafka_error_code().unwrap_or(Code::Unknown);
    // That all brokers are down follows the error that says why.
    if code != Code::AllBrokersDown || last.get().is_none() {
        last.set(explain(code, detail));
    }
}

/// Whether a client never works again after this error.
pub(super) fn is_fatal(code: Code) -> bool {
    matches!(code, Code::FencedInstanceId | Code::Fatal)
}

/// Classifies an error code of librdkafka by its cause, and builds a message that tells users what
/// to check.
pub(super) fn explain(code: Code, detail: &str) -> ClientError {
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
        Code::InvalidRecord => {
            (Cause::Address, "; messages have no key, so the topic must not be compacted")
        }
        Code::BadCompression => (Cause::Busy, "; a batch is damaged or too large, and is skipped"),
        _ if is_fatal(code) => (Cause::Connection, ", and is replaced by a new one"),
        Code::QueueFull | Code::NotEnoughReplicas | Code::NotEnoughReplicasAfterAppend => {
            (Cause::Busy, "")
        }
        _ => (
            Cause::Connection,
            "; check kafka.brokers, and whether they need kafka.tls or kafka.sasl",
        ),
    };
    let is_reported_once = matches!(
        code,
        Code::UnknownTopicOrPartition
            | Code::TopicAuthorizationFailed
            | Code::GroupAuthorizationFailed
    );
    let reason = format!("Kafka's client reports {code}{advice}");
    ClientError { cause, reason, detail: detail.into(), is_reported_once }
}

impl From<NativeError> for KafkaError {
    fn from(error: NativeError) -> Self {
        match error {
            // The error's own text has the value, which may be a secret.
            NativeError::ClientConfig(_, _, name, _) => KafkaError::Property(name),
            other => KafkaError::Client(other.to_string()),
        }
    }
}
