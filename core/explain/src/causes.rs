//! Names the labels that account for each change of one service, in exact counts.

use std::collections::BTreeMap;
use std::fmt;

use futures::future::try_join;
use serde::Serialize;
use tokio::task::spawn_blocking;
use tributary_model::{Labels, Naming};
use tributary_query::source::{Grouping, SourceError};

use crate::change::{ChangeKind, Detector};
use crate::history::{Comparison, History, Slow};
use crate::reader::{FAILED, Period, Reader};
use crate::scan::{self, Found, Label, Row};
use crate::statistics::Share;

/// The most frequent outcomes of failures are told apart. All others count as one without labels.
const MAX_OUTCOMES: usize = 8;

#[derive(Debug, Default, Serialize)]
pub struct Explanation {
    /// How far back the earlier period is, in milliseconds. `None` if there is no older data.
    pub offset: Option<i64>,
    /// All requests in the period.
    pub requests: f64,
    pub causes: Vec<Cause>,
}

/// All times are in milliseconds. For traffic, the counts are those of all requests.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cause {
    pub kind: ChangeKind,
    pub start: i64,
    pub end: i64,
    pub earlier_start: i64,
    pub earlier_end: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slower_than_ms: Option<f64>,
    /// Empty if the change is everywhere.
    pub labels: Labels,
    /// Further labels that all these requests have.
    pub implied: Labels,
    /// Labels that only the failures have.
    pub outcome: Labels,
    /// The part of the whole change that the cause accounts for.
    pub share: f64,
    pub count: f64,
    pub requests: f64,
    pub earlier_count: f64,
    pub earlier_requests: f64,
    /// Whether the counts are estimated from sampled spans.
    pub is_estimated: bool,
    /// All of it as a sentence.
    pub text: String,
}

/// What is to be explained.
#[derive(Clone, Copy)]
struct Question {
    kind: ChangeKind,
    slower_than_ms: Option<f64>,
    now: Period,
    earlier: Period,
    /// The share of the counted requests that were seen.
    seen_share: f64,
}

/// The requests of one period, by their labels without those of the outcome.
type Table = BTreeMap<Labels, Requests>;

#[derive(Default)]
struct Requests {
    all: f64,
    /// The failed or the slow ones, by the labels of their outcome.
    counted: BTreeMap<Labels, f64>,
}

/// Explains the changes of the one service that the reader selects. Without an offset, each change is compared from when it began. With one,
/// the whole period is.
pub async fn explain(
    reader: &Reader<'_>,
    period: Period,
    offset_ms: Option<i64>,
) -> Result<Explanation, SourceError> {
    let comparison = Comparison::read(reader, period, offset_ms).await?;
    let (timeline, earlier) = (comparison.timeline, comparison.earlier.values().next());
    let mut explanation = Explanation { offset: comparison.offset_ms, ..Explanation::default() };
    let Some(now) = comparison.now.values().next() else { return Ok(explanation) };
    explanation.requests = now.requests.iter().sum();
    let detector = Detector { timeline, now, earlier };
    let question = |kind, slower_than_ms: Option<f64>, start_ms: i64, end_ms: i64| {
        let slow = now.slow.iter().find(|slow| Some(slow.bound_ms()) == slower_than_ms);
        let mut later = if offset_ms.is_some() { period } else { Period { start_ms, end_ms } };
        if kind == ChangeKind::Traffic {
            // Numbers of requests can be compared only between periods that have all their data.
            let known_ms = later.start_ms - timeline.time_ms(now.active().start + 1);
            let known_ms =
                if comparison.offset_ms.is_some() { later.length_ms() } else { known_ms };
            later.end_ms = later.end_ms.min(reader.complete_to_ms).min(later.start_ms + known_ms);
        }
        // The change may have begun in the step before its first one.
        let gap_ms = if kind == ChangeKind::Traffic { 0 } else { timeline.step_ms };
        let earlier = later.earlier_by(comparison.offset_ms.unwrap_or(later.length_ms() + gap_ms));
        (
            Question {
                kind,
                slower_than_ms,
                now: later,
                earlier,
                seen_share: detector.seen_share(kind),
            },
            slow,
        )
    };
    let mut questions = Vec::new();
    for change in detector.changes() {
        let (kind, end_ms) = match change.kind {
            ChangeKind::Failures | ChangeKind::Slow => (change.kind, timeline.period.end_ms),
            ChangeKind::Traffic | ChangeKind::Stopped => {
                (ChangeKind::Traffic, timeline.time_ms(timeline.complete))
            }
        };
        questions.push(question(
            kind,
            change.slower_than_ms,
            change.since_ms,
            change.until_ms.unwrap_or(end_ms),
        ));
    }
    // The failures of a small part may not stand out among those of the whole service. Then it is unknown when they began.
    if has_failures(now)
        && questions.iter().all(|(question, _)| question.kind != ChangeKind::Failures)
    {
        let active = now.active();
        let longest = if earlier.is_some() { timeline.steps() } else { active.len() / 2 };
        let lengths =
            if offset_ms.is_some() { &[longest][..] } else { &[active.len() / 3, longest] };
        for steps in lengths {
            let (start, end) = (active.end.saturating_sub(*steps), active.end);
            questions.push(question(
                ChangeKind::Failures,
                None,
                timeline.time_ms(start),
                timeline.time_ms(end),
            ));
        }
    }
    for (question, slow) in questions {
        if question.now.length_ms() <= 0
            || explanation.causes.iter().any(|cause| cause.kind == question.kind)
        {
            continue;
        }
        let (now, earlier) =
            try_join(table(reader, question.now, slow), table(reader, question.earlier, slow))
                .await?;
        // The search takes seconds for a service with very many groups.
        let naming = reader.naming.clone();
        let cause = spawn_blocking(move || question.answer(&now, &earlier, &naming)).await;
        explanation.causes.extend(cause.expect("the search does not panic"));
    }
    Ok(explanation)
}

