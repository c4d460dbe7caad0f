//! The records of a tenant. It gives each draft the id of the record that it continues. No IO.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use tributary_time::{Millis, Timestamp};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::incident::{Incident, IncidentState, MAX_KEPT_SYMPTOMS, Record, Revision, Symptom};
use crate::text;

/// How long an incident's record is kept after the incident has ended.
const RETENTION: Millis = Millis::from_days(90);
/// The number of records above which withdrawn records expire early, and then the oldest ones.
const MAX_RECORDS: usize = 1000;
/// The encoded size of all records above which withdrawn records expire early, and then the oldest
/// ones.
const MAX_BYTES: usize = 4 << 20;
/// The largest number of ongoing incidents with a record. Further ones get none.
const MAX_ONGOING: usize = 100;
const MAX_REVISIONS: usize = 10;
/// The time by which the start or the end of an incident has to move for a revision note to be
/// added to its record. The record of an ended incident is not updated for smaller moves.
const REVISED: Millis = Millis::from_mins(2);
/// The share by which the impact of an ended incident has to change for a revision note to be added
/// to its record.
const REVISED_SHARE: f64 = 0.2;

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) records: BTreeMap<String, Record>,
    /// The ids of the records that were changed or removed, and are not saved yet.
    pub(super) unsaved: BTreeSet<String>,
}

/// The incidents that an examination of the present or of late data has found, to be reconciled
/// with the stored records.
pub(super) struct Findings<F> {
    /// The incidents that were found, without ids. The largest impact comes first.
    pub(super) drafts: Vec<Record>,
    /// A predicate that is true for the records that the examination should have found again. Those
    /// that are not among the drafts are withdrawn.
    pub(super) covers: F,
    pub(super) is_of_late_data: bool,
    pub(super) now: Timestamp,
}

impl Ledger {
    pub(super) fn reconcile(&mut self, findings: Findings<impl Fn(&Record) -> bool>) {
        let Findings { drafts, covers, is_of_late_data, now } = findings;
        let related = self.related(&drafts);
        let mut ids = vec![None; drafts.len()];
        let mut continued = BTreeSet::new();
        for (at, id) in &related {
            if ids[*at].is_none() && continued.insert(id.clone()) {
                ids[*at] = Some(id.clone());
            }
        }
        let lost = self.records.iter().filter(|(id, record)| {
            let is_related = || related.iter().any(|(_, other)| other == *id);
            let is_expected = covers(record) || (record.is_ongoing() && is_related());
            !continued.contains(*id) && !record.is_withdrawn() && is_expected
        });
        let lost: Vec<_> = lost.map(|(id, _)| id.clone()).collect();
        for (draft, id) in drafts.into_iter().zip(&mut ids) {
            match id {
                Some(id) => self.revise(id, draft, is_of_late_data, now),
                None => *id = self.add(draft),
            }
        }
        for id in lost {
            let successor = related.iter().find(|(_, other)| *other == id);
            let reason = match successor.and_then(|(at, _)| ids[*at].as_ref()) {
                Some(successor) => format!("It is part of the incident {successor}."),
                None => {
                    "It is withdrawn: with the data that has arrived since, it was no incident."
                        .into()
                }
            };
            self.withdraw(&id, reason, now);
        }
    }

    /// Removes the records that are too old or exceed the limits. Returns the time before which
    /// records of incidents may now be missing.
    pub(super) fn expire(&mut self, now: Timestamp) -> Timestamp {
        let has_expired = |_: &String, record: &mut Record| {
            record.incident.until.is_some_and(|until| until < now - RETENTION)
        };
        self.unsaved.extend(self.records.extract_if(.., has_expired).map(|(id, _)| id));
        self.keep_within_limits().unwrap_or(now - RETENTION)
    }

