//! Counts the responses that the hostile clients got, by kind of abuse.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use tokio::time::timeout;
use tributary_test_client::{Body, Channel, Status};

use crate::abuse::Kind;

/// How often each response came, by the name of the kind.
pub(in crate::abuse) type Counted = BTreeMap<String, BTreeMap<String, u64>>;

/// The name of a value that is a maximum over all rounds, and not a sum.
pub(in crate::abuse) const MOST_OPEN: &str = "most connections open";
/// The time for which a hostile client waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(40);

#[derive(Clone, Default)]
pub(super) struct Responses(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    counted: Counted,
    /// The number of connections that are open now, by kind of abuse.
    open: BTreeMap<&'static str, u64>,
}

/// Counts as an open connection until it is dropped.
pub(super) struct Open(KindResponses);

/// The response counters of one kind of abuse.
#[derive(Clone)]
pub(super) struct KindResponses {
    responses: Responses,
    kind: Kind,
}

impl Responses {
    pub(super) fn for_kind(&self, kind: Kind) -> KindResponses {
        KindResponses { responses: self.clone(), kind }
    }

    /// Formats the counts as one line, for the parent process.
    pub(super) fn line(&self) -> String {
        let counted = &self.0.lock().counted;
        serde_json::to_value(counted).expect("texts and numbers are JSON").to_string()
    }
}

impl KindResponses {
    /// Sends a request and counts its outcome. Returns the status if a complete response came.
    pub(super) async fn export(&self, channel: &Channel, body: &Body) -> Option<Status> {
        match timeout(RESPONSE_TIMEOUT, channel.export(body)).await {
            Ok(Ok(response)) => {
                self.note(response.status.to_string());
                return Some(response.status);
            }
            Ok(Err(_)) => self.note("broken off"),
            Err(_) => self.note("no answer"),
        }
        None
    }

    pub(super) fn note(&self, response: impl Into<String>) {
        self.add(response, 1);
    }

    pub(super) fn add(&self, response: impl Into<String>, times: u64) {
        let mut state = self.responses.0.lock();
        let counts = state.counted.entry(self.kind.name().to_owned()).or_default();
        *counts.entry(response.into()).or_default() += times;
    }

    /// Counts one more open connection.
    pub(super) fn open(&self) -> Open {
        let mut state = self.responses.0.lock();
        let State { counted, open } = &mut *state;
        let open = open.entry(self.kind.name()).or_default();
        *open += 1;
        let counts = counted.entry(self.kind.name().to_owned()).or_default();
        let most = counts.entry(MOST_OPEN.to_owned()).or_default();
        *most = (*most).max(*open);
        Open(self.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        let KindResponses { responses, kind } = &self.0;
        *responses.0.lock().open.entry(kind.name()).or_default() -= 1;
    }
}

pub(super) fn read(line: &str) -> anyhow::Result<Counted> {
    serde_json::from_str(line).with_context(|| format!("the crowd said {line:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_counted_comes_through_the_line() {
        let responses = Responses::default();
        responses.for_kind(Kind::Deep).note("HTTP 400");
        responses.for_kind(Kind::Deep).add("HTTP 400", 2);
        responses.for_kind(Kind::Slow).note("closed");
        let counted = read(&responses.line()).unwrap();
        assert_eq!(counted["deep"]["HTTP 400"], 3);
        assert_eq!(counted["slow"]["closed"], 1);
        assert!(read("ready").is_err());
    }

    #[test]
    fn the_most_that_were_open_at_once_stay_counted() {
        let responses = Responses::default();
        let slow = responses.for_kind(Kind::Slow);
        let three = [slow.open(), slow.open(), slow.open()];
        drop(three);
        let _two = [slow.open(), slow.open()];
        assert_eq!(read(&responses.line()).unwrap()["slow"][MOST_OPEN], 3);
    }
}
