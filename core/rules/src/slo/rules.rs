//! Writes the rule file of a tenant's objectives: the share of bad requests over seven windows, and
//! the alerts of Google's SRE workbook.

use serde_json::{Value, json};
use tributary_model::{Family, Metric, NESTED, Naming, Tenant};
use tributary_query::Steps;
use tributary_query::source::Aggregation;
use tributary_reader::{AggregateRequest, EvaluatorMetric, SampleFunction};
use tributary_selection::Matcher;
use tributary_time::{Millis, Timestamp};

use super::{FAILED, Objective, Objectives, ServiceTargets, nanoseconds};
use crate::duration::{format_duration, parse_duration};

/// The rule group of the alerts that send no notifications.
pub(crate) const SILENT_GROUP: &str = "alerts without notifications";
/// The metric with the default threshold of each service whose history has been examined. The
/// evaluator provides it.
pub(crate) const THRESHOLD_METRIC: &str = EvaluatorMetric::DefaultThreshold.name();
/// The size limit, in bytes, for the service names in the matcher of one SLO rule with a derived
/// latency threshold. Further services get further rules.
const LISTED_BYTES: usize = 4 << 10;

/// The windows over which burn rates are recorded. Each entry is a rule group: its name, its
/// interval, and its windows. Long windows are evaluated less often, since they change slowly and
/// take longer to read.
const WINDOWS: [(&str, &str, &[&str]); 2] = [
    ("short windows", "1m", &["5m", "30m", "1h"]),
    ("long windows", "5m", &["2h", "6h", "1d", "3d"]),
];
/// A long and a short window, with the burn rate that both have to exceed.
type WindowPair = (&'static str, &'static str, f64);
/// The burn rate alerts: for each severity, the two pairs of windows of which either raises it.
const ALERTS: [(&str, [WindowPair; 2]); 2] = [
    ("critical", [("1h", "5m", 14.4), ("6h", "30m", 6.0)]),
    ("warning", [("1d", "2h", 3.0), ("3d", "6h", 1.0)]),
];
/// The bad requests that the long window needs for an alert, so that a few of them at a quiet time
/// raise none. Behind a sampler, these are the spans that were seen: one of them may stand for a
/// hundred requests.
const LEAST_BAD_REQUESTS: u32 = 10;

/// An SLO, with the PromQL label matcher that selects the services that have it.
struct Class<T = Objective> {
    objective: T,
    matcher: String,
}

pub(crate) fn rule_file(objectives: &Objectives, naming: &Naming) -> String {
    let silences = classes(objectives, naming, |targets| {
        targets.silent_for.map(|silent_for| (silent_for, targets.notify)).into_iter().collect()
    });
    let mut classes = classes(objectives, naming, |targets| targets.objectives(None));
    // Alerts belong to the position of their rule. So a derived threshold, which may appear at any
    // time, must not move the others.
    classes.extend(derived_classes(objectives, naming));
    let mut groups = Vec::new();
    for (name, interval, windows) in WINDOWS {
        let rules = windows.iter().flat_map(|window| recording_rules(&classes, naming, window));
        groups.push((name, interval, rules.collect::<Vec<_>>()));
    }
    for (name, notify) in [("alerts", true), (SILENT_GROUP, false)] {
        let classes = classes.iter().filter(|class| class.objective.notify == notify);
        let silences = silences.iter().filter(|class| class.objective.1 == notify);
        let silence_alerts =
            silences.map(|class| silence_alert(class.objective.0, &class.matcher, naming));
        groups.push((
            name,
            "1m",
            classes.flat_map(|class| alerts(class, naming)).chain(silence_alerts).collect(),
        ));
    }
    let groups = groups.into_iter().filter(|(.., rules)| !rules.is_empty());
    let groups = groups.map(
        |(name, interval, rules)| json!({ "name": name, "interval": interval, "rules": rules }),
    );
    serde_saphyr::to_string(&json!({ "groups": groups.collect::<Vec<_>>() }))
        .expect("text can be encoded")
}

