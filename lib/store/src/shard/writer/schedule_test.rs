use std::collections::BTreeSet;

use tributary_model::{LayoutId, SeriesId};

use super::*;
use crate::delete::{DeleteCommand, DeleteId};
use crate::family::DAY_MS;
use crate::family::tombstone::Tombstone;

const HOUR_MS: i64 = 3_600_000;

const RAW: Content =
    Content::Deltas { kind: SeriesKind::Groups, layout: LayoutId(1), tier: Some(Tier::Raw) };

/// A catalogue whose jobs are done at once, and take no bytes away.
#[derive(Default)]
struct Model {
    catalogue: Catalogue,
    cutoffs: CutoffsByTenant,
    checkpoint: u64,
    numbers: u64,
    phase: f64,
    /// When the shard last received windows. With `None`, all data is received after its time.
    received_ms: Option<i64>,
    added_bytes: u64,
    written_bytes: u64,
}

impl Model {
    /// Writes a checkpoint with some bytes at each of these times, and compacts.
    fn add(&mut self, content: Content, parts: &[(i64, u64)]) {
        self.checkpoint += 1;
        for &(time_ms, bytes) in parts {
            self.numbers += 1;
            let start_ms = content.period().start(time_ms);
            let mut run = Run::new(self.numbers, content, start_ms, self.checkpoint);
            run.include_times(time_ms, time_ms);
            self.added_bytes += bytes;
            self.insert(run, bytes);
        }
        while let Some(job) = self.next_job() {
            let (replaced, merge) = match job {
                Job::Merge(merge) => (merge.replaced(), Some(merge)),
                Job::Drop(_, runs) => (runs, None),
                Job::Purge(..) | Job::SumOperations(_) => unreachable!("these are not planned"),
            };
            for run in &replaced {
                self.catalogue.remove(&Tenant::default(), run);
            }
            if let Some(merge) = merge {
                self.numbers += 1;
                self.insert(merge.output(self.numbers, self.checkpoint), merge.input_bytes());
            }
        }
    }

    fn next_job(&self) -> Option<Job> {
        let Model { catalogue, cutoffs, checkpoint, phase, .. } = self;
        let received_ms = self.received_ms.unwrap_or(i64::MAX);
        let schedule = Schedule::new(catalogue, cutoffs, *checkpoint, received_ms, *phase);
        schedule.jobs(|_| true).into_iter().next()
    }

    fn insert(&mut self, mut run: Run, bytes: u64) {
        run.stream_bytes[0] = bytes;
        run.largest_entry = bytes;
        self.written_bytes += bytes;
        self.catalogue.insert(&Tenant::default(), run);
    }

    fn runs(&self, content: Content) -> &[Run] {
        self.catalogue.runs(&Tenant::default(), content)
    }
}

#[test]
fn a_value_is_written_at_most_four_times() {
    for (every_ms, most_writes) in [(2 * HOUR_MS, 2), (300_000, 3), (30_000, 4)] {
        let mut model = Model::default();
        for time_ms in (1..=2 * DAY_MS / every_ms).map(|at| at * every_ms) {
            model.add(RAW, &[(time_ms, 100)]);
            assert!(model.runs(RAW).len() < 40, "{} runs", model.runs(RAW).len());
        }
        assert!(model.written_bytes <= most_writes * model.added_bytes, "every {every_ms} ms");
        let first_day = overlapping(model.runs(RAW), TimeRange { from_ms: 0, to_ms: DAY_MS });
        assert_eq!(first_day.iter().map(|run| run.level).collect::<Vec<_>>(), [FINAL_LEVEL; 3]);
    }
}

#[test]
fn late_data_does_not_rewrite_a_final_run_each_time() {
    let mut model = Model::default();
    model.add(Content::Samples, &[(HOUR_MS, 1_000_000), (DAY_MS / 2, 1)]);
    let mut first_runs = BTreeSet::new();
    for checkpoint in 0..3000 {
        let late = [(HOUR_MS, 300)];
        model.add(Content::Samples, if checkpoint % 3 == 0 { &late } else { &[] });
        first_runs.insert(model.runs(Content::Samples)[0].number);
        assert!(model.runs(Content::Samples).len() < 10);
    }
    assert_eq!(first_runs.len(), 2, "it has grown by a quarter once");
}

#[test]
fn a_backfill_beside_present_data_writes_each_value_twice() {
    let mut model = Model::default();
    for part in 0..100 {
        model.add(RAW, &[(part * 3 * HOUR_MS + 1, 1000), (400 * DAY_MS, 0)]);
    }
    assert!(model.written_bytes <= 2 * model.added_bytes, "{}", model.written_bytes);
    assert_eq!(model.runs(RAW)[35].level, FINAL_LEVEL);
}

#[test]
fn replicas_finish_a_period_at_different_times() {
    let finished_ms = |phase| {
        let mut model = Model { phase, ..Model::default() };
        (1..).map(|minute| minute * 60_000).find(|time_ms| {
            model.add(RAW, &[(*time_ms, 1000)]);
            model.runs(RAW)[0].level == FINAL_LEVEL
        })
    };
    assert_eq!([0.0, 0.5].map(finished_ms), [490, 550].map(|minute| Some(minute * 60_000)));
}

