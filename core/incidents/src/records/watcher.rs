//! Follows the present of one tenant, and examines again what arrives late. Its caller decides
//! when, and stores the results.

use tributary_model::Labels;
use tributary_query::source::SourceError;
use tributary_time::{Millis, Timestamp};

use super::late::{LateHour, Priority, Queue};
use super::ledger::{Findings, Ledger};
use super::progress::{HISTORY, Progress, RECENT};
use super::replay::Replay;
use crate::aggregates::Aggregates;
use crate::detection::{Examiner, Gap, MAX_DELAY, Surroundings, WARM_UP};
use crate::incident::Record;
use crate::reader::Period;
use crate::timeline::every;

/// How far behind the present a new live examiner may resume, for example after a downtime. A
/// replay examines the older data, so that new incidents do not wait for it.
const MAX_CATCH_UP: Millis = Millis::HOUR;
/// If nothing was examined for this long, the cores were down, and spans may be lost.
const DOWNTIME: Millis = Millis::from_mins(2);
/// The distance from the present within which a replay of late data continues up to the present,
/// and its examiner replaces the live one. The live examiner keeps an ended incident in memory for
/// less than this time.
const HANDOVER: Millis = Millis::from_mins(30);
/// A recent hour with few late spans is examined again only at this interval.
const FEW_LATE_INTERVAL: Millis = Millis::from_mins(15);

// The live examiner has to read again whatever arrives without changing the history's revision.
const _: () = assert!(tributary_store::LATE_BATCH.as_ms() < MAX_DELAY.as_ms());

/// Finds the incidents of one tenant, in the present and in late data, and keeps their records.
pub struct Watcher {
    ledger: Ledger,
    progress: Progress,
    live: Option<Examiner>,
    /// The queues of late data, indexed by [`Priority`].
    queues: [Queue; 2],
    /// For each priority, the revision of the stored span metrics at which the last check found no
    /// late data. While the revision stays the same, no further check is needed.
    examined_revisions: [Option<u64>; 2],
    /// When a replay last reached the present and replaced the live examiner.
    replayed_at: Timestamp,
    max_points: usize,
    max_bytes: usize,
}

/// The data that can be examined now.
#[derive(Clone, Debug, Default)]
pub struct Present {
    /// The end of the latest step that can be examined. It is a multiple of [`STEP`](crate::STEP).
    pub end: Timestamp,
    /// The regions whose data ends before `end`, each with the period that is missing.
    pub gaps: Vec<Gap>,
}

impl Watcher {
    /// Creates a watcher that continues from the records and the progress that an earlier one has
    /// stored. One read may have up to `max_points` points.
    pub fn new(records: Vec<Record>, progress: Progress, max_points: usize) -> Self {
        let records =
            records.into_iter().map(|record| (record.incident.id.clone(), record)).collect();
        Watcher {
            ledger: Ledger { records, ..Ledger::default() },
            progress,
            live: None,
            queues: Default::default(),
            examined_revisions: [None; 2],
            replayed_at: Timestamp::EPOCH,
            max_points,
            max_bytes: usize::MAX,
        }
    }

    /// Sets the memory limit of each of the watcher's examiners. Beyond it, new services and calls
    /// are not examined.
    pub fn limit_memory(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
    }

    pub fn records(&self) -> impl Iterator<Item = &Record> + Clone {
        self.ledger.records.values()
    }

    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns the records that have changed since the last call, by their ids, so that the caller
    /// can save them. `None` means that the record has to be deleted.
    pub fn take_unsaved(&mut self) -> Vec<(String, Option<&Record>)> {
        let ids = std::mem::take(&mut self.ledger.unsaved).into_iter();
        ids.map(|id| (id.clone(), self.ledger.records.get(&id))).collect()
    }

    pub fn set_alert_labels(&mut self, id: &str, labels: Labels) {
        if let Some(record) = self.ledger.records.get_mut(id) {
            record.alert_labels = labels;
            self.ledger.unsaved.insert(id.into());
        }
    }

    pub fn has_reached(&self, present: &Present) -> bool {
        let reached = present.end..=present.end + MAX_CATCH_UP;
        self.live.as_ref().is_some_and(|live| reached.contains(&live.position))
    }