fn has_failures(history: &History) -> bool {
    history.failures.iter().any(|failures| *failures > 0.0)
}

/// Counts the slow requests of a period, or else the failed ones.
async fn table(
    reader: &Reader<'_>,
    period: Period,
    slow: Option<&Slow>,
) -> Result<Table, SourceError> {
    let (naming, mut table) = (reader.naming, Table::new());
    let grouping = Grouping::Without(vec![naming.service.clone()]);
    let mut add = |labels: &Labels, all: f64, counted: Option<f64>| {
        let (own, outcome) = split(labels, naming);
        let requests = table.entry(own).or_default();
        requests.all += all;
        if let Some(counted) = counted {
            *requests
                .counted
                .entry(if slow.is_some() { Labels::default() } else { outcome })
                .or_default() += counted;
        }
    };
    if let Some(slow) = slow {
        for series in reader.latencies(grouping, period, period.length_ms()).await?.series {
            series.map_total(|histogram| {
                add(
                    &series.labels,
                    histogram.calls(),
                    Some(reader.slower(histogram, slow.bound_ns)),
                );
            });
        }
    } else {
        for (labels, counts) in
            reader.count(&[reader.calls()], grouping, period, period.length_ms()).await?
        {
            add(
                &labels,
                counts[0],
                (counts[0] > 0.0 && labels.get(&naming.status) == Some(FAILED))
                    .then_some(counts[0]),
            );
        }
    }
    table.retain(|_, requests| requests.all > 0.0);
    Ok(table)
}

/// Separates the labels that a request has from its start from those that tell how it ended. All requests with the status code 500 fail,
/// now as before, so their share says nothing.
fn split(labels: &Labels, naming: &Naming) -> (Labels, Labels) {
    let labels = labels.iter().filter(|(name, _)| *name != naming.status);
    let (outcome, own): (Vec<_>, Vec<_>) = labels.partition(|(name, _)| is_outcome(name));
    (Labels::from_pairs(own), Labels::from_pairs(outcome))
}

fn is_outcome(label: &str) -> bool {
    ["status_code", "status_message", "error_type", "exception_type"]
        .iter()
        .any(|end| label.ends_with(end))
}