/// The read of the requests that the SLO rules of the rule group `group` can share, with their burn
/// rate windows. `None` for a rule group of alerts.
pub(crate) fn shared_windows(
    tenant: &Tenant,
    naming: &Naming,
    group: &str,
    time: Timestamp,
) -> Option<(AggregateRequest, Vec<Millis>)> {
    let (.., windows) = WINDOWS.iter().find(|(name, ..)| *name == group)?;
    let ranges = windows.iter().map(|window| parse_duration(window).expect("it is valid"));
    let request = AggregateRequest {
        tenant: tenant.clone(),
        matchers: vec![Matcher::equal(NESTED, "")],
        steps: Steps { start: time, end: time, step: Millis::ONE },
        offset: Millis::ZERO,
        function: SampleFunction::Increase { range: Millis::ZERO },
        aggregation: Some(Aggregation::sum_by([&naming.service, &naming.status])),
        only_complete: true,
    };
    Some((request, ranges.collect()))
}

/// Whether the built-in SLO rules record this metric. They read only its latest samples.
pub(crate) fn is_recorded(metric: &str) -> bool {
    metric.starts_with("slo:") && metric != THRESHOLD_METRIC
}

fn classes<T: Copy + PartialEq>(
    objectives: &Objectives,
    naming: &Naming,
    objectives_of: impl Fn(&ServiceTargets) -> Vec<T>,
) -> Vec<Class<T>> {
    let named: Vec<_> =
        objectives.services.iter().map(|(service, own)| (service, objectives_of(own))).collect();
    let usual = objectives_of(&objectives.usual);
    let mut classes = Vec::<Class<T>>::new();
    for objective in usual.iter().chain(named.iter().flat_map(|(_, own)| own)) {
        if classes.iter().any(|class| class.objective == *objective) {
            continue;
        }
        // The usual objectives hold for all services but those that have others.
        let is_usual = usual.contains(objective);
        let services = named
            .iter()
            .filter(|(_, own)| own.contains(objective) != is_usual)
            .map(|(service, _)| *service);
        classes.push(Class {
            objective: *objective,
            matcher: matcher(naming, if is_usual { "!~" } else { "=~" }, services),
        });
    }
    classes
}

/// Groups the services for which a longer latency threshold was derived from their history, by
/// their objective. Each group has the matcher that selects its services.
fn derived_classes(objectives: &Objectives, naming: &Naming) -> Vec<Class> {
    let mut lists = Vec::<(Objective, Vec<&String>, usize)>::new();
    for service in objectives.thresholds.keys() {
        for objective in
            objectives.for_service(service).into_iter().filter(|objective| objective.is_derived)
        {
            let has_capacity = |(other, _, bytes): &&mut (_, _, usize)| {
                *other == objective && *bytes < LISTED_BYTES
            };
            match lists.iter_mut().find(has_capacity) {
                Some((_, services, bytes)) => {
                    services.push(service);
                    *bytes += service.len();
                }
                None => lists.push((objective, vec![service], service.len())),
            }
        }
    }
    lists.sort_by_key(|(objective, ..)| objective.within);
    lists
        .into_iter()
        .map(|(objective, services, _)| Class {
            objective,
            matcher: matcher(naming, "=~", services),
        })
        .collect()
}

fn matcher<'a>(
    naming: &Naming,
    operator: &str,
    services: impl IntoIterator<Item = &'a String>,
) -> String {
    let pattern =
        services.into_iter().map(|service| regex::escape(service)).collect::<Vec<_>>().join("|");
    format!("{}{operator}{}", naming.service, Value::from(pattern))
}

/// Returns the PromQL suffix that limits a rule with the default latency threshold to the services
/// whose history has confirmed that threshold. It is empty for other objectives. Without it, a
/// service that always waits for a model would alert in its first minutes, before it has a
/// threshold of its own.
fn only_with_threshold(objective: &Objective, naming: &Naming) -> String {
    match objective.within {
        Some(within) if objective.is_default && !objective.is_derived => {
            format!(" and on ({}) {THRESHOLD_METRIC} == {}", naming.service, within.as_secs())
        }
        _ => String::new(),
    }
}