    /// Examines the next steps towards the present.
    pub async fn follow(
        &mut self,
        aggregates: &dyn Aggregates,
        present: &Present,
    ) -> Result<(), SourceError> {
        for gap in &present.gaps {
            self.progress.add_gap(gap.clone());
        }
        // The clock may have been set.
        let reachable = present.end - MAX_CATCH_UP - 2 * WARM_UP..present.end;
        if self.live.as_ref().is_none_or(|live| !reachable.contains(&live.position)) {
            self.begin(present.end);
        }
        let Watcher { ledger, progress, live: Some(live), .. } = self else { return Ok(()) };
        let around = Surroundings {
            aggregates,
            present: present.end,
            gaps: &progress.gaps,
            records: &ledger.records,
            max_bytes: self.max_bytes,
            live: None,
        };
        live.examine_block(around).await?;
        let now = live.position;
        if now <= progress.counted_to {
            return Ok(());
        }
        let counted_to = now.min(present.end - MAX_DELAY);
        progress.count(live.take_requests(counted_to), counted_to);
        progress.examined_to = now;
        progress.problem = live.problem().unwrap_or_default().into();
        let drafts = live.take_drafts().into_iter().map(|(draft, _)| draft).collect();
        ledger.reconcile(Findings {
            drafts,
            covers: Record::is_ongoing,
            is_of_late_data: false,
            now,
        });
        progress.examined_from = progress.examined_from.max(ledger.expire(now));
        Ok(())
    }

    /// Returns whether the checks for late data can be skipped, because those of both priorities
    /// have already found none at this `revision` of the stored span metrics. If so, `now` is
    /// recorded as the time of a check. After an unknown revision, both have to run again.
    pub fn confirm_history(&mut self, revision: Option<u64>, now: Timestamp) -> bool {
        if revision.is_none() {
            self.examined_revisions = [None; 2];
            return false;
        }
        let is_examined = self.examined_revisions == [revision; 2];
        if is_examined {
            self.progress.checked_at = now;
        }
        is_examined
    }

    /// Checks for late data: finds the hours in which the shards have more requests than were
    /// examined, and queues those of `priority` for a replay. `revision` is the revision of the
    /// stored span metrics before the call, if it is known.
    pub async fn check_history(
        &mut self,
        aggregates: &dyn Aggregates,
        priority: Priority,
        revision: Option<u64>,
        now: Timestamp,
    ) -> Result<(), SourceError> {
        let counted_to = self.progress.counted_to;
        let last_hour = counted_to.floor(Millis::HOUR);
        let length = if priority == Priority::Urgent { RECENT } else { HISTORY };
        let start = last_hour - length;
        let mut counts =
            aggregates.requests(Period { start, end: last_hour }, Millis::HOUR).await?;
        counts.resize((length / Millis::HOUR) as usize, 0.0);
        if counted_to > last_hour {
            let last = Period { start: last_hour, end: counted_to };
            counts.extend(aggregates.requests(last, last.length()).await?);
        }
        let waits_for_more = now - self.replayed_at < FEW_LATE_INTERVAL;
        let mut late = Vec::new();
        for (hour, stored) in every(Millis::HOUR, start..Timestamp::MAX).zip(counts) {
            // Data that was deleted or has expired revises nothing.
            let examined = self.progress.requests.get_mut(&hour).map_or(0.0, |examined| {
                *examined = examined.min(stored);
                *examined
            });
            let gaps = &self.progress.gaps;
            late.extend(LateHour::new(hour, examined, stored, self.records(), gaps, now));
        }
        self.examined_revisions[priority as usize] = revision.filter(|_| late.is_empty());
        let pending = &mut self.progress.pending;
        pending.retain(|hour| (last_hour - HISTORY..start).contains(hour));
        pending.extend(late.iter().filter(|hour| hour.matters).map(|hour| hour.start));
        late.retain(|hour| !(hour.is_few && hour.is_recent && waits_for_more));
        self.queues[priority as usize].update(priority, &late, now);
        if priority == Priority::Background {
            self.progress.checked_at = now;
        }
        Ok(())
    }

    /// Whether late data is still arriving, so that the next check should come soon.
    pub fn is_history_growing(&self, priority: Priority) -> bool {
        self.queues[priority as usize].is_growing()
    }

    pub fn can_replay(&self, priority: Priority) -> bool {
        // Without the earlier days, a nightly job would be an incident.
        let lacks_history = self.queues[Priority::Background as usize].is_backfilling;
        let queue = &self.queues[priority as usize];
        queue.replay.is_some() || !(queue.late.is_empty() || queue.is_growing() || lacks_history)
    }

