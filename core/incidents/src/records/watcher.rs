//! Follows the present of one tenant, and examines again what arrives late. Its caller decides when,
//! and stores the results.

use tributary_model::Labels;
use tributary_query::source::SourceError;

use super::late::{LateHour, Priority, Queue};
use super::ledger::{Findings, Ledger};
use super::progress::{HISTORY_MS, Progress, RECENT_MS, start_of_hour};
use super::replay::Replay;
use crate::aggregates::Aggregates;
use crate::detection::{Examiner, Gap, MAX_DELAY_MS, Surroundings, WARM_UP_MS};
use crate::incident::Record;
use crate::reader::Period;
use crate::timeline::HOUR_MS;

/// A new examiner catches up by at most this time. A replay examines the rest, so that the present
/// does not wait.
const MAX_CATCH_UP_MS: i64 = HOUR_MS;
/// If nothing was examined for this long, the cores were down, and spans may be lost.
const DOWNTIME_MS: i64 = 2 * 60_000;
/// A replay that comes this close to the present goes on to it, and replaces the live examiner.
/// That examiner keeps an incident for less than this time after its end.
const HANDOVER_MS: i64 = HOUR_MS / 2;
/// A recent hour with few late spans is examined again only at this interval.
const FEW_LATE_INTERVAL_MS: i64 = 15 * 60_000;

// The live examiner has to read again whatever arrives without changing the history's revision.
const _: () = assert!(tributary_store::LATE_BATCH_MS < MAX_DELAY_MS);

/// Finds the incidents of one tenant, in the present and in late data, and keeps their records.
pub struct Watcher {
    ledger: Ledger,
    progress: Progress,
    live: Option<Examiner>,
    /// The queues of late data, indexed by [`Priority`].
    queues: [Queue; 2],
    /// By priority, the revision of the history in which the last check has found nothing late.
    examined_revisions: [Option<u64>; 2],
    /// When a replay of recent hours has ended last.
    replayed_ms: i64,
    max_points: usize,
    max_bytes: usize,
}

/// The data that can be examined now.
#[derive(Clone, Debug, Default)]
pub struct Present {
    /// The end of the latest step. It is a multiple of [`STEP_MS`](crate::STEP_MS).
    pub end_ms: i64,
    /// The regions whose data ends earlier.
    pub gaps: Vec<Gap>,
}

