//! Replays the journal at the start of an edge, and continues after damaged records.

use std::collections::BTreeMap;

use tracing::warn;
use tributary_wal::{Index, Recovered, SegmentLog};

use crate::dedup::{CompletedRequest, Dedup};
use crate::error::EdgeError;
use crate::journal::flush::FlushedBatches;
use crate::journal::journal_state::JournalState;
use crate::journal::record::{Record, RequestHeader};

/// What a replay of the journal has found, in addition to the `JournalState` that it has rebuilt.
#[derive(Debug, Default)]
pub(crate) struct Replayed {
    /// The flushes whose batches are not in the outbox yet, with these batches.
    pub(crate) unstored: BTreeMap<Index, FlushedBatches>,
    /// Number of requests that are lost because the definitions of their groups are damaged.
    pub(crate) unreadable: u64,
}

pub(crate) async fn replay(
    log: &SegmentLog,
    recovered: &Recovered,
    journal_state: &mut JournalState,
    dedup: &Dedup,
) -> Result<Replayed, EdgeError> {
    let mut replayed = Replayed::default();
    let damaged: Vec<_> =
        recovered.damaged.iter().filter(|damage| damage.from < damage.to).collect();
    let mut damaged = damaged.into_iter().peekable();
    let mut reader = log.read_from(log.first_index());
    while let Some((at, bytes)) = reader.next().await? {
        while damaged.next_if(|damage| damage.to <= at).is_some() {
            journal_state.skip_damage();
        }
        let record = Record::decode(&bytes).map_err(|error| EdgeError::Record { at, error })?;
        if let Record::Request(request) = &record {
            let RequestHeader { fingerprint, uptime, answer, .. } = request.header;
            dedup.remember(&[CompletedRequest { fingerprint, uptime, answer }]);
        }
        match journal_state.apply(at, record) {
            Ok(flushed) => replayed.unstored.extend(flushed.map(|flushed| (at, flushed))),
            Err(error) if journal_state.is_damaged() => {
                warn!(%at, %error, "a request is lost, since the definitions of its groups are damaged");
                replayed.unreadable += 1;
            }
            Err(error) => return Err(EdgeError::Record { at, error }),
        }
        replayed.unstored.retain(|flush, _| journal_state.is_unstored(*flush));
    }
    for _ in damaged {
        journal_state.skip_damage();
    }
    journal_state.end_replay();
    Ok(replayed)
}