    /// Examines the next steps of the hours with late data again. The live examination must have
    /// caught up with the present first.
    pub async fn replay(
        &mut self,
        aggregates: &dyn Aggregates,
        priority: Priority,
    ) -> Result<(), SourceError> {
        let Watcher { ledger, progress, queues, max_points, .. } = self;
        let Queue { late, replay, .. } = &mut queues[priority as usize];
        let present = progress.examined_to;
        if replay.is_none() {
            *replay = Replay::begin(late, &ledger.records, present, *max_points);
        }
        let Some(running) = replay else { return Ok(()) };
        let around = Surroundings {
            aggregates,
            present,
            gaps: &progress.gaps,
            records: &ledger.records,
            max_bytes: self.max_bytes,
            live: self.live.as_ref(),
        };
        running.examiner.examine_block(around).await?;
        running.examiner.take_requests(progress.counted_to);
        let position = running.examiner.position;
        let (finished, held): (Vec<_>, Vec<_>) =
            running.examiner.take_drafts().into_iter().partition(|(_, is_final)| *is_final);
        running
            .drafts
            .extend(finished.into_iter().map(|(draft, _)| draft).filter(Replay::has_found));
        let held: Vec<_> = held.into_iter().map(|(draft, _)| draft).collect();
        let goes_on = |record: &Record| record.incident.until.is_none_or(|until| until > position);
        let is_undecided = held
            .iter()
            .chain(ledger.records.values())
            .any(|record| running.covers(record) && goes_on(record));
        let has_ended =
            (running.covered.end..present - HANDOVER).contains(&position) && !is_undecided;
        if let Some(ended) = replay.take_if(|_| has_ended || position == present) {
            self.finish(ended, held);
        }
        Ok(())
    }

    /// The memory that the live examiner and those of replays take, in bytes.
    pub fn heap_bytes(&self) -> usize {
        let replays = self.queues.iter().filter_map(|queue| queue.replay.as_ref());
        let examiners = self.live.iter().chain(replays.map(|replay| &replay.examiner));
        examiners.map(Examiner::heap_bytes).sum()
    }

    fn begin(&mut self, present: Timestamp) {
        let Progress { examined_to, counted_to, .. } = self.progress;
        let latest = present - MAX_DELAY;
        let mut from = latest;
        if self.progress.has_data() {
            from = counted_to.clamp(present - MAX_CATCH_UP, latest);
            if present - examined_to > DOWNTIME {
                let gap = Gap {
                    region: String::new(),
                    since: examined_to,
                    until: present,
                    services: None,
                };
                self.progress.add_gap(gap);
            }
        }
        if present - examined_to > HISTORY {
            self.progress.examined_from = present - HISTORY;
        }
        self.progress.counted_to = from;
        let lately = Period { start: from - WARM_UP, end: Timestamp::MAX };
        let earlier =
            self.records().filter(|record| !record.is_withdrawn() && record.overlaps(lately));
        self.live = Some(Examiner::new(from, earlier, self.max_points));
        for queue in &mut self.queues {
            queue.replay = None;
        }
        self.examined_revisions = [None; 2];
    }

    /// Stores the findings of a replay that has ended. If it has reached the present, its examiner
    /// becomes the live one. `held` are the incidents that this examiner still follows, because
    /// they may continue.
    fn finish(&mut self, mut replay: Replay, held: Vec<Record>) {
        let now = self.progress.examined_to;
        let takes_over = replay.examiner.position == now;
        if takes_over {
            replay.covered.end = Timestamp::MAX;
            self.replayed_at = now;
        }
        let mut drafts = std::mem::take(&mut replay.drafts);
        drafts.extend(held.into_iter().filter(|draft| takes_over || Replay::has_found(draft)));
        drafts.retain(|draft| draft.incident.since < replay.covered.end);
        let covers = |record: &Record| replay.covers(record);
        self.ledger.reconcile(Findings { drafts, covers, is_of_late_data: true, now });
        // The other replay may have read these hours before their data came, and would undo a
        // correction.
        for queue in &mut self.queues {
            queue.replay.take_if(|other| other.has_read(replay.covered));
        }
        for (hour, requests) in &replay.late {
            *self.progress.requests.entry(*hour).or_default() += requests;
            let have_more = self.queues.each_mut().map(|queue| queue.remove(*hour, *requests));
            if !have_more.contains(&true) {
                self.progress.pending.remove(hour);
            }
        }
        if takes_over {
            self.live = Some(replay.examiner);
        }
    }
}

#[cfg(test)]
#[path = "watcher_test/mod.rs"]
mod tests;
