//! Infos about the lower resolution of old data.

use tributary_store::{RetentionCutoffs, date};

use crate::source::TimeMs;

/// Returns the infos for an answer with samples in `first..=end`.
pub(super) fn infos(cutoffs: RetentionCutoffs, first: TimeMs, end: TimeMs) -> Vec<String> {
    let RetentionCutoffs { raw_ms, minutes_ms, hours_ms, .. } = cutoffs;
    let tiers = [("hour", hours_ms, minutes_ms), ("minute", minutes_ms, raw_ms)];
    let reached =
        tiers.into_iter().filter(|(_, from, to)| from < to && first <= *to && end > *from);
    let info = |(width, _, to)| format!("before {} there is one sample per {width}", date(to));
    reached.map(info).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const D: TimeMs = 86_400_000;

    #[test]
    fn only_resolutions_in_the_range_are_reported() {
        let cutoffs = RetentionCutoffs {
            raw_ms: 30 * D,
            minutes_ms: 20 * D,
            hours_ms: 10 * D,
            ..RetentionCutoffs::default()
        };
        let hours = "before 1970-01-21 there is one sample per hour";
        let minutes = "before 1970-01-31 there is one sample per minute";
        assert_eq!(infos(cutoffs, 15 * D, 40 * D), [hours, minutes]);
        assert_eq!(infos(cutoffs, 15 * D, 16 * D), [hours]);
        assert_eq!(infos(cutoffs, 25 * D, 40 * D), [minutes]);
        assert!(infos(cutoffs, 31 * D, 40 * D).is_empty());
        assert!(
            infos(RetentionCutoffs { minutes_ms: 30 * D, hours_ms: 30 * D, ..cutoffs }, 0, 40 * D)
                .is_empty()
        );
        assert!(infos(RetentionCutoffs::default(), 0, D).is_empty());
    }
}