impl Watcher {
    /// Continues from what an earlier watcher has stored. One read may have `max_points`.
    pub fn new(records: Vec<Record>, progress: Progress, max_points: usize) -> Self {
        let records =
            records.into_iter().map(|record| (record.incident.id.clone(), record)).collect();
        Watcher {
            ledger: Ledger { records, ..Ledger::default() },
            progress,
            live: None,
            queues: Default::default(),
            examined_revisions: [None; 2],
            replayed_ms: 0,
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

    /// The records that have changed since the last call, by their ids. `None` removes one.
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
        let position_ms = self.live.as_ref().map(|live| live.position_ms);
        position_ms
            .is_some_and(|ms| (present.end_ms..=present.end_ms + MAX_CATCH_UP_MS).contains(&ms))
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
        let reachable = present.end_ms - MAX_CATCH_UP_MS - 2 * WARM_UP_MS..present.end_ms;
        if self.live.as_ref().is_none_or(|live| !reachable.contains(&live.position_ms)) {
            self.begin(present.end_ms);
        }
        let Watcher { ledger, progress, live: Some(live), .. } = self else { return Ok(()) };
        let present_ms = present.end_ms;
        let around = Surroundings {
            aggregates,
            present_ms,
            gaps: &progress.gaps,
            records: &ledger.records,
            max_bytes: self.max_bytes,
            live: None,
        };
        live.examine_block(around).await?;
        let now_ms = live.position_ms;
        if now_ms <= progress.counted_ms {
            return Ok(());
        }
        let counted_ms = now_ms.min(present_ms - MAX_DELAY_MS);
        progress.count(live.take_requests(counted_ms), counted_ms);
        progress.examined_ms = now_ms;
        progress.problem = live.problem().unwrap_or_default().into();
        let drafts = live.take_drafts().into_iter().map(|(draft, _)| draft).collect();
        ledger.reconcile(Findings {
            drafts,
            covers: Record::is_ongoing,
            is_of_late_data: false,
            now_ms,
        });
        progress.first_ms = progress.first_ms.max(ledger.expire(now_ms));
        Ok(())
    }

    /// Skips both checks of the history if they have already found nothing late in this revision of
    /// it. Returns whether they can be skipped. After an unknown revision, both have to run again.
    pub fn confirm_history(&mut self, revision: Option<u64>, now_ms: i64) -> bool {
        if revision.is_none() {
            self.examined_revisions = [None; 2];
            return false;
        }
        let is_examined = self.examined_revisions == [revision; 2];
        if is_examined {
            self.progress.checked_ms = now_ms;
        }
        is_examined
    }

    /// Finds the hours in which the shards have more requests than were examined. `revision` is that
    /// of the history before the call, if it is known.
    pub async fn check_history(
        &mut self,
        aggregates: &dyn Aggregates,
        priority: Priority,
        revision: Option<u64>,
        now_ms: i64,
    ) -> Result<(), SourceError> {
        let counted_ms = self.progress.counted_ms;
        let hour_ms = start_of_hour(counted_ms);
        let length_ms = if priority == Priority::Urgent { RECENT_MS } else { HISTORY_MS };
        let start_ms = hour_ms - length_ms;
        let mut counts = aggregates.requests(Period { start_ms, end_ms: hour_ms }, HOUR_MS).await?;
        counts.resize((length_ms / HOUR_MS) as usize, 0.0);
        if counted_ms > hour_ms {
            let last = Period { start_ms: hour_ms, end_ms: counted_ms };
            counts.extend(aggregates.requests(last, last.length_ms()).await?);
        }
        let waits_for_more = now_ms - self.replayed_ms < FEW_LATE_INTERVAL_MS;
        let mut late = Vec::new();
        for (hour_ms, stored) in (start_ms..).step_by(HOUR_MS as usize).zip(counts) {
            // Data that was deleted or has expired revises nothing.
            let examined = self.progress.requests.get_mut(&hour_ms).map_or(0.0, |examined| {
                *examined = examined.min(stored);
                *examined
            });
            let gaps = &self.progress.gaps;
            late.extend(LateHour::new(hour_ms, examined, stored, self.records(), gaps, now_ms));
        }
        self.examined_revisions[priority as usize] = revision.filter(|_| late.is_empty());
        let pending = &mut self.progress.pending;
        pending.retain(|pending_ms| (hour_ms - HISTORY_MS..start_ms).contains(pending_ms));
        pending.extend(late.iter().filter(|hour| hour.matters).map(|hour| hour.start_ms));
        late.retain(|hour| !(hour.is_few && hour.is_recent && waits_for_more));
        self.queues[priority as usize].update(priority, &late, now_ms);
        if priority == Priority::Background {
            self.progress.checked_ms = now_ms;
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

    /// Examines the next steps of the hours with late data. The watcher must have reached the
    /// present.
    pub async fn replay(
        &mut self,
        aggregates: &dyn Aggregates,
        priority: Priority,
    ) -> Result<(), SourceError> {
        let Watcher { ledger, progress, queues, max_points, .. } = self;
        let Queue { late, replay, .. } = &mut queues[priority as usize];
        let present_ms = progress.examined_ms;
        if replay.is_none() {
            *replay = Replay::begin(late, &ledger.records, present_ms, *max_points);
        }
        let Some(running) = replay else { return Ok(()) };
        let around = Surroundings {
            aggregates,
            present_ms,
            gaps: &progress.gaps,
            records: &ledger.records,
            max_bytes: self.max_bytes,
            live: self.live.as_ref(),
        };
        running.examiner.examine_block(around).await?;
        running.examiner.take_requests(progress.counted_ms);
        let position_ms = running.examiner.position_ms;
        let (finished, held): (Vec<_>, Vec<_>) =
            running.examiner.take_drafts().into_iter().partition(|(_, is_final)| *is_final);
        running
            .drafts
            .extend(finished.into_iter().map(|(draft, _)| draft).filter(Replay::has_found));
        let held: Vec<_> = held.into_iter().map(|(draft, _)| draft).collect();
        let goes_on =
            |record: &Record| record.incident.until.is_none_or(|until| until > position_ms);
        let is_undecided = held
            .iter()
            .chain(ledger.records.values())
            .any(|record| running.covers(record) && goes_on(record));
        let has_ended = (running.covered.end_ms..present_ms - HANDOVER_MS).contains(&position_ms)
            && !is_undecided;
        if let Some(ended) = replay.take_if(|_| has_ended || position_ms == present_ms) {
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

    fn begin(&mut self, present_ms: i64) {
        let Progress { examined_ms, counted_ms, .. } = self.progress;
        let latest_ms = present_ms - MAX_DELAY_MS;
        let mut from_ms = latest_ms;
        if self.progress.has_data() {
            from_ms = counted_ms.clamp(present_ms - MAX_CATCH_UP_MS, latest_ms);
            if present_ms - examined_ms > DOWNTIME_MS {
                let gap =
                    Gap { region: String::new(), since_ms: examined_ms, until_ms: present_ms };
                self.progress.add_gap(gap);
            }
        }
        if present_ms - examined_ms > HISTORY_MS {
            self.progress.first_ms = present_ms - HISTORY_MS;
        }
        self.progress.counted_ms = from_ms;
        let lately = Period { start_ms: from_ms - WARM_UP_MS, end_ms: i64::MAX };
        let earlier =
            self.records().filter(|record| !record.is_withdrawn() && record.overlaps(lately));
        self.live = Some(Examiner::new(from_ms, earlier, self.max_points));
        for queue in &mut self.queues {
            queue.replay = None;
        }
        self.examined_revisions = [None; 2];
    }

    /// Stores the findings of a replay that has ended. If it has reached the present, its examiner
    /// becomes the live one. `held` are the incidents that this examiner has not finished with.
    fn finish(&mut self, mut replay: Replay, held: Vec<Record>) {
        let now_ms = self.progress.examined_ms;
        let takes_over = replay.examiner.position_ms == now_ms;
        if takes_over {
            replay.covered.end_ms = i64::MAX;
            self.replayed_ms = now_ms;
        }
        let mut drafts = std::mem::take(&mut replay.drafts);
        drafts.extend(held.into_iter().filter(|draft| takes_over || Replay::has_found(draft)));
        drafts.retain(|draft| draft.incident.since < replay.covered.end_ms);
        let covers = |record: &Record| replay.covers(record);
        self.ledger.reconcile(Findings { drafts, covers, is_of_late_data: true, now_ms });
        // The other replay may have read these hours before their data came, and would undo a
        // correction.
        for queue in &mut self.queues {
            queue.replay.take_if(|other| other.has_read(replay.covered));
        }
        for (hour_ms, requests) in &replay.late {
            *self.progress.requests.entry(*hour_ms).or_default() += requests;
            let have_more = self.queues.each_mut().map(|queue| queue.remove(*hour_ms, *requests));
            if !have_more.contains(&true) {
                self.progress.pending.remove(hour_ms);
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
