//! The errors that Kafka's client reports in the background. Its requests themselves only time out.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_forward::Cause;

/// How long an error counts as current. librdkafka reports a broken connection every 30 seconds.
const ERROR_VALID: Duration = Duration::from_secs(45);

/// An error of the Kafka client that keeps messages from being read or written for now.
#[derive(Clone, Debug)]
pub struct ClientError {
    pub cause: Cause,
    /// The message for users, which says what has happened and what to check.
    pub reason: String,
    /// librdkafka's own error text. It is only logged, and not shown in the node's health.
    pub detail: String,
    /// True if the Kafka client reports this error only once, however long it lasts. Such an error
    /// does not expire.
    pub is_reported_once: bool,
}

/// The latest error that the client has reported.
#[derive(Default)]
pub struct LastError(Mutex<Option<(ClientError, Instant)>>);

impl LastError {
    /// Returns the error, unless it has expired.
    pub fn get(&self) -> Option<ClientError> {
        let (error, at) = self.0.lock().clone()?;
        (error.is_reported_once || at.elapsed() < ERROR_VALID).then_some(error)
    }

    pub fn set(&self, error: ClientError) {
        *self.0.lock() = Some((error, Instant::now()));
    }

    /// Records that all needed connections to brokers work. This clears the last error if it was a
    /// connection error that would otherwise expire.
    pub fn record_connected(&self) {
        self.0.lock().take_if(|(error, _)| {
            matches!(error.cause, Cause::Connection) && !error.is_reported_once
        });
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_an_error_that_the_client_would_repeat_expires() {
        for is_reported_once in [false, true] {
            let last = LastError::default();
            last.set(ClientError {
                cause: Cause::Connection,
                reason: String::new(),
                detail: String::new(),
                is_reported_once,
            });
            tokio::time::advance(Duration::from_secs(30)).await;
            assert!(last.get().is_some());
            tokio::time::advance(ERROR_VALID).await;
            assert_eq!(last.get().is_some(), is_reported_once);
        }
    }

    #[test]
    fn working_connections_end_only_an_error_of_a_connection() {
        for (cause, is_reported_once, stays) in [
            (Cause::Connection, false, false),
            (Cause::Connection, true, true),
            (Cause::Address, false, true),
        ] {
            let last = LastError::default();
            last.set(ClientError {
                cause,
                reason: String::new(),
                detail: String::new(),
                is_reported_once,
            });
            last.record_connected();
            assert_eq!(last.get().is_some(), stays);
        }
    }
}