#[test]
fn a_window_from_the_future_ends_no_period() {
    let mut model = Model { received_ms: Some(HOUR_MS), ..Model::default() };
    model.add(RAW, &[(HOUR_MS, 1000), (9 * HOUR_MS, 1000), (400 * DAY_MS, 1000)]);
    assert_eq!(model.runs(RAW)[0].level, 0);
    model.received_ms = Some(9 * HOUR_MS);
    model.add(RAW, &[]);
    assert_eq!(model.runs(RAW)[0].level, FINAL_LEVEL);
}

#[test]
fn a_purge_that_is_postponed_holds_up_no_later_delete_and_does_not_count_as_done() {
    let mut model = Model::default();
    let mut deletes = TombstoneSet::default();
    for at in 1..=2 {
        let run = Run::new(at, Content::Samples, at as i64 * DAY_MS, 1);
        let delete = DeleteCommand {
            id: DeleteId(at.into()),
            tenant: Tenant::default(),
            groups: Vec::new(),
            series: vec![SeriesId(7)],
            services: Vec::new(),
            range: run.period(),
        };
        model.insert(Run { first_id: 7, last_id: 7, ..run }, 1);
        deletes.push(Tombstone {
            delete: delete.into(),
            is_expired_series: false,
            cutoffs: RetentionCutoffs::default(),
            at,
            commit: Some(2),
        });
    }
    let schedule = Schedule::new(&model.catalogue, &model.cutoffs, 2, i64::MAX, 0.0);
    let purged_without = |postponed: &[u64]| {
        let is_allowed = |job: &Job| !postponed.contains(&job.first_run());
        let (cleared, purges) = schedule.purges(&deletes, 0, is_allowed);
        (cleared, purges.iter().map(Job::first_run).collect::<Vec<_>>())
    };
    assert_eq!(purged_without(&[]), (0, vec![1]));
    assert_eq!(purged_without(&[1]), (0, vec![2]));
    assert_eq!(purged_without(&[1, 2]), (0, vec![]));
}

#[test]
fn no_merge_holds_much_more_memory_than_its_limit() {
    for content in [Content::Samples, Content::Index(SeriesKind::Series)] {
        let mut model = Model::default();
        for _ in 0..100 {
            model.add(content, &[(HOUR_MS, 1 << 20)]);
        }
        model.add(RAW, &[(2 * DAY_MS, 1)]);
        model.add(RAW, &[]);
        let runs = model.runs(content);
        assert!(runs.len() <= 26, "{} runs", runs.len());
        assert!(runs.iter().all(|run| run.level == FINAL_LEVEL));
        assert!(runs.iter().all(|run| held_bytes(run) < 2 * MAX_HELD_BYTES));
    }
}

#[test]
fn after_400_days_most_months_are_one_run() {
    let mut model = Model::default();
    for day in 1..=440 {
        let before = |days: i64| (day - days) * DAY_MS;
        let cutoffs = RetentionCutoffs {
            raw_ms: before(40),
            minutes_ms: before(40),
            hours_ms: before(400),
            ..RetentionCutoffs::default()
        };
        model.cutoffs.insert(Tenant::default(), cutoffs);
        model.add(RAW, &[1, 9, 17].map(|hour| (before(0) + hour * HOUR_MS, 1000)));
    }
    let tier_runs =
        |tier| model.runs(Content::Deltas { kind: SeriesKind::Groups, layout: LayoutId(1), tier });
    assert_eq!(tier_runs(Some(Tier::Raw)).len(), 3 * 41);
    assert_eq!(tier_runs(Some(Tier::Hours)).len(), 12 + 4, "February has four days so far");
    assert_eq!(tier_runs(None).len(), 1);
}

#[test]
fn a_month_of_aggregates_gets_one_index_and_loses_it_when_it_expires() {
    let days = Content::Index(SeriesKind::Aggregates);
    let mut model = Model::default();
    for day in 0..33 {
        model.add(days, &[(day * DAY_MS + 1, 1000)]);
        model.add(RAW, &[(day * DAY_MS + HOUR_MS, 1000)]);
    }
    model.add(days, &[(5 * DAY_MS + 1, 10)]);
    let parts = |model: &Model, last| {
        let days = crate::family::Day(0)..=crate::family::Day(last);
        model.catalogue.fewest_index_parts(&Tenant::default(), SeriesKind::Aggregates, &days).len()
    };
    assert_eq!([29, 30, 32].map(|last| parts(&model, last)), [31, 2, 4]);
    let cutoffs = RetentionCutoffs { hours_ms: 31 * DAY_MS, ..RetentionCutoffs::default() };
    model.cutoffs.insert(Tenant::default(), RetentionCutoffs::default().moved(cutoffs));
    model.add(RAW, &[]);
    assert_eq!(
        [model.runs(Content::MonthIndex(SeriesKind::Aggregates)).len(), model.runs(days).len()],
        [0, 2]
    );
}
