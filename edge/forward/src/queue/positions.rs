//! The file that says what the destinations still lack of each queue.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use tracing::warn;
use tributary_disk::{DiskError, Files};

/// How far each destination has come in each forwarding queue, by the name of the queue's folder.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Positions(pub(super) BTreeMap<String, QueuePositions>);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct QueuePositions {
    /// The index of the first entry that `backlogs` does not account for.
    pub(super) next: u64,
    /// For each destination with a backlog, the range of indexes that contains its unsent entries.
    pub(super) backlogs: BTreeMap<String, Range<u64>>,
}

impl Positions {
    pub(super) async fn read(files: &dyn Files, dir: &str) -> Result<Self, DiskError> {
        let Some(text) = files.read(&path(dir)).await? else { return Ok(Positions::default()) };
        Ok(serde_json::from_slice(&text).unwrap_or_else(|error| {
            warn!("the positions in the forwarding queue are damaged, so all of it is sent again: {error}");
            Positions::default()
        }))
    }

    pub(super) async fn write(&self, files: &dyn Files, dir: &str) -> Result<(), DiskError> {
        let text = serde_json::to_vec(self).expect("names and numbers can be encoded");
        files.replace(&path(dir), text.into()).await
    }
}

fn path(dir: &str) -> String {
    format!("{dir}/positions")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_does_not_change() {
        let text = r#"{"shop.logs.1":{"next":9,"backlogs":{"loki":{"start":2,"end":7}}}}"#;
        let decoded: Positions = serde_json::from_str(text).unwrap();
        assert_eq!(decoded.0["shop.logs.1"].backlogs["loki"], 2..7);
        assert_eq!(serde_json::to_string(&decoded).unwrap(), text);
    }
}
