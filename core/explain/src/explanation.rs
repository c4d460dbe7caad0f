//! Explains the changes in one service: the incidents that affect it, and the labels that account
//! for each change of its requests.

use std::collections::BTreeSet;

use futures::future::BoxFuture;
use serde::Serialize;
use tributary_query::source::SourceError;
use ts_rs::TS;

use crate::causes::{Cause, Question};
use crate::change::{ChangeKind, Detector};
use crate::graph::{Call, CallSummary, Graph, Observed};
use crate::graph_reader::{read_graph, read_service};
use crate::incident::{Incident, incidents};
use crate::reader::{Period, Reader};

#[derive(Debug, Default, Serialize, TS)]
pub struct Explanation {
    /// How far back the earlier period is, in milliseconds. `None` if there is no older data.
    pub offset: Option<i64>,
    /// All requests in the period.
    pub requests: f64,
    pub incidents: Vec<Incident>,
    pub causes: Vec<Cause>,
    /// The calls from and to the service.
    pub calls: Vec<CallSummary>,
}

/// Without a service, the explanation has the incidents of all, and no causes. Without an offset,
/// each change is compared from when it began. With one, the whole period is.
pub fn explain<'a>(
    reader: &'a Reader<'a>,
    service: Option<&'a str>,
    period: Period,
    offset_ms: Option<i64>,
) -> BoxFuture<'a, Result<Explanation, SourceError>> {
    Box::pin(async move {
        let graph = read_graph(reader, service, period, offset_ms).await?;
        let is_meant = |name: &String| service.is_none_or(|service| service == name);
        let calls = graph
            .calls
            .iter()
            .filter(|call| is_meant(&call.caller.name) || is_meant(&call.callee.name));
        let incidents = incidents(reader, &graph, |incident| {
            incident.services.iter().chain([&incident.root]).any(is_meant)
        })
        .await?;
        let own = explain_requests(reader, &graph, service, offset_ms.map(|_| period)).await?;
        Ok(Explanation { incidents, calls: calls.map(Call::summary).collect(), ..own })
    })
}

/// The same without incidents and calls, for which the service's neighbours have to be read.
pub fn explain_alone<'a>(
    reader: &'a Reader<'a>,
    service: &'a str,
    period: Period,
    offset_ms: Option<i64>,
) -> BoxFuture<'a, Result<Explanation, SourceError>> {
    Box::pin(async move {
        let graph = read_service(reader, service, period, offset_ms).await?;
        explain_requests(reader, &graph, Some(service), offset_ms.map(|_| period)).await
    })
}

/// The incidents that go on at the end of a period, and affect any of these services. One search
/// serves all of them.
pub fn ongoing_incidents<'a>(
    reader: &'a Reader<'a>,
    services: &'a BTreeSet<String>,
    period: Period,
) -> BoxFuture<'a, Result<Vec<Incident>, SourceError>> {
    Box::pin(async move {
        let only = if services.len() == 1 { services.first().map(String::as_str) } else { None };
        let graph = read_graph(reader, only, period, None).await?;
        incidents(reader, &graph, |incident| {
            incident.until.is_none() && !incident.services.is_disjoint(services)
        })
        .await
    })
}

/// The requests of all services or of one, and the causes of that one's changes. `whole` is the
/// period that is compared with the earlier one, if there is one.
async fn explain_requests(
    reader: &Reader<'_>,
    graph: &Graph,
    service: Option<&str>,
    whole: Option<Period>,
) -> Result<Explanation, SourceError> {
    let services = graph.services.iter().filter(|(name, _)| service.is_none_or(|own| own == *name));
    let counts = services.flat_map(|(_, observed)| &observed.now.requests);
    let requests = counts.fold(0.0, |sum, count| sum + count);
    let mut causes = Vec::<Cause>::new();
    if let Some((service, observed)) = service.and_then(|own| graph.services.get_key_value(own)) {
        let whole = graph.offset_ms.and(whole);
        for question in questions(graph, observed, whole, reader.complete_to_ms) {
            if question.now.length_ms() > 0
                && causes.iter().all(|cause| cause.kind != question.kind)
            {
                causes.extend(question.ask_service(reader, service).await?);
            }
        }
    }
    Ok(Explanation { offset: graph.offset_ms, requests, causes, ..Explanation::default() })
}

/// `whole` is the period that is compared, unless each change has its own.
fn questions(
    graph: &Graph,
    observed: &Observed,
    whole: Option<Period>,
    complete_to_ms: i64,
) -> Vec<Question> {
    let timeline = graph.timeline;
    let Observed { now, earlier, changes } = observed;
    let detector = Detector { timeline, now, earlier: earlier.as_ref() };
    let question = |kind, slower_than_ms, start_ms: i64, end_ms: i64| {
        let mut later = whole.unwrap_or(Period { start_ms, end_ms });
        if kind == ChangeKind::Traffic {
            // Numbers of requests can be compared only between periods that have all their data.
            let known_ms = later.start_ms - timeline.time_ms(now.active().start + 1);
            let known_ms = if graph.offset_ms.is_some() { later.length_ms() } else { known_ms };
            later.end_ms = later.end_ms.min(complete_to_ms).min(later.start_ms + known_ms);
        }
        // The change may have begun in the step before its first one.
        let gap_ms = if kind == ChangeKind::Traffic { 0 } else { timeline.step_ms };
        let earlier = later.earlier_by(graph.offset_ms.unwrap_or(later.length_ms() + gap_ms));
        Question {
            kind,
            slower_than_ms,
            now: later,
            earlier,
            seen_share: detector.seen_share(kind),
        }
    };
    let mut questions = Vec::new();
    for change in changes {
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
    // The failures of a small part may not stand out among those of the whole service. Then it is
    // unknown when they began.
    if now.failures.iter().any(|failures| *failures > 0.0)
        && questions.iter().all(|question| question.kind != ChangeKind::Failures)
    {
        let active = now.active();
        let longest = if earlier.is_some() { timeline.steps() } else { active.len() / 2 };
        let lengths = if whole.is_some() { &[longest][..] } else { &[active.len() / 3, longest] };
        for steps in lengths {
            let [start_ms, end_ms] =
                [active.end.saturating_sub(*steps), active.end].map(|step| timeline.time_ms(step));
            questions.push(question(ChangeKind::Failures, None, start_ms, end_ms));
        }
    }
    questions
}
