//! What a backup remembers of the restores that were made from it. No IO.

use serde::{Deserialize, Serialize};
use tributary_time::Timestamp;

/// A restore that has finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestoreRecord {
    pub(crate) generation: u16,
    #[serde(rename = "time_ms")]
    pub(crate) time: Timestamp,
    #[serde(rename = "until_ms")]
    pub(crate) until: Option<Timestamp>,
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
pub(crate) fn valid_until(
    records: &[RestoreRecord],
    mut until: Timestamp,
    generation_at: impl Fn(Timestamp) -> Option<u16>,
) -> Timestamp {
    for record in records.iter().rev() {
        if record.next_backup == NextBackup::Same
            && record.time <= until
            && generation_at(until) < Some(record.generation)
        {
            until = until.min(record.until.unwrap_or(Timestamp::MAX));
        }
    }
    until
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: i64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn record(generation: u16, time_ms: i64, until_ms: i64) -> RestoreRecord {
        RestoreRecord {
            generation,
            time: at(time_ms),
            until: Some(at(until_ms)),
            next_backup: NextBackup::Same,
        }
    }

    #[test]
    fn a_point_in_time_holds_until_its_cluster_has_uploaded_or_is_undone_itself() {
        let records = [record(1, 50, 20), record(2, 70, 40)];
        assert_eq!(valid_until(&records, at(60), |_| Some(0)), at(20));
        assert_eq!(valid_until(&records, at(60), |_| Some(1)), at(60));
        assert_eq!(valid_until(&records, at(45), |_| Some(0)), at(45));
        assert_eq!(valid_until(&records, at(99), |time| Some((time > at(50)).into())), at(40));
    }

    #[test]
    fn the_text_is_pinned() {
        let text = r#"{"generation":1,"time_ms":50,"until_ms":20,"next_backup":"same"}"#;
        assert_eq!(serde_json::to_string(&record(1, 50, 20)).unwrap(), text);
    }
}