impl Question {
    fn answer(self, now: &Table, earlier: &Table, naming: &Naming) -> Option<Cause> {
        let is_traffic = self.kind == ChangeKind::Traffic;
        let outcomes = if is_traffic { vec![Labels::default()] } else { frequent_outcomes(now) };
        let share = |requests: Option<&Requests>, outcome: &Labels| {
            let Some(Requests { all, counted }) = requests else { return Share::default() };
            let belongs = |(own, _): &(&Labels, _)| {
                *own == outcome || (outcome.is_empty() && !outcomes.contains(own))
            };
            let count = counted.iter().filter(belongs).fold(0.0, |sum, (_, count)| sum + count);
            Share { count: if is_traffic { *all } else { count }, of: *all }
        };
        let mut rows = Vec::new();
        for labels in now.keys().chain(earlier.keys().filter(|labels| !now.contains_key(labels))) {
            for outcome in &outcomes {
                let [now, earlier] = [now, earlier].map(|table| share(table.get(labels), outcome));
                rows.push(Row { labels, outcome, now, earlier, expected: 0.0 });
            }
        }
        let seen = |Share { count, of }| Share {
            count: count * self.seen_share,
            of: of * self.seen_share,
        };
        let mut seen = Vec::from_iter(rows.iter().map(|row| Row {
            now: seen(row.now),
            earlier: seen(row.earlier),
            ..*row
        }));
        let found = if is_traffic {
            let has_dropped =
                rows.iter().map(|row| row.now.count - row.earlier.count).sum::<f64>() < 0.0;
            for row in &mut seen {
                if has_dropped {
                    std::mem::swap(&mut row.now, &mut row.earlier);
                }
                row.expected = row.earlier.count;
            }
            scan::higher_count(&seen, &naming.span_name)
        } else {
            scan::higher_share(&mut seen, &naming.span_name)?
        };
        Some(self.cause(&rows, found))
    }

