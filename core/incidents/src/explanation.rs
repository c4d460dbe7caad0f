//! Explains the changes in one service: the incidents that affect it, and the labels that account
//! for each change of its requests.

use std::cmp::Reverse;

use futures::future::{BoxFuture, try_join};
use serde::Serialize;
use tributary_model::Family;
use tributary_query::HistogramSeries;
use tributary_query::source::SourceError;
use tributary_time::{Millis, Timestamp};
use ts_rs::TS;

use crate::aggregates::TotalsReader;
use crate::causes::{Cause, Question};
use crate::change::{ChangeKind, STEP};
use crate::incident::{Incident, Record};
use crate::offset::choose_offset;
use crate::overview::{changes, read_requests, selected};
use crate::reader::{Period, Reader, Scope, by};
use crate::subject::Slice;
use crate::timeline::Timeline;
use crate::totals::{Compared, Totals};

#[derive(Debug, Default, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Explanation {
    /// How far back the earlier period for comparisons lies, in milliseconds. Unless the request
    /// gives an offset, it is a week, a day or an hour, depending on where there is data.
    pub offset: Option<i64>,
    /// All requests in the period.
    pub requests: f64,
    pub incidents: Vec<Incident>,
    pub causes: Vec<Cause>,
}

/// Explains the changes of a service in a period. Without a service, the explanation has the
/// incidents of all services, and no causes. Without an offset, each recorded change is compared
/// with the time just before it. With one, the whole period is compared with the earlier one.
/// `service` may also be the id of an incident, which stands for its service and its period.
pub fn explain<'a>(
    reader: &'a Reader<'a>,
    service: Option<&'a str>,
    period: Period,
    given_offset: Option<Millis>,
    records: &'a [Record],
) -> BoxFuture<'a, Result<Explanation, SourceError>> {
    let mut incidents = records.iter().map(|record| &record.incident);
    let named = incidents.find(|incident| Some(&*incident.id) == service);
    let service = named.map(|incident| &*incident.service).or(service);
    let period = named.map_or(period, |Incident { since, until, .. }| Period {
        start: *since,
        end: until.unwrap_or(period.end).max(*since + STEP),
    });
    Box::pin(async move {
        let timeline = Timeline::covering(period, reader.complete_to);
        let services: Vec<_> = service.into_iter().collect();
        let (series, offset) = try_join(
            Box::pin(read_requests(reader, service, timeline)),
            Box::pin(choose_offset(reader, timeline, given_offset, &services)),
        )
        .await?;
        let steps = sum_by_step(reader, &series, timeline.steps());
        let total: Totals = steps.iter().copied().sum();
        let mut records = selected(records, reader, service, period);
        let mut causes = Vec::<Cause>::new();
        if let Some(service) = service {
            let questions = match (offset, given_offset) {
                (Some(offset), Some(_)) => {
                    questions_about_offset(reader, service, period, offset).await?
                }
                _ => {
                    let mut questions =
                        questions_about_changes(reader, service, &records, period, total);
                    questions.extend(questions_about_hidden_failures(timeline, &steps, offset));
                    questions
                }
            };
            for question in questions {
                if question.now.length() > Millis::ZERO
                    && causes.iter().all(|cause| cause.kind != question.kind)
                {
                    causes.extend(question.ask_service(reader, service, &Slice::default()).await?);
                }
            }
        }
        let mut incidents: Vec<_> = records.iter().map(|record| record.incident.clone()).collect();
        if let Some(service) = service
            && named.is_none()
        {
            records.sort_by_key(|record| {
                (!record.is_ongoing(), Reverse(record.weight_in(service) as u64))
            });
            incidents = records.iter().map(|record| record.for_service(service)).collect();
        }
        Ok(Explanation {
            offset: offset.map(Millis::as_ms),
            requests: total.requests,
            incidents,
            causes,
        })
    })
}

