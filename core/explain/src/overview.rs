//! All services, those with a change first.

use serde::Serialize;
use tributary_proto::DAY_MS;
use tributary_query::source::SourceError;

use crate::change::{Change, ChangeKind, Detector, MISSED_COUNT};
use crate::history::{Comparison, HOUR_MS, History};
use crate::reader::{Period, Reader, by};

/// A service that had requests in fewer hours of the last day is a job, for which silence is usual.
const HOURS_OF_A_SERVICE: usize = 6;
/// The number of silent services whose last minute is looked up. For the others the hour has to do.
const MAX_LOOKUPS: usize = 20;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    pub start: i64,
    pub end: i64,
    pub step: i64,
    /// How far back the earlier period is. `None` if there is no older data.
    pub offset: Option<i64>,
    pub complete_to: i64,
    pub services: Vec<Service>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    pub service: String,
    pub requests: f64,
    /// The number of spans from which the requests were counted. It is less than that of the requests if they were sampled.
    pub seen_spans: f64,
    pub failures: f64,
    pub p95_ms: Option<f64>,
    /// The requests in each step.
    pub counts: Vec<f64>,
    pub last_seen: i64,
    pub changes: Vec<Change>,
}

/// All times are in milliseconds.
pub async fn overview(reader: &Reader<'_>, period: Period) -> Result<Overview, SourceError> {
    let comparison = Comparison::read(reader, period, None).await?;
    let Comparison { timeline, offset_ms, now, earlier } = &comparison;
    let mut services = silent_services(reader, &comparison).await?;
    for (name, now) in now {
        let changes = Detector { timeline: *timeline, now, earlier: earlier.get(name) }.changes();
        services.push(Service::new(name.clone(), now, timeline.time_ms(now.active().end), changes));
    }
    let weight = |service: &Service| {
        let goes_on = |change: &&Change| change.until_ms.is_none();
        let score = |change: &Change| {
            if change.kind == ChangeKind::Traffic { change.score.ln() } else { change.score }
        };
        let is_stopped = service.changes.iter().any(|change| change.kind == ChangeKind::Stopped);
        (
            is_stopped,
            service.changes.iter().filter(goes_on).map(score).sum::<f64>() as u64,
            service.changes.len(),
        )
    };
    services.sort_by(|a, b| weight(b).cmp(&weight(a)).then_with(|| a.service.cmp(&b.service)));
    let (Period { start_ms: start, end_ms: end }, complete_to) =
        (timeline.period, timeline.time_ms(timeline.complete));
    Ok(Overview { start, end, step: timeline.step_ms, offset: *offset_ms, complete_to, services })
}

impl Service {
    fn new(service: String, history: &History, last_seen: i64, changes: Vec<Change>) -> Self {
        let [requests, failures] = [&history.requests, &history.failures]
            .map(|counts| counts.iter().fold(0.0, |sum, count| sum + count));
        let (p95_ms, counts) = (history.p95_ms, history.requests.clone());
        let seen_spans = (requests * (1.0 - history.unseen)).round();
        Service { service, requests, seen_spans, failures, p95_ms, counts, last_seen, changes }
    }
}

/// The services that stopped within a day before the period.
async fn silent_services(
    reader: &Reader<'_>,
    comparison: &Comparison,
) -> Result<Vec<Service>, SourceError> {
    let Comparison { timeline, offset_ms, now, earlier } = comparison;
    if timeline.period.length_ms() > DAY_MS || timeline.complete == 0 {
        return Ok(Vec::new());
    }
    let (service, start_ms) = (&*reader.naming.service, timeline.period.start_ms);
    let end_ms = (start_ms + HOUR_MS - 1).div_euclid(HOUR_MS) * HOUR_MS;
    let days = Period { start_ms: end_ms - 2 * DAY_MS, end_ms };
    let nothing = History { requests: vec![0.0; timeline.steps()], ..History::default() };
    let mut silent = Vec::new();
    for (labels, mut before) in reader.count_other_services(now.keys(), days, HOUR_MS).await? {
        let requests = before.split_off(24);
        let paused_yesterday = requests[0] == 0.0 && before.iter().any(|requests| *requests > 0.0);
        let (name, hours) =
            (reader.service_of(&labels), History { requests, ..History::default() });
        let active_hours = hours.requests.iter().filter(|requests| **requests > 0.0).count();
        let is_usual = offset_ms.is_some_and(|offset_ms| offset_ms >= DAY_MS)
            && !earlier.contains_key(&name)
            && active_hours < HOURS_OF_A_SERVICE;
        if now.contains_key(&name) || active_hours == 0 || is_usual || paused_yesterday {
            continue;
        }
        let end_ms = end_ms - DAY_MS + hours.active().end as i64 * HOUR_MS;
        let mut since_ms = end_ms.min(start_ms);
        if silent.len() < MAX_LOOKUPS {
            let hour = Period { start_ms: end_ms - HOUR_MS, end_ms };
            for (_, requests) in
                reader.count(&[reader.calls(), (service, &name)], by(&[]), hour, 60_000).await?
            {
                since_ms = hour.start_ms
                    + History { requests, ..History::default() }.active().end as i64 * 60_000;
            }
        }
        let usual = hours.requests.iter().sum::<f64>() / (active_hours * 3600) as f64;
        let (kind, score) =
            (ChangeKind::Stopped, usual * timeline.seconds(&(0..timeline.complete)));
        let change =
            Change { kind, since_ms, until_ms: None, now: 0.0, usual, slower_than_ms: None, score };
        // A service with a request now and then has not stopped.
        let changes = Vec::from_iter((score >= MISSED_COUNT).then_some(change));
        silent.push(Service::new(name, &nothing, since_ms, changes));
    }
    Ok(silent)
}