    fn cause(self, rows: &[Row<'_>], Found { labels, implied, share }: Found<'_>) -> Cause {
        let is_selected = |row: &&Row<'_>| labels.iter().all(|label| row.has(*label));
        let (mut now, mut earlier, mut previous) = (Share::default(), Share::default(), None);
        for row in rows.iter().filter(is_selected) {
            (now.count, earlier.count) =
                (now.count + row.now.count, earlier.count + row.earlier.count);
            // The rows of all outcomes follow each other, and have the same requests.
            if previous.replace(row.labels) != Some(row.labels) {
                (now.of, earlier.of) = (now.of + row.now.of, earlier.of + row.earlier.of);
            }
        }
        let part = |labels: &[Label<'_>], of_outcome| {
            Labels::from_pairs(
                labels.iter().copied().filter(|(name, _)| is_outcome(name) == of_outcome),
            )
        };
        let mut cause = Cause {
            kind: self.kind,
            start: self.now.start_ms,
            end: self.now.end_ms,
            earlier_start: self.earlier.start_ms,
            earlier_end: self.earlier.end_ms,
            slower_than_ms: self.slower_than_ms,
            labels: part(&labels, false),
            implied: part(&implied, false),
            outcome: part(&[labels, implied].concat(), true),
            share,
            count: now.count,
            requests: now.of,
            earlier_count: earlier.count,
            earlier_requests: earlier.of,
            is_estimated: self.seen_share < 1.0,
            text: String::new(),
        };
        cause.text = cause.to_string();
        cause
    }
}

fn frequent_outcomes(table: &Table) -> Vec<Labels> {
    let mut counts = BTreeMap::<&Labels, f64>::new();
    for (outcome, count) in table.values().flat_map(|requests| &requests.counted) {
        *counts.entry(outcome).or_default() += count;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by(|(_, a), (_, b)| b.total_cmp(a));
    let mut outcomes =
        Vec::from_iter(counts.iter().take(MAX_OUTCOMES).map(|(outcome, _)| (*outcome).clone()));
    if counts.len() > MAX_OUTCOMES && !outcomes.contains(&Labels::default()) {
        outcomes.push(Labels::default());
    }
    outcomes
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match (self.kind, self.slower_than_ms) {
            (ChangeKind::Failures, _) => "additional failures".into(),
            (_, Some(bound_ms)) => format!("additional requests above {bound_ms} ms"),
            _ if self.requests < self.earlier_requests => "missing requests".into(),
            _ => "additional requests".to_owned(),
        };
        let labels = self.labels.iter().chain(self.implied.iter()).chain(self.outcome.iter());
        let labels = Vec::from_iter(labels.map(|(name, value)| format!("{name}={value:?}")));
        match &labels[..] {
            [] => write!(f, "The {what} are spread over all labels: ")?,
            _ => write!(f, "{:.0} % of the {what}: {}: ", 100.0 * self.share, labels.join(", "))?,
        }
        let [count, requests, earlier_count, earlier_requests] =
            [self.count, self.requests, self.earlier_count, self.earlier_requests].map(with_commas);
        if self.is_estimated {
            f.write_str("about ")?;
        }
        match self.kind {
            ChangeKind::Failures | ChangeKind::Slow if self.earlier_requests == 0.0 => {
                write!(
                    f,
                    "{count} of {requests} requests, before there were none with these labels"
                )
            }
            ChangeKind::Failures | ChangeKind::Slow => {
                write!(
                    f,
                    "{count} of {requests} requests, before {earlier_count} of {earlier_requests}"
                )
            }
            ChangeKind::Traffic | ChangeKind::Stopped => {
                write!(f, "{requests} requests, before {earlier_requests}")
            }
        }
    }
}

fn with_commas(count: f64) -> String {
    let mut text = format!("{count:.0}");
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `counts` gives the requests and the failures of each operation and region.
    fn table(version: &str, counts: impl Fn(&str, &str) -> (u32, u32)) -> Table {
        let mut table = Table::new();
        for (operation, region) in
            ["Charge", "Refund", "List"].into_iter().flat_map(|name| [(name, "eu"), (name, "us")])
        {
            let (all, failures) = counts(operation, region);
            let version = if region == "eu" { version } else { "1" };
            let labels = Labels::from_pairs([
                ("span_name", operation),
                ("region", region),
                ("version", version),
            ]);
            let outcome = |code| Labels::from_pairs([("http_status_code", code)]);
            let counted = [(outcome("500"), 3.0), (outcome("503"), failures.into())].into();
            table.insert(labels, Requests { all: all.into(), counted });
        }
        table
    }

    fn answer(kind: ChangeKind, now: &Table) -> Option<String> {
        let period = Period { start_ms: 0, end_ms: 1 };
        let question =
            Question { kind, slower_than_ms: None, now: period, earlier: period, seen_share: 1.0 };
        question
            .answer(now, &table("1", |_, _| (3000, 6)), &Naming::default())
            .map(|cause| cause.text)
    }

    #[test]
    fn failures_are_named_by_the_labels_that_hold_them() {
        let of = |now| answer(ChangeKind::Failures, &now);
        let injected = |operation: &str, region: &str| {
            (3120, if (operation, region) == ("Charge", "eu") { 412 } else { 7 })
        };
        assert_eq!(
            of(table("2", injected)).unwrap(),
            r#"99 % of the additional failures: region="eu", span_name="Charge", version="2", http_status_code="503": 412 of 3,120 requests, before 6 of 3,000"#
        );
        assert_eq!(
            of(table("1", |_, _| (3000, 200))).unwrap(),
            r#"100 % of the additional failures: http_status_code="503": 1,200 of 18,000 requests, before 36 of 18,000"#
        );
        assert_eq!(of(table("2", |_, _| (9000, 22))), None);
    }

    #[test]
    fn a_small_part_that_has_always_failed_is_no_cause() {
        let usual = table("1", |operation, region| {
            if (operation, region) == ("List", "eu") { (300, 100) } else { (90_000, 6) }
        });
        let period = Period { start_ms: 0, end_ms: 1 };
        let question = Question {
            kind: ChangeKind::Failures,
            seen_share: 1.0,
            slower_than_ms: None,
            now: period,
            earlier: period,
        };
        assert!(question.answer(&usual, &usual, &Naming::default()).is_none());
    }

    #[test]
    fn a_version_that_began_at_the_end_of_the_earlier_period_is_a_cause() {
        let broken = |requests| {
            table("2", move |operation, region| {
                (requests, if (operation, region) == ("Charge", "eu") { requests / 2 } else { 0 })
            })
        };
        let mut earlier = broken(20);
        earlier.extend(table("1", |_, _| (3000, 6)));
        let period = Period { start_ms: 0, end_ms: 1 };
        let question = Question {
            kind: ChangeKind::Failures,
            seen_share: 1.0,
            slower_than_ms: None,
            now: period,
            earlier: period,
        };
        let cause = question.answer(&broken(3000), &earlier, &Naming::default()).unwrap();
        assert_eq!((cause.count, cause.requests), (1500.0, 3000.0));
    }

    #[test]
    fn a_new_version_does_not_explain_traffic_but_a_region_does() {
        let of = |now| answer(ChangeKind::Traffic, &now).unwrap();
        assert_eq!(
            of(table("2", |_, _| (9000, 0))),
            "The additional requests are spread over all labels: 54,000 requests, before 18,000"
        );
        assert_eq!(
            of(table("2", |_, region| (if region == "us" { 10 } else { 3000 }, 0))),
            r#"100 % of the missing requests: region="us", version="1": 30 requests, before 9,000"#
        );
    }
}