/// Prepares a search for the responsible labels (a `Question`) for each recorded change in a
/// service's requests. `total` has all requests of the period.
fn questions_about_changes(
    reader: &Reader<'_>,
    service: &str,
    records: &[&Record],
    period: Period,
    total: Totals,
) -> Vec<Question> {
    let own = changes(records, reader, period).remove(&(service.into(), None));
    let questions = own.into_iter().flatten().map(|change| {
        let mut end = change.until.unwrap_or(Timestamp::MAX).min(period.end);
        if matches!(change.kind, ChangeKind::Traffic | ChangeKind::Stopped) {
            end = end.min(reader.complete_to);
        }
        let now = Period { start: change.since, end };
        Question::for_change(change.kind, now, Compared { now: total, usual: total })
    });
    questions.collect()
}

/// Prepares searches for the labels of failures that are not recorded as a change. The failures of
/// a small part of a service may not stand out in its total. It is then unknown when they began, so
/// two periods of different lengths are tried.
fn questions_about_hidden_failures(
    timeline: Timeline,
    steps: &[Totals],
    offset: Option<Millis>,
) -> Vec<Question> {
    let total: Totals = steps.iter().copied().sum();
    if total.failures <= 0.0 {
        return Vec::new();
    }
    let has_requests = |step: &Totals| step.requests > 0.0;
    let Some(first) = steps.iter().position(has_requests) else { return Vec::new() };
    let Some(last) = steps.iter().rposition(has_requests) else { return Vec::new() };
    let end_step = last + 1;
    let longest = if offset.is_some() { steps.len() } else { (end_step - first) / 2 };
    let questions = [(end_step - first) / 3, longest].map(|length| {
        let [start, end] =
            [end_step.saturating_sub(length), end_step].map(|step| timeline.time(step));
        let now = Period { start, end };
        let earlier = now.earlier_by(offset.unwrap_or(now.length() + timeline.step));
        Question {
            kind: ChangeKind::Failures,
            now,
            earlier,
            seen_share: total.seen_share_of_failures(),
        }
    });
    questions.into()
}

/// Compares a service's requests in a period with those `offset` earlier. Prepares a search for the
/// responsible labels if there are failures, one if latency is higher, and one if traffic differs.
async fn questions_about_offset(
    reader: &Reader<'_>,
    service: &str,
    period: Period,
    offset: Millis,
) -> Result<Vec<Question>, SourceError> {
    let scope = Scope::requests(Family::Spans).with(&reader.naming.service, service);
    let read = async |period: Period| {
        let grouping = by(&[&reader.naming.status]);
        let series = reader.latencies(&scope, grouping, period, period.length()).await?;
        Ok::<_, SourceError>(sum_by_step(reader, &series, 1)[0].lasting(period.length()))
    };
    let earlier = period.earlier_by(offset);
    let (now, usual) = try_join(read(period), read(earlier)).await?;
    let totals = Compared { now, usual };
    // Numbers of requests can be compared only between periods that have all their data.
    let is_complete = period.end <= reader.complete_to;
    let differences = [
        (ChangeKind::Failures, now.failures > 0.0),
        (ChangeKind::Slow, totals.is_slower()),
        (ChangeKind::Traffic, is_complete && (totals.is_busier() || totals.is_quieter())),
    ];
    Ok(differences
        .into_iter()
        .filter(|(_, differs)| *differs)
        .map(|(kind, _)| Question {
            now: period,
            earlier,
            ..Question::for_change(kind, period, totals)
        })
        .collect())
}

fn sum_by_step(reader: &Reader<'_>, all_series: &[HistogramSeries], steps: usize) -> Vec<Totals> {
    let mut sums = vec![Totals::default(); steps];
    let mut totals = TotalsReader::default();
    for series in all_series {
        for (step, step_totals) in totals.steps(reader, series) {
            sums[*step] += *step_totals;
        }
    }
    sums
}
