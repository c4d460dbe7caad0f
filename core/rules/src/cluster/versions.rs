//! The **versions** of a rule group's rules: which definition each rule had at which timestamps. A
//! healing evaluates the past with them (decision 0145).

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use serde_json::json;
use tributary_time::{Millis, Timestamp};

use super::Rules;
use super::document::{Key, Kind, unpack};
use super::scheduled_group::ScheduledGroup;
use crate::definition::{Rule, RuleGroup};

/// The versions that have ended may take this many times the bytes of the present ones, and
/// `SPARE_BYTES` more. They are mostly alike, so they compress well.
const EARLIER_FACTOR: usize = 16;
const SPARE_BYTES: usize = 16 << 10;

/// The definitions of one rule, each by the time from which it holds. A definition is the text of a
/// rule file with only this rule. `None` means that the rule does not exist.
pub(crate) type Timeline = BTreeMap<Timestamp, Option<Arc<str>>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleVersions {
    /// The timeline of each rule, by its id.
    pub(crate) by_rule: BTreeMap<u64, Timeline>,
    /// The time before which versions were dropped for their size.
    pub(crate) dropped_before: Option<Timestamp>,
}

impl RuleVersions {
    /// The key of the versions of the rule group with this key.
    pub(crate) fn key(group: &Key) -> Key {
        Kind::Versions.key_in_place_of(Kind::Group, group)
    }

    /// Records that the rules are those of `group` from `time` on.
    pub(crate) fn follow(&mut self, group: &RuleGroup, time: Timestamp) {
        let mut present: BTreeMap<_, _> = self.by_rule.keys().map(|id| (*id, None)).collect();
        present.extend(group.rules.iter().map(|rule| (rule.id, Some(definition(group, rule)))));
        for (id, definition) in present {
            set(self.by_rule.entry(id).or_default(), time..=Timestamp::MAX, definition);
        }
    }

    /// Records that a backfill has applied a rule to a range of the past.
    pub(crate) fn apply(&mut self, group: &RuleGroup, id: u64, range: RangeInclusive<Timestamp>) {
        if let Some(rule) = group.rules.iter().find(|rule| rule.id == id) {
            set(self.by_rule.entry(id).or_default(), range, Some(definition(group, rule)));
        }
    }

    /// Drops the versions that have ended by `oldest`, and then the oldest ones while they are too
    /// large.
    pub(crate) fn limit(&mut self, oldest: Timestamp) {
        self.drop_until(oldest);
        let bytes = |definition: &Option<Arc<str>>| definition.as_deref().map_or(0, str::len);
        let mut left_bytes = SPARE_BYTES;
        let mut ended = Vec::new();
        for timeline in self.by_rule.values() {
            left_bytes += EARLIER_FACTOR * timeline.values().next_back().map_or(0, bytes);
            let ends = timeline.keys().skip(1).copied();
            ended.extend(ends.zip(timeline.values().map(bytes)));
        }
        ended.sort_unstable();
        for (end, bytes) in ended.into_iter().rev() {
            if bytes > left_bytes {
                self.dropped_before = self.dropped_before.max(Some(end));
                return self.drop_until(end);
            }
            left_bytes -= bytes;
        }
    }

    /// The time from which the rule group has had any rule.
    pub(crate) fn first_time(&self) -> Option<Timestamp> {
        self.by_rule.values().filter_map(|timeline| timeline.keys().next().copied()).min()
    }

    /// The versions of a rule that hold at `from` or later, each with its first time.
    pub(crate) fn since(
        &self,
        id: u64,
        from: Timestamp,
    ) -> impl Iterator<Item = (Timestamp, Option<&Arc<str>>)> {
        self.by_rule.get(&id).into_iter().flat_map(move |timeline| {
            let first = timeline.range(..=from).next_back().map_or(from, |(time, _)| *time);
            timeline.range(first..).map(|(time, definition)| (*time, definition.as_ref()))
        })
    }

    fn drop_until(&mut self, time: Timestamp) {
        self.by_rule.retain(|_, timeline| {
            while timeline.keys().nth(1).is_some_and(|end| *end <= time)
                || timeline.values().next() == Some(&None)
            {
                timeline.pop_first();
            }
            !timeline.is_empty()
        });
    }
}

