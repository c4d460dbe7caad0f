//! Aggregates, summaries and label sets give identical answers, which match the oracle's.

use proptest::prelude::*;
use tributary_query::{Engine, Optimization, Options, QueryResult};

use super::history::{History, daily_histories, long_histories, short_histories};
use super::question::{Question, daily_questions, dashboard_times, questions, short_times};
use super::{
    MIDNIGHT, OtherCores, ask, ask_engine, ask_with_another_tenant, expected, like_prometheus,
    matrix,
};

proptest! {
    #![proptest_config(config(24))]

    #[test]
    fn every_way_gives_the_exact_answer(
        history in short_histories(),
        questions in prop::collection::vec(questions(short_times()), 10),
    ) {
        run(check_every_way(&history, &questions))?;
    }

    #[test]
    fn plain_selectors_equal_the_series_that_are_built(
        history in short_histories(),
        questions in prop::collection::vec(questions(short_times()), 10),
    ) {
        run(check_counters(&history, &questions))?;
    }
}

proptest! {
    #![proptest_config(config(6))]

    #[test]
    fn every_way_gives_the_exact_answer_over_days(
        history in long_histories(),
        questions in prop::collection::vec(questions(dashboard_times()), 8),
    ) {
        run(check_every_way(&history, &questions))?;
    }

    #[test]
    fn operation_sums_give_the_exact_answer(
        history in daily_histories(),
        questions in prop::collection::vec(daily_questions(), 6),
    ) {
        run(check_every_way(&history, &questions))?;
    }

    #[test]
    fn plain_selectors_equal_the_series_that_are_built_over_days(
        history in long_histories(),
        questions in prop::collection::vec(questions(dashboard_times()), 8),
    ) {
        run(check_counters(&history, &questions))?;
    }
}

pub(super) fn config(cases: u32) -> ProptestConfig {
    let cases = tributary_oracle::cases(cases);
    ProptestConfig { cases, max_shrink_time: 20_000, ..ProptestConfig::default() }
}

pub(super) fn run(check: impl Future<Output = Result<(), String>>) -> Result<(), TestCaseError> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    runtime.expect("a runtime").block_on(Box::pin(check)).map_err(TestCaseError::fail)
}

/// Compares the answers from label sets with the oracle's, and then uses them as the reference for
/// all other ways to read. Most of those have to match bit for bit.
async fn check_every_way(history: &History, questions: &[Question]) -> Result<(), String> {
    let outcome = history.apply().await;
    let one_task = outcome.source(1);
    let many_tasks = outcome.source(32);
    let with_others = OtherCores::losing_requests(&outcome.source(3));
    let five_cores = OtherCores::without_losses(&outcome.source(1));
    let mut references = Vec::new();
    for (question, optimization) in questions.iter().zip(Optimization::ALL.into_iter().cycle()) {
        let steps = question.steps(history.complete_to_s);
        let query = question.query_of_label_sets();
        let reference = ask(&one_task, &query, steps).await;
        if let Some(difference) = expected::difference(&outcome, question, steps, &reference) {
            return Err(format!("{query} at {steps:?}: {difference}"));
        }
        let options = Options { disabled_optimizations: vec![optimization], ..Options::default() };
        let answer = ask_engine(&Engine::new(options), &one_task, &query, steps).await;
        if let Some(difference) = difference(&answer, &reference, super::is_close) {
            return Err(format!("{query} at {steps:?} without {optimization:?}: {difference}"));
        }
        references.push(reference);
    }
    for stage in ["before the last compaction", "after the last compaction"] {
        for (question, reference) in questions.iter().zip(&references) {
            let steps = question.steps(history.complete_to_s);
            for (way, source, query) in [
                ("with one task", &one_task, question.query()),
                ("with 32 tasks", &many_tasks, question.query()),
                ("with 32 tasks", &many_tasks, question.query_of_label_sets()),
                ("with other nodes", &with_others, question.query()),
                ("with other nodes", &with_others, question.query_of_label_sets()),
                ("with five cores", &five_cores, question.query()),
                ("in another view", &one_task, question.query_in_other_view()),
            ] {
                let answer = ask(source, &query, steps).await;
                let is_identical = |a: f64, b: f64| a.to_bits() == b.to_bits();
                if let Some(difference) = difference(&answer, reference, is_identical) {
                    return Err(format!("{query} at {steps:?} {way}, {stage}: {difference}"));
                }
            }
            let query = question.query();
            for (way, answer) in [
                ("for two tenants", ask_with_another_tenant(&five_cores, &query, steps).await),
                ("by a pattern", ask(&five_cores, &question.query_by_pattern(), steps).await),
            ] {
                if let Some(difference) = difference(&answer, reference, super::is_close) {
                    return Err(format!("{query} at {steps:?} {way}, {stage}: {difference}"));
                }
            }
        }
        outcome.world.compact().await;
    }
    Ok(())
}

/// Aggregations of counters are computed from deltas too, but keep Prometheus's semantics.
async fn check_counters(history: &History, questions: &[Question]) -> Result<(), String> {
    let outcome = history.apply().await;
    let source = outcome.source(3);
    let with_others = OtherCores::losing_requests(&source);
    for question in questions {
        let Some(query) = question.query_of_counters() else { continue };
        let steps = question.steps(history.complete_to_s);
        let reference = ask_engine(&like_prometheus(), &source, &query, steps).await;
        for source in [&source, &with_others] {
            let answer = ask(source, &query, steps).await;
            if let Some(difference) = difference(&answer, &reference, super::is_close) {
                return Err(format!("{query} at {steps:?}: {difference}"));
            }
        }
    }
    Ok(())
}

/// Describes the first difference between two answers.
fn difference(
    answer: &QueryResult,
    reference: &QueryResult,
    is_same: impl Fn(f64, f64) -> bool,
) -> Option<String> {
    let [found, wanted] = [answer, reference].map(|answer| {
        let mut points = Vec::new();
        for series in matrix(answer) {
            for (time, value) in &series.points {
                points.push((series.labels.to_string(), (*time - MIDNIGHT).as_ms(), *value));
            }
        }
        points
    });
    let differs = |index: &usize| match (found.get(*index), wanted.get(*index)) {
        (Some(a), Some(b)) => (&a.0, a.1) != (&b.0, b.1) || !is_same(a.2, b.2),
        _ => true,
    };
    if let Some(index) = (0..found.len().max(wanted.len())).find(differs) {
        return Some(format!("{:?}, not {:?}", found.get(index), wanted.get(index)));
    }
    (answer.warnings != reference.warnings)
        .then(|| format!("the warnings are {:?}, not {:?}", answer.warnings, reference.warnings))
}
