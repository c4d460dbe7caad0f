use std::collections::BTreeSet;

use tributary_model::{LayoutId, SeriesId};

use super::*;
use crate::delete::{DeleteCommand, DeleteId};
use crate::family::tombstone::Tombstone;

const RAW: Content =
    Content::Deltas { kind: SeriesKind::Groups, layout: LayoutId(1), tier: Some(Tier::Raw) };

fn hour(hours: i64) -> Timestamp {
    Timestamp::EPOCH + Millis::from_hours(hours)
}

fn midnight(days: i64) -> Timestamp {
    Timestamp::EPOCH + Millis::from_days(days)
}

/// A catalogue whose jobs are done at once, and take no bytes away.
#[derive(Default)]
struct Model {
    catalogue: Catalogue,
    cutoffs: CutoffsByTenant,
    checkpoint: u64,
    numbers: u64,
    phase: f64,
    /// When the shard last received windows. With `None`, all data is received after its time.
    received: Option<Timestamp>,
    added_bytes: u64,
    written_bytes: u64,
}

impl Model {
    /// Writes a checkpoint with some bytes at each of these times, and compacts.
    fn add(&mut self, content: Content, parts: &[(Timestamp, u64)]) {
        self.checkpoint += 1;
        for &(time, bytes) in parts {
            self.numbers += 1;
            let start = content.period().start(time);
            let mut run = Run::new(self.numbers, content, start, self.checkpoint);
            run.include_times(time, time);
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
        let received = self.received.unwrap_or(Timestamp::MAX);
        let schedule = Schedule::new(catalogue, cutoffs, *checkpoint, received, *phase);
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
    for (every, most_writes) in
        [(Millis::from_hours(2), 2), (Millis::from_mins(5), 3), (Millis::from_secs(30), 4)]
    {
        let mut model = Model::default();
        for time in (1..=Millis::from_days(2) / every).map(|at| Timestamp::EPOCH + at * every) {
            model.add(RAW, &[(time, 100)]);
            assert!(model.runs(RAW).len() < 40, "{} runs", model.runs(RAW).len());
        }
        assert!(model.written_bytes <= most_writes * model.added_bytes, "every {every:?} ms");
        let first_day =
            overlapping(model.runs(RAW), TimeRange { from: midnight(0), to: midnight(1) });
        assert_eq!(first_day.iter().map(|run| run.level).collect::<Vec<_>>(), [FINAL_LEVEL; 3]);
    }
}

#[test]
fn late_data_does_not_rewrite_a_final_run_each_time() {
    let mut model = Model::default();
    model.add(Content::Samples, &[(hour(1), 1_000_000), (hour(12), 1)]);
    let mut first_runs = BTreeSet::new();
    for checkpoint in 0..3000 {
        let late = [(hour(1), 300)];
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
        model.add(RAW, &[(hour(part * 3) + Millis::ONE, 1000), (midnight(400), 0)]);
    }
    assert!(model.written_bytes <= 2 * model.added_bytes, "{}", model.written_bytes);
    assert_eq!(model.runs(RAW)[35].level, FINAL_LEVEL);
}

#[test]
fn replicas_finish_a_period_at_different_times() {
    let minute = |minutes| Timestamp::EPOCH + Millis::from_mins(minutes);
    let finished_at = |phase| {
        let mut model = Model { phase, ..Model::default() };
        (1..).map(minute).find(|time| {
            model.add(RAW, &[(*time, 1000)]);
            model.runs(RAW)[0].level == FINAL_LEVEL
        })
    };
    assert_eq!([0.0, 0.5].map(finished_at), [490, 550].map(minute).map(Some));
}

#[test]
fn a_window_from_the_future_ends_no_period() {
    let mut model = Model { received: Some(hour(1)), ..Model::default() };
    model.add(RAW, &[(hour(1), 1000), (hour(9), 1000), (midnight(400), 1000)]);
    assert_eq!(model.runs(RAW)[0].level, 0);
    model.received = Some(hour(9));
    model.add(RAW, &[]);
    assert_eq!(model.runs(RAW)[0].level, FINAL_LEVEL);
}

#[test]
fn a_purge_that_is_postponed_holds_up_no_later_delete_and_does_not_count_as_done() {
    let mut model = Model::default();
    let mut deletes = TombstoneSet::default();
    for at in 1..=2 {
        let run = Run::new(at, Content::Samples, midnight(at as i64), 1);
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
            applied_at: None,
        });
    }
    let schedule = Schedule::new(&model.catalogue, &model.cutoffs, 2, Timestamp::MAX, 0.0);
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
            model.add(content, &[(hour(1), 1 << 20)]);
        }
        model.add(RAW, &[(midnight(2), 1)]);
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
        let before = |days: i64| midnight(day - days);
        let cutoffs = RetentionCutoffs {
            raw: before(40),
            minutes: before(40),
            hours: before(400),
            ..RetentionCutoffs::default()
        };
        model.cutoffs.insert(Tenant::default(), cutoffs);
        model.add(RAW, &[1, 9, 17].map(|hours| (before(0) + Millis::from_hours(hours), 1000)));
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
        model.add(days, &[(midnight(day) + Millis::ONE, 1000)]);
        model.add(RAW, &[(midnight(day) + Millis::HOUR, 1000)]);
    }
    model.add(days, &[(midnight(5) + Millis::ONE, 10)]);
    let parts = |model: &Model, last| {
        let days = crate::family::Day(0)..=crate::family::Day(last);
        model.catalogue.fewest_index_parts(&Tenant::default(), SeriesKind::Aggregates, &days).len()
    };
    assert_eq!([29, 30, 32].map(|last| parts(&model, last)), [31, 2, 4]);
    let cutoffs = RetentionCutoffs { hours: midnight(31), ..RetentionCutoffs::default() };
    model.cutoffs.insert(Tenant::default(), RetentionCutoffs::default().moved(cutoffs));
    model.add(RAW, &[]);
    assert_eq!(
        [model.runs(Content::MonthIndex(SeriesKind::Aggregates)).len(), model.runs(days).len()],
        [0, 2]
    );
}