impl Rules {
    /// The versions of a rule group's rules. If none are saved, as below format level 3, the rules that
    /// have been evaluated count as never changed.
    pub(crate) fn versions(&self, scheduled: &ScheduledGroup) -> RuleVersions {
        let key = RuleVersions::key(&scheduled.key);
        let saved = self.cluster.rule_states().states.get(&key).cloned();
        saved.and_then(|saved| unpack(&saved).ok()).unwrap_or_else(|| {
            let state = self.saved_state(scheduled).unwrap_or_default();
            let group = &scheduled.group;
            let evaluated = group.rules.iter().filter(|rule| state.for_rule(rule).is_some());
            let timelines = evaluated
                .map(|rule| (rule.id, [(Timestamp::MIN, Some(definition(group, rule)))].into()));
            RuleVersions { by_rule: timelines.collect(), dropped_before: None }
        })
    }
}

/// The text of a rule file that has only this rule of a rule group.
pub(crate) fn definition(group: &RuleGroup, rule: &Rule) -> Arc<str> {
    json!({ "groups": [group.to_json([rule])] }).to_string().into()
}

fn set(timeline: &mut Timeline, range: RangeInclusive<Timestamp>, definition: Option<Arc<str>>) {
    let (from, to) = range.into_inner();
    let at = |timeline: &Timeline, end: Bound<Timestamp>| {
        timeline.range((Bound::Unbounded, end)).next_back().and_then(|(_, known)| known.clone())
    };
    let end = to.saturating_add(Millis::ONE);
    let before = at(timeline, Bound::Excluded(from));
    let after = at(timeline, Bound::Included(end));
    timeline.retain(|time, _| !(from..=end).contains(time));
    if end < Timestamp::MAX && after != definition {
        timeline.insert(end, after);
    }
    if before != definition {
        timeline.insert(from, definition);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse_file;

    /// A rule group with a rule `record: r` for this query, or with none.
    fn group(query: &str) -> RuleGroup {
        let rule = format!("{{ record: r, expr: '{query}' }}");
        let rules = if query.is_empty() { "" } else { &rule };
        parse_file("f", &format!("groups: [{{ name: g, rules: [{rules}] }}]")).unwrap().remove(0)
    }

    fn queries(versions: &RuleVersions, from_s: i64) -> String {
        let timeline = versions.since(group("a").rules[0].id, Timestamp::from_secs(from_s));
        let texts = timeline.map(|(time, definition)| {
            let query = |text: &Arc<str>| parse_file("f", text).unwrap()[0].rules[0].query.clone();
            format!("{}:{}", time.as_secs(), definition.map(query).unwrap_or_default())
        });
        texts.collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn timeline_follows_edits_deletes_and_backfills() {
        let at = Timestamp::from_secs;
        let mut versions = RuleVersions::default();
        for (time_s, query) in [(10, "a"), (20, "a"), (30, "b"), (40, ""), (50, "c")] {
            versions.follow(&group(query), at(time_s));
        }
        assert_eq!(queries(&versions, 0), "10:a 30:b 40: 50:c");
        assert_eq!(queries(&versions, 35), "30:b 40: 50:c");
        let present = group("c");
        versions.apply(&present, present.rules[0].id, at(5)..=at(15));
        versions.apply(&present, present.rules[0].id, at(35)..=at(60));
        assert_eq!(queries(&versions, 0), "5:c 15:a 30:b 35:c");
        // The clock was ahead.
        versions.follow(&group("d"), at(32));
        versions.limit(at(31));
        assert_eq!(queries(&versions, 0), "30:b 32:d");
        versions.follow(&group(""), at(70));
        versions.limit(at(70));
        assert_eq!(versions, RuleVersions::default());
    }

    #[test]
    fn rule_that_is_edited_all_the_time_keeps_only_its_latest_versions() {
        let mut versions = RuleVersions::default();
        for number in 0..500 {
            versions.follow(&group(&format!("m{number}")), Timestamp::from_secs(number));
            versions.limit(Timestamp::MIN);
        }
        let kept = versions.by_rule.values().map(Timeline::len).sum::<usize>();
        assert!((50..200).contains(&kept), "{kept}");
        assert_eq!(versions.dropped_before, versions.first_time());
    }
}
