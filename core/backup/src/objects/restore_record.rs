//! What a backup remembers of the restores that were made from it. No IO.

use serde::{Deserialize, Serialize};

/// A restore that has finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreRecord {
    pub(crate) generation: u16,
    pub(crate) time_ms: i64,
    pub(crate) until_ms: Option<i64>,
    pub(crate) next_backup: NextBackup,
}

/// Where a restored cluster uploads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum NextBackup {
    None,
    Same,
    Other { url: String },
}

/// The time up to which the objects of a shard, or of the cluster metadata, belong to the cluster's
/// history. What a restore has undone stays undone, even if its cluster was lost before it uploaded
/// anything. `generation_at` returns the generation of the newest object at a time.
pub(crate) fn valid_until_ms(
    records: &[RestoreRecord],
    mut until_ms: i64,
    generation_at: impl Fn(i64) -> Option<u16>,
) -> i64 {
    for record in records.iter().rev() {
        if record.next_backup == NextBackup::Same
            && record.time_ms <= until_ms
            && generation_at(until_ms) < Some(record.generation)
        {
            until_ms = until_ms.min(record.until_ms.unwrap_or(i64::MAX));
        }
    }
    until_ms
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(generation: u16, time_ms: i64, until_ms: i64) -> RestoreRecord {
        RestoreRecord {
            generation,
            time_ms,
            until_ms: Some(until_ms),
            next_backup: NextBackup::Same,
        }
    }

    #[test]
    fn a_point_in_time_holds_until_its_cluster_has_uploaded_or_is_undone_itself() {
        let records = [record(1, 50, 20), record(2, 70, 40)];
        assert_eq!(valid_until_ms(&records, 60, |_| Some(0)), 20);
        assert_eq!(valid_until_ms(&records, 60, |_| Some(1)), 60);
        assert_eq!(valid_until_ms(&records, 45, |_| Some(0)), 45);
        assert_eq!(valid_until_ms(&records, 99, |time_ms| Some((time_ms > 50).into())), 40);
    }

    #[test]
    fn the_text_is_pinned() {
        let text = r#"{"generation":1,"time_ms":50,"until_ms":20,"next_backup":"same"}"#;
        assert_eq!(serde_json::to_string(&record(1, 50, 20)).unwrap(), text);
    }
}