    /// Matches newly found incidents (`drafts`) with the stored records that may be the same
    /// incident. Returns pairs of a draft's index and a record's id, the likeliest first.
    fn related(&self, drafts: &[Record]) -> Vec<(usize, String)> {
        let mut pairs = Vec::new();
        for (at, draft) in drafts.iter().enumerate() {
            let own = &draft.incident;
            for (id, record) in self.records.iter().filter(|(_, record)| may_be_same(draft, record))
            {
                let has_same_root = record.incident.root == own.root;
                let has_same_change = draft.symptoms.iter().any(|symptom| {
                    record.symptoms.iter().any(|other| is_same_change(symptom, other))
                });
                if has_same_root || has_same_change {
                    let is_notified = !record.alert_labels.is_empty();
                    let merits =
                        [!record.is_withdrawn(), has_same_root, has_same_change, is_notified];
                    pairs.push((
                        merits.map(|merit| !merit),
                        record.incident.found_at,
                        at,
                        id.clone(),
                    ));
                }
            }
        }
        pairs.sort();
        pairs.into_iter().map(|(.., at, id)| (at, id)).collect()
    }

    /// Stores a draft as a new record and returns its id, or `None` if too many incidents are
    /// ongoing. The id is a hash of the content, so an incident that is found again after a restore
    /// has the same id.
    fn add(&mut self, mut draft: Record) -> Option<String> {
        let ongoing = self.records.values().filter(|record| record.is_ongoing());
        if draft.is_ongoing() && ongoing.count() >= MAX_ONGOING {
            return None;
        }
        let Incident { root, environment, since, .. } = &draft.incident;
        let content = format!("{root:?} {environment:?} {}", since.as_ms());
        let ids =
            (0..).map(|seed| format!("{:010x}", xxh3_64_with_seed(content.as_bytes(), seed) >> 24));
        let id = ids.into_iter().find(|id| !self.records.contains_key(id))?;
        draft.incident.id = id.clone();
        self.records.insert(id.clone(), draft);
        self.unsaved.insert(id.clone());
        Some(id)
    }

    fn revise(&mut self, id: &str, mut draft: Record, is_of_late_data: bool, now: Timestamp) {
        let Some(record) = self.records.get_mut(id) else { return };
        let old = &mut record.incident;
        let new = &mut draft.incident;
        // An examiner has resumed only the symptoms that the record keeps.
        if record.symptoms.len() == MAX_KEPT_SYMPTOMS
            && draft.symptoms.iter().any(|symptom| symptom.is_resumed)
        {
            new.services.clone_from(&old.services);
            new.impact = new.impact.combine(old.impact, f64::max);
        }
        let corrections = corrections(old, new);
        if corrections.is_empty() && old.until.is_some() && old.state == new.state {
            return;
        }
        new.id.clone_from(&old.id);
        new.found_at = old.found_at;
        new.revisions.clone_from(&old.revisions);
        if !corrections.is_empty() {
            let reason = if is_of_late_data { "Data has arrived late. " } else { "" };
            add_revision(new, format!("{reason}{}", corrections.join(" ")), now);
        }
        draft.alert_labels.clone_from(&record.alert_labels);
        if *record != draft {
            *record = draft;
            self.unsaved.insert(id.into());
        }
    }

    fn withdraw(&mut self, id: &str, reason: String, now: Timestamp) {
        let Some(record) = self.records.get_mut(id) else { return };
        record.incident.state = IncidentState::Withdrawn;
        record.incident.until = record.incident.until.or(Some(record.last_seen()));
        add_revision(&mut record.incident, reason, now);
        self.unsaved.insert(id.into());
    }

    /// Evicts ended records until their number and size are within the limits. Returns the latest
    /// end of an evicted incident that was not withdrawn.
    fn keep_within_limits(&mut self) -> Option<Timestamp> {
        let mut removed_to = None;
        let size = |record: &Record| record.to_message().encoded_len();
        let mut bytes: usize = self.records.values().map(size).sum();
        while self.records.len() > MAX_RECORDS || bytes > MAX_BYTES {
            let ended = self.records.iter().filter(|(_, record)| !record.is_ongoing());
            let first =
                ended.min_by_key(|(_, record)| (!record.is_withdrawn(), record.incident.until));
            let Some((id, record)) = first else { break };
            removed_to = if record.is_withdrawn() { None } else { record.incident.until };
            bytes -= size(record);
            let id = id.clone();
            self.records.remove(&id);
            self.unsaved.insert(id);
        }
        removed_to
    }
}

