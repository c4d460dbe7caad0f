//! The infos that tell a client that old data has a lower resolution.

use tributary_store::{RetentionCutoffs, date};
use tributary_time::Timestamp;

/// Returns the infos for an answer with samples in `first..=end`.
pub(crate) fn infos(cutoffs: RetentionCutoffs, first: Timestamp, end: Timestamp) -> Vec<String> {
    let RetentionCutoffs { raw, minutes, hours, .. } = cutoffs;
    let tiers = [("hour", hours, minutes), ("minute", minutes, raw)];
    let mut infos = Vec::new();
    for (width, from, to) in tiers {
        if from < to && first <= to && end > from {
            infos.push(format!("before {} there is one sample per {width}", date(to)));
        }
    }
    infos
}

#[cfg(test)]
mod tests {
    use tributary_time::Millis;

    use super::*;

    fn day(number: i64) -> Timestamp {
        Timestamp::EPOCH + Millis::from_days(number)
    }

    #[test]
    fn only_resolutions_in_the_range_are_reported() {
        let cutoffs = RetentionCutoffs {
            raw: day(30),
            minutes: day(20),
            hours: day(10),
            ..RetentionCutoffs::default()
        };
        let hours = "before 1970-01-21 there is one sample per hour";
        let minutes = "before 1970-01-31 there is one sample per minute";
        assert_eq!(infos(cutoffs, day(15), day(40)), [hours, minutes]);
        assert_eq!(infos(cutoffs, day(15), day(16)), [hours]);
        assert_eq!(infos(cutoffs, day(25), day(40)), [minutes]);
        assert!(infos(cutoffs, day(31), day(40)).is_empty());
        assert!(
            infos(
                RetentionCutoffs { minutes: day(30), hours: day(30), ..cutoffs },
                day(0),
                day(40)
            )
            .is_empty()
        );
        assert!(infos(RetentionCutoffs::default(), day(0), day(1)).is_empty());
    }
}