fn recording_rules(classes: &[Class], naming: &Naming, window: &str) -> Vec<Value> {
    let Naming { calls, latency, service, status, .. } = naming;
    let requests = format!("slo:requests:rate{window}");
    let mut rules = Vec::new();
    if !classes.is_empty() {
        let expr =
            format!(r#"sum by ({service}, {status}) (rate({calls}{{{NESTED}=""}}[{window}]))"#);
        rules.push(json!({ "record": requests, "expr": expr }));
    }
    if !classes.is_empty()
        && ALERTS.iter().flat_map(|(_, pairs)| pairs).any(|(long, ..)| *long == window)
    {
        let seen = naming.metric(&Family::Spans, Metric::Seen);
        let expr =
            format!(r#"sum by ({service}, {status}) (increase({seen}{{{NESTED}=""}}[{window}]))"#);
        rules.push(json!({ "record": format!("slo:seen_spans:increase{window}"), "expr": expr }));
    }
    for Class { objective, matcher } in classes {
        let sum = |more: &str| format!("sum by ({service}) ({requests}{{{matcher}{more}}})");
        let expr = match objective.within {
            None => {
                let failed = sum(&format!(r#", {status}="{FAILED}""#));
                let total = sum("");
                format!("({failed} or 0 * {total}) / ({total} > 0)")
            }
            Some(within) => {
                let within = naming.le(Some(nanoseconds(within)));
                let buckets = format!(r#"{latency}_bucket{{{NESTED}="", {matcher}}}"#);
                // The comparison drops the NaN of a service without requests.
                format!(
                    "histogram_fraction({within}, +Inf, sum by ({service}, le) (rate({buckets}[{window}]))) >= 0{}",
                    only_with_threshold(objective, naming)
                )
            }
        };
        rules.push(json!({ "record": format!("slo:bad_requests:ratio_rate{window}"), "expr": expr, "labels": { "slo": objective.name() } }));
    }
    rules
}

fn alerts(Class { objective, matcher }: &Class, naming: &Naming) -> [Value; 2] {
    let service = &naming.service;
    let slo = objective.name();
    let allowed = objective.allowed();
    let ratio =
        |window: &str| format!(r#"slo:bad_requests:ratio_rate{window}{{slo="{slo}", {matcher}}}"#);
    let condition = |(long, short, burn_rate): (&str, &str, f64)| {
        let seen =
            |matcher: &str| format!("sum by ({service}) (slo:seen_spans:increase{long}{matcher})");
        let long = ratio(long);
        let short = ratio(short);
        let bad = match objective.within {
            None => seen(&format!(r#"{{{}="{FAILED}"}}"#, naming.status)),
            Some(_) => format!("{long} * on ({service}) {}", seen("")),
        };
        format!(
            "{long} > {burn_rate} * {allowed} and {short} > {burn_rate} * {allowed} \
             and on ({service}) round({bad}) >= {LEAST_BAD_REQUESTS}{}",
            only_with_threshold(objective, naming)
        )
    };
    let bad = objective
        .within
        .map_or("fail".into(), |within| format!("take longer than {}", format_duration(within)));
    let derived = if objective.is_derived {
        " That threshold is derived from the service's last seven days."
    } else {
        ""
    };
    ALERTS.map(|(severity, pairs)| {
        // The alert has the value and the long window of the first pair that fires. The window is
        // a label of the result, because a query in a template would run once for each alert. The
        // rule removes that label, so that the alert stays the same if the other pair takes over.
        let with_window = |pair: WindowPair| {
            format!(r#"label_replace({}, "window", "{}", "", "")"#, condition(pair), pair.0)
        };
        let window = "{{ $labels.window }}";
        json!({
            "alert": "ErrorBudgetBurn",
            "expr": pairs.map(with_window).join(&format!(" or on ({service}) ")),
            "labels": { "severity": severity, "slo": slo, "window": "" },
            "annotations": {
                "summary": format!("{{{{ $labels.{service} }}}} is using up its error budget for {slo}"),
                "description": format!("{{{{ $value | humanizePercentage }}}} of its requests of the last {window} {bad}, and the objective allows {{{{ {allowed} | humanizePercentage }}}}.{derived}"),
                "window": window,
            },
        })
    })
}

/// The alerting rule for services without requests. It fires for up to a week after a service's
/// last request.
fn silence_alert(silent_for: Millis, matcher: &str, naming: &Naming) -> Value {
    let Naming { calls, service, .. } = naming;
    let silent_for = format_duration(silent_for);
    let has_requests = |range: &str| {
        format!(r#"sum by ({service}) (rate({calls}{{{NESTED}="", {matcher}}}[{range}])) > 0"#)
    };
    json!({
        "alert": "ServiceSilent",
        "expr": format!("{} unless {}", has_requests("7d"), has_requests(&silent_for)),
        "labels": { "severity": "critical" },
        "annotations": { "summary": format!("{{{{ $labels.{service} }}}} has served no request for {silent_for}") },
    })
}
