//! Random migrations. Every way to ask for the calls gives the number of requests that were made,
//! whichever system has counted them.

use std::ops::Range;

use proptest::prelude::*;
use proptest::sample::select;
use tributary_model::{Cutover, DeltaSet, Group, Labels, SpanKind, StatusCode};
use tributary_query::{QueryResult, Steps};

use super::cutover::views;
use super::properties::{config, run};
use super::samples::stored;
use super::{
    HOUR_S, OtherCores, World, ask, ask_with_another_tenant, floats, group, merged, spans, steps,
};

const END_S: i64 = 6 * HOUR_S;
const WINDOW_S: i64 = 10;
/// How long the traffic stays steady after a cutover. Prometheus's rates are exact only then.
const STEADY_S: i64 = 1200;
/// The names of the calls, each with its label for the service.
const NAMES: [(&str, &str); 3] = [
    ("traces_span_metrics_calls_total", "service_name"),
    ("traces_spanmetrics_calls_total", "service"),
    ("$calls_total", "service_name"),
];

#[derive(Clone, Debug)]
struct Service {
    /// The service's name, which a service in another namespace may have too.
    name: &'static str,
    namespace: &'static str,
    has_errors: bool,
    /// The requests in each window while the traffic is steady.
    requests: i64,
    /// The time from which the service sends its spans here.
    switch_s: i64,
    /// How long before the switch the service sent a single span here as a trial.
    trial_s: Option<i64>,
    /// Whether the old system goes on counting after the switch.
    is_counted_twice: bool,
}

proptest! {
    #![proptest_config(config(6))]

    #[test]
    fn every_way_across_a_cutover_counts_each_request_once(
        services in services(),
        old_name in 0..2usize,
        range_s in select(vec![60i64, 300, 1800, HOUR_S]),
        step_s in select(vec![290i64, 600, 1800]),
    ) {
        run(check(&services, old_name, range_s, steps(HOUR_S + 600, END_S, step_s)))?;
    }
}

fn services() -> impl Strategy<Value = Vec<Service>> {
    let switch_s = (2 * HOUR_S / WINDOW_S..5 * HOUR_S / WINDOW_S).prop_map(|nth| nth * WINDOW_S);
    let trial_s = prop::option::of(1800..HOUR_S);
    let each = (any::<bool>(), 3..12i64, switch_s, trial_s, any::<bool>());
    prop::collection::vec(each, 1..=4).prop_map(|all| {
        let names = [("cart", "eu"), ("mail", "eu"), ("cart", "us"), ("mail", "us")];
        let mut services = Vec::new();
        for ((name, namespace), properties) in names.into_iter().zip(all) {
            let (has_errors, requests, switch_s, trial_s, is_counted_twice) = properties;
            services.push(Service {
                name,
                namespace,
                has_errors,
                requests,
                switch_s,
                trial_s,
                is_counted_twice,
            });
        }
        services
    })
}