fn may_be_same(draft: &Record, record: &Record) -> bool {
    let own = &draft.incident;
    let other = &record.incident;
    let environments = own.environment.as_ref().zip(other.environment.as_ref());
    own.is_drift == other.is_drift
        && environments.is_none_or(|(own, other)| own == other)
        && other.until.is_none_or(|until| own.since < until)
        && own.until.is_none_or(|until| other.since < until)
        && own.since < record.last_seen()
}

fn is_same_change(own: &Symptom, other: &Symptom) -> bool {
    own.change.kind == other.change.kind
        && own.change.since < other.change.last_seen
        && other.change.since < own.change.last_seen
        && own.subject.target == other.subject.target
}

/// Writes a sentence for each difference between two versions of an incident that a reader of the
/// old one should know, such as another root cause or start.
fn corrections(old: &Incident, new: &Incident) -> Vec<String> {
    let mut sentences = Vec::new();
    if old.state == IncidentState::Withdrawn {
        sentences.push("It was found again.".into());
    } else if old.until.is_some() && new.until.is_none() {
        sentences.push("It has begun again.".into());
    }
    if old.root != new.root {
        sentences.push(format!("The root changed from {} to {}.", old.root, new.root));
    }
    if old.kind != new.kind {
        sentences.push(format!(
            "Its kind changed from \"{}\" to \"{}\".",
            old.kind.name(),
            new.kind.name()
        ));
    }
    let ends = if old.state == IncidentState::Withdrawn { None } else { old.until.zip(new.until) };
    for (what, times) in [("start", Some((old.since, new.since))), ("end", ends)] {
        if let Some((old, new)) = times.filter(|(old, new)| old.abs_diff(*new) > REVISED) {
            let [old, new] = [old, new].map(text::time_of_day);
            sentences.push(format!("The {what} moved from {old} to {new}."));
        }
    }
    let [old_weight, new_weight] = [old, new].map(|incident| incident.impact.weight());
    if ends.is_some() && (new_weight - old_weight).abs() > REVISED_SHARE * old_weight {
        let direction = if new_weight > old_weight { "larger" } else { "smaller" };
        sentences.push(format!("The impact is {direction} than it seemed."));
    }
    sentences
}

fn add_revision(incident: &mut Incident, text: String, at: Timestamp) {
    if incident.revisions.len() == MAX_REVISIONS {
        incident.revisions.remove(0);
    }
    incident.revisions.push(Revision { at, text });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::proto;

    /// Adds incidents that last for a millisecond each, or go on.
    fn ledger_with(count: i64, state: IncidentState, text_bytes: usize) -> Ledger {
        let mut drafts = Vec::new();
        for since in (0..count).map(Timestamp::from_ms) {
            let mut record = Record::from_message(proto::Record::default());
            let until = (state != IncidentState::Ongoing).then_some(since + Millis::ONE);
            let text = "x".repeat(text_bytes);
            record.incident = Incident { state, since, until, text, ..record.incident };
            drafts.push(record);
        }
        let mut ledger = Ledger::default();
        let covers = Record::is_ongoing;
        let now = Timestamp::from_ms(count);
        ledger.reconcile(Findings { drafts, covers, is_of_late_data: false, now });
        ledger
    }

    #[test]
    fn the_oldest_records_are_evicted_and_the_ledger_says_up_to_when() {
        for (count, text_bytes, kept) in [(1200, 10, 1000), (50, 100_000, 41)] {
            let mut ledger = ledger_with(count, IncidentState::Ended, text_bytes);
            assert_eq!(ledger.expire(Timestamp::from_ms(count)).as_ms(), count - kept);
            assert_eq!(ledger.records.len(), kept as usize);
        }
        assert_eq!(ledger_with(150, IncidentState::Ongoing, 10).records.len(), 100);
    }
}
