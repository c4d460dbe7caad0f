//! Scan statistic: searches the set of up to three labels whose requests account for a change. No
//! IO.
//!
//! A **row** has the requests of one combination of labels, and counts some of them: the slow ones,
//! or those that fail with one outcome. Each set of labels gets Kulldorff's scan statistic for the
//! rows that it selects, less a penalty for each label. The search scores all single labels, and
//! then extends the best sets by one label at a time.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use tributary_model::Labels;

use crate::statistics::{Share, surprise};

const MAX_LABELS: usize = 3;
/// The penalty that is subtracted from a label set's score for each of its labels. So a further
/// label is added only if it raises the score by more than this.
const PENALTY: f64 = 3.0;
/// The beam width: the number of label sets that are extended by a further label.
const BEAM: usize = 12;
/// The factor by which a count may exceed the expected one through normal variation. An increase up
/// to it is never reported as a cause.
const DRIFT: f64 = 1.4;
/// The log-likelihood ratio that an increase needs to be reported if it is in all requests, so that
/// no label selects it.
const LEAST_SCORE: f64 = 4.0;
/// The amount by which each label of a cause raises the log-likelihood ratio that it needs to be
/// reported.
const SCORE_PER_LABEL: f64 = 2.0;
/// The weight, in requests, of the prior that smooths the earlier share of failed or slow requests
/// of a label set. A label set with far fewer earlier requests is expected to behave like its
/// operation or its service.
const PRIOR_REQUESTS: f64 = 2000.0;
/// The requests that some labels select count as new if their share of the traffic in the earlier
/// period was less than this fraction of their share now. Their own earlier failures or slow
/// requests then do not raise the expected count.
const ESTABLISHED: f64 = 0.25;

pub(crate) type Label<'a> = (&'a str, &'a str);

pub(crate) struct Row<'a> {
    pub(crate) labels: &'a Labels,
    /// The labels that tell how the failed requests of this row ended, such as the status code of
    /// an HTTP response.
    pub(crate) outcome: &'a Labels,
    pub(crate) now: Share,
    pub(crate) earlier: Share,
    pub(crate) expected: f64,
}

/// The result of the search: the labels that account for a change. There are none if the change is
/// in all requests alike.
pub(crate) struct Found<'a> {
    pub(crate) labels: Vec<Label<'a>>,
    /// Further labels that all requests of the cause have, and others do not.
    pub(crate) implied: Vec<Label<'a>>,
    /// The part of the whole change that the cause accounts for.
    pub(crate) share: f64,
}

#[derive(Clone)]
struct Set<'a> {
    labels: Vec<Label<'a>>,
    rows: Vec<u32>,
    score: f64,
}

impl<'a> Row<'a> {
    pub(crate) fn has(&self, label: Label<'_>) -> bool {
        self.all_labels().any(|own| own == label)
    }

    fn all_labels(&self) -> impl Iterator<Item = Label<'a>> + use<'a> {
        self.labels.iter().chain(self.outcome.iter())
    }
}

/// Finds the labels whose requests have a higher share of failed or slow ones than in the earlier
/// period. `None` if no rise is significant. `operation` is the name of the label with the span
/// name.
pub(crate) fn higher_share<'a>(rows: &mut [Row<'a>], operation: &str) -> Option<Found<'a>> {
    set_expected(rows, operation);
    let best = search(rows, operation, |_, _| true);
    // The expected count comes from an earlier one, which varies by chance too, and more so if
    // there were fewer requests.
    let now = sum(rows, |row| row.now.total);
    let earlier = sum(rows, |row| row.earlier.total);
    let ratio = (earlier / now).min(1.0);
    let (count, expected) = totals(rows, &best.rows);
    // Smoothing expects too little of a small part that has always been bad.
    let members = || best.rows.iter().map(|index| &rows[*index as usize]);
    let own = Share {
        count: members().map(|row| row.earlier.count).sum(),
        total: members().map(|row| row.earlier.total).sum(),
    };
    let requests: f64 = members().map(|row| row.now.total).sum();
    let is_established = own.total / earlier >= ESTABLISHED * requests / now;
    let expected = if is_established { expected.max(own.value() * requests) } else { expected };
    let score = Share { count, total: 1.0 }
        .exceeds(Share { count: DRIFT * expected * ratio, total: ratio }, 1.0);
    (score >= LEAST_SCORE + SCORE_PER_LABEL * best.labels.len() as f64).then(|| found(rows, best))
}

/// Finds the labels whose number of requests is above the expected one, while that of all other
/// rows together is as expected. So a new version that only takes over the requests of the old one
/// is not reported.
pub(crate) fn higher_count<'a>(rows: &[Row<'a>], operation: &str) -> Found<'a> {
    let all_count = sum(rows, |row| row.now.count);
    let all_expected = sum(rows, |row| row.expected);
    let rest_is_usual = |count: f64, expected: f64| {
        let [now, usual] =
            [all_count - count, all_expected - expected].map(|count| Share { count, total: 1.0 });
        now.exceeds(usual, DRIFT).max(usual.exceeds(now, DRIFT)) < LEAST_SCORE
    };
    found(rows, search(rows, operation, rest_is_usual))
}