async fn check(
    services: &[Service],
    old_name: usize,
    range_s: i64,
    steps: Steps,
) -> Result<(), String> {
    let content =
        services.iter().flat_map(|service| [service.spans(), service.old_series(old_name)]);
    let world = World::with(merged(content), END_S).await;
    let calls = |is_selected: fn(&Service) -> bool| -> Vec<f64> {
        let ends_s = steps.iter().map(|time| (time - super::MIDNIGHT).as_secs());
        let in_range = |end_s| {
            let selected = services.iter().filter(|service| is_selected(service));
            selected.map(|service| service.requests_in(end_s - range_s..end_s)).sum::<i64>() as f64
        };
        ends_s.map(in_range).collect()
    };
    let sum = |selector: &str| format!("sum(increase({selector}[{range_s}s]))");
    let mut questions = Vec::new();
    for (name, label) in NAMES {
        let cart = calls(|service| service.name == "cart");
        let by_service = format!("sum by ({label}) (increase({name}[{range_s}s]))");
        let only_cart = format!("label_replace(vector(1), '{label}', 'cart', '', '')");
        questions.push((sum(name), calls(|_| true)));
        questions.push((format!("{by_service} and {only_cart}"), cart.clone()));
        questions.push((sum(&format!("{name}{{{label}='cart'}}")), cart));
        let in_eu = calls(|service| service.namespace == "eu");
        questions.push((sum(&format!("{name}{{job=~'eu/.*'}}")), in_eu));
    }
    for pattern in [".*calls_total", "traces_span_?metrics_calls_total", "llm_.*metrics_calls.*"] {
        questions.push((sum(&format!("{{__name__=~'{pattern}'}}")), calls(|_| true)));
    }
    let failed = sum("$calls_total{status_code='STATUS_CODE_ERROR'}");
    let shares = calls(|service| service.has_errors).into_iter().zip(calls(|_| true));
    let shares = shares.map(|(failed, all)| failed / all).collect();
    questions.push((format!("({failed} or vector(0)) / {}", sum("$calls_total")), shares));

    for stage in ["before compaction", "after compaction"] {
        let one_core = world.source_at(END_S, Default::default(), views(Cutover::FirstSpan));
        let five_cores = OtherCores::without_losses(&one_core);
        for (query, expected) in &questions {
            for (way, answer) in [
                ("on one core", ask(&one_core, query, steps).await),
                ("on five cores", ask(&five_cores, query, steps).await),
                ("for two tenants", ask_with_another_tenant(&one_core, query, steps).await),
            ] {
                if let Some(difference) = difference(&answer, expected) {
                    return Err(format!("{query} {way}, {stage}: {difference}"));
                }
            }
        }
        world.compact().await;
    }
    Ok(())
}

fn difference(answer: &QueryResult, expected: &[f64]) -> Option<String> {
    let found = floats(answer);
    let is_equal = found.len() == expected.len()
        && found
            .iter()
            .zip(expected)
            .all(|(found, wanted)| (found - wanted).abs() <= 1e-9 * wanted);
    if !is_equal {
        return Some(format!("{found:?}, not {expected:?}"));
    }
    answer.warnings.first().map(|warning| format!("it warns: {warning}"))
}

impl Service {
    /// The requests in the windows that end after the start of a period, and up to its end.
    fn requests_in(&self, period: Range<i64>) -> i64 {
        let ends_s = (period.start + WINDOW_S..=period.end).step_by(WINDOW_S as usize);
        ends_s.map(|end_s| self.requests_in_window(end_s)).sum()
    }

    fn requests_in_window(&self, end_s: i64) -> i64 {
        let is_steady = end_s <= self.switch_s + STEADY_S;
        self.requests + if is_steady { 0 } else { end_s * end_s / 700 % 3 }
    }

    fn status(&self) -> StatusCode {
        if self.has_errors { StatusCode::Error } else { StatusCode::Unset }
    }

    fn spans(&self) -> DeltaSet {
        let dimensions = Labels::from_pairs([("service.namespace", self.namespace)]);
        let status = self.status();
        let group = Group { kind: SpanKind::Server, status, dimensions, ..group(self.name, "pay") };
        let mut ends_s = Vec::new();
        ends_s.extend(self.trial_s.map(|trial_s| (self.switch_s - trial_s) / WINDOW_S * WINDOW_S));
        for end_s in (self.switch_s + WINDOW_S..=END_S).step_by(WINDOW_S as usize) {
            ends_s.extend(std::iter::repeat_n(end_s, self.requests_in_window(end_s) as usize));
        }
        spans(&group, ends_s.into_iter().map(|end_s| (end_s, 250)))
    }

    /// The counter of the old system, which is scraped at the end of each window.
    fn old_series(&self, old_name: usize) -> DeltaSet {
        let (name, label) = NAMES[old_name];
        let job = format!("{}/{}", self.namespace, self.name);
        let status = if self.has_errors { "STATUS_CODE_ERROR" } else { "STATUS_CODE_UNSET" };
        let labels = [
            ("__name__", name),
            (label, self.name),
            ("job", &job),
            ("span_name", "pay"),
            ("span_kind", "SPAN_KIND_SERVER"),
            ("status_code", status),
        ];
        let last_s = if self.is_counted_twice { END_S } else { self.switch_s };
        let mut total = 100_000;
        let samples = (0..=last_s).step_by(WINDOW_S as usize).map(|time_s| {
            total += self.requests_in_window(time_s);
            (time_s, (total as f64).into())
        });
        stored(&labels, samples)
    }
}