/// Sets each row's expected number of failed or slow requests from their share in the earlier
/// period. Since new versions have no earlier requests, that share is smoothed toward the share of
/// the row's operation, and that toward the service's.
fn set_expected(rows: &mut [Row<'_>], operation: &str) {
    let mut sums = HashMap::<_, Share>::new();
    for row in &*rows {
        for key in [(row.outcome, None), (row.outcome, Some(row.labels.get(operation)))] {
            let sum = sums.entry(key).or_default();
            sum.count += row.earlier.count;
            sum.total += row.earlier.total;
        }
    }
    let smooth = |own: Share, usual: f64| {
        (own.count + PRIOR_REQUESTS * usual) / (own.total + PRIOR_REQUESTS)
    };
    for row in rows {
        let service = sums[&(row.outcome, None)];
        let operation_share = sums[&(row.outcome, Some(row.labels.get(operation)))];
        let usual = smooth(
            row.earlier,
            smooth(operation_share, (service.count + 1.0) / (service.total + 1.0)),
        );
        row.expected = row.now.total * usual;
    }
}

/// Finds the label set with the highest score by beam search. `may_be_cause` gets the count of a
/// set and its expected count, and can rule the set out.
fn search<'a>(
    rows: &[Row<'a>],
    operation: &str,
    may_be_cause: impl Fn(f64, f64) -> bool,
) -> Set<'a> {
    let score = |members: &[u32], labels: usize| {
        let (count, expected) = totals(rows, members);
        // Half a request keeps the score finite for labels that are new.
        let expected = if expected > 0.0 { expected } else { 0.5 };
        (count > expected && may_be_cause(count, expected))
            .then(|| surprise(count, expected) - PENALTY * labels as f64)
    };
    let current = current(rows);
    // All rows together have the penalty of one label. So a label wins if the other rows are as
    // expected.
    let mut best =
        Set { labels: Vec::new(), score: score(&current, 1).unwrap_or(0.0), rows: current };
    let mut beam = vec![best.clone()];
    for size in 1..=MAX_LABELS {
        // Labels that select the same rows are one cause, which is named by the operation if that
        // is among them.
        let mut sets = BTreeMap::new();
        for set in &beam {
            let mut parts = HashMap::<_, Vec<u32>>::new();
            for index in &set.rows {
                for label in rows[*index as usize].all_labels() {
                    parts.entry(label).or_default().push(*index);
                }
            }
            let mut parts: Vec<_> =
                parts.into_iter().filter(|(_, part)| part.len() < set.rows.len()).collect();
            parts.sort_unstable_by_key(|(label, _)| (label.0 != operation, *label));
            for (label, part) in parts {
                if let Some(score) = score(&part, size) {
                    sets.entry(part)
                        .or_insert_with(|| ([&set.labels[..], &[label]].concat(), score));
                }
            }
        }
        beam =
            sets.into_iter().map(|(rows, (labels, score))| Set { labels, rows, score }).collect();
        beam.sort_by(|a, b| b.score.total_cmp(&a.score));
        beam.truncate(BEAM);
        best = beam.first().filter(|first| first.score > best.score).cloned().unwrap_or(best);
    }
    best
}

fn found<'a>(rows: &[Row<'a>], set: Set<'a>) -> Found<'a> {
    let common = |members: &[u32]| {
        let mut members = members.iter().map(|index| &rows[*index as usize]);
        let mut labels: BTreeSet<_> =
            members.next().into_iter().flat_map(Row::all_labels).collect();
        for row in members {
            labels.retain(|label| row.has(*label));
        }
        labels
    };
    let current = current(rows);
    let distinctive = &common(&set.rows) - &common(&current);
    // A new version has no earlier requests to compare with. Other labels may select the same ones.
    let has_all = |row: &Row<'_>, labels: &[Label<'_>]| labels.iter().all(|label| row.has(*label));
    let is_old = |labels: &[Label<'_>]| {
        rows.iter().any(|row| row.earlier.total > 0.0 && has_all(row, labels))
    };
    let old: Vec<_> = distinctive.iter().copied().filter(|label| is_old(&[*label])).collect();
    let selected = current.iter().filter(|index| has_all(&rows[**index as usize], &old)).count();
    let labels = if !is_old(&set.labels) && is_old(&old) && selected == set.rows.len() {
        old
    } else {
        set.labels
    };
    let implied = distinctive.into_iter().filter(|label| !labels.contains(label)).collect();
    let [own, whole] = [&set.rows, &current]
        .map(|members| totals(rows, members))
        .map(|(count, expected)| count - expected);
    let share = if own > 0.0 { own / own.max(whole) } else { 1.0 };
    Found { labels, implied, share }
}

fn current(rows: &[Row<'_>]) -> Vec<u32> {
    (0..)
        .zip(rows)
        .filter(|(_, row)| row.now.total + row.expected > 0.0)
        .map(|(index, _)| index)
        .collect()
}

/// Returns the sum of the counts of the rows with these indexes, and that of their expected counts.
fn totals(rows: &[Row<'_>], members: &[u32]) -> (f64, f64) {
    let mut count = 0.0;
    let mut expected = 0.0;
    for index in members {
        let row = &rows[*index as usize];
        count += row.now.count;
        expected += row.expected;
    }
    (count, expected)
}

fn sum(rows: &[Row<'_>], field: impl Fn(&Row<'_>) -> f64) -> f64 {
    rows.iter().map(field).sum()
}
