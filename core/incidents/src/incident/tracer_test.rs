use tributary_reader::Node;
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::change::Change;
use crate::incident::{SliceNames, Symptom, Tracing, groups};
use crate::subject::{Slice, Subject, Target};
use crate::totals::Totals;

/// The requests and failures in each minute, and their mean in milliseconds.
type Counts = [u32; 3];

/// A name with `>` stands for calls.
const USUAL: [(&str, Counts); 12] = [
    ("gateway", [1000, 0, 40]),
    ("gateway>orders", [1000, 0, 36]),
    ("gateway>inventory", [100, 0, 12]),
    ("orders", [1000, 0, 34]),
    ("orders>inventory", [1000, 0, 12]),
    ("inventory", [1000, 0, 10]),
    ("inventory>postgres", [1000, 0, 4]),
    ("orders>payment", [500, 0, 22]),
    ("payment", [500, 0, 20]),
    ("orders>queue", [500, 0, 1]),
    ("queue>worker", [500, 0, 30]),
    ("worker", [500, 0, 30]),
];

/// The texts of all incidents, if some counts change after 40 minutes.
fn texts(changed: &[(&str, Counts)]) -> Vec<String> {
    texts_in(&USUAL, changed)
}

/// A callee that begins with a digit is a new address.
fn texts_in(system: &[(&str, Counts)], changed: &[(&str, Counts)]) -> Vec<String> {
    let mut services = BTreeMap::new();
    let mut calls = Vec::new();
    let mut changes = Vec::new();
    for &(name, usual) in system {
        let later =
            changed.iter().find(|(other, _)| *other == name).map_or(usual, |(_, counts)| *counts);
        let totals = Compared { now: totals(later, 20), usual: totals(usual, 40) };
        let target = match name.split_once('>').map(|(caller, callee)| (node(caller), node(callee)))
        {
            Some((caller, callee)) => {
                let is_new = callee.kind == PeerKind::Host;
                calls.push((
                    Call { caller: caller.clone(), callee: callee.clone(), totals },
                    is_new,
                ));
                Target::Calls { caller, callee }
            }
            None => {
                services.insert(name.to_owned(), totals);
                Target::Service(name.into())
            }
        };
        let has_stopped = target.is_service() && later[0] == 0;
        let kinds =
            [(Failures, totals.fails_more()), (Slow, totals.is_slower()), (Stopped, has_stopped)];
        for (kind, _) in kinds.into_iter().filter(|(_, has_changed)| *has_changed) {
            let subject = Subject { slice: Slice::default(), target: target.clone() };
            let [since, last_seen] = [40, 60].map(|minute| Timestamp::from_secs(60 * minute));
            changes.push((subject, Change::new(kind, since, last_seen, totals)));
        }
    }
    let graph = Graph::new(services, calls);
    let slice_names = SliceNames::default();
    let tracing = Tracing { graph: &graph, others: &[], slice_names, found_at: Timestamp::EPOCH };
    let symptoms: Vec<Symptom> =
        changes.iter().flat_map(|(subject, change)| tracing.symptoms(subject, change)).collect();
    groups(&symptoms, slice_names).iter().map(|group| group.draft().incident.text).collect()
}

fn totals(counts: Counts, minutes: i64) -> Totals {
    let [requests, failures, mean_ms] = counts.map(f64::from);
    let per_minute = Totals::uniform(requests - failures, mean_ms, false)
        + Totals::uniform(failures, mean_ms, true);
    per_minute.scaled(minutes as f64).lasting(Millis::from_mins(minutes))
}

fn node(name: &str) -> Node {
    let kind = match name {
        "postgres" => PeerKind::Database,
        "queue" => PeerKind::Queue,
        _ if name.starts_with(|first: char| first.is_ascii_digit()) => PeerKind::Host,
        _ => PeerKind::Service,
    };
    Node { name: name.into(), kind }
}

const SLOW_DATABASE: [(&str, Counts); 6] = [
    ("inventory>postgres", [1000, 0, 304]),
    ("inventory", [1000, 0, 310]),
    ("orders>inventory", [1000, 0, 312]),
    ("orders", [1000, 0, 334]),
    ("gateway>orders", [1000, 0, 336]),
    ("gateway", [1000, 0, 365]),
];

#[test]
fn a_slow_database_and_the_services_above_it_are_one_incident() {
    assert_eq!(texts(&[]), [""; 0]);
    assert_eq!(
        texts(&SLOW_DATABASE),
        [
            "inventory: Mean latency of calls to postgres rose from 4 ms to 304 ms at 00:40 UTC. It accounts for 96 % of the added latency of gateway and orders."
        ]
    );
}

#[test]
fn time_in_a_service_is_told_from_time_on_the_way_to_it() {
    let own = texts(&SLOW_DATABASE[1..]);
    assert!(
        matches!(&own[..], [text] if text.starts_with("inventory: Mean latency rose from 10 ms to 310 ms at 00:40 UTC, in the service itself.")),
        "{own:?}"
    );
    let between = texts(&SLOW_DATABASE[2..]);
    assert!(
        matches!(&between[..], [text] if text.starts_with("inventory: Mean latency of calls from orders rose from 12 ms to 312 ms at 00:40 UTC. Its own spans take 10 ms")),
        "{between:?}"
    );
}

#[test]
fn a_callee_that_fails_is_told_from_a_caller_that_floods_it() {
    let retried = texts(&[("orders>payment", [1700, 1200, 22]), ("payment", [1700, 1200, 20])]);
    assert_eq!(
        retried,
        [
            "payment: Error rate rose from 0 % to 71 % (24,000 of 34,000 requests) at 00:40 UTC. orders retries its calls to payment: it makes 1.7 per request, up from 0.5."
        ]
    );
    let flooded = texts(&[("orders>payment", [5000, 2000, 22]), ("payment", [5000, 2000, 20])]);
    assert_eq!(
        flooded,
        [
            "orders: Its calls to payment rose from 8.3 to 83 per second at 00:40 UTC: it makes 5 per request, up from 0.5. It accounts for 100 % of the added failures of payment."
        ]
    );
}

#[test]
fn more_queries_for_each_request_come_with_the_latency_that_they_cause() {
    assert_eq!(
        texts(&[("inventory>postgres", [20_000, 0, 4]), ("inventory", [1000, 0, 86])]),
        [
            "inventory: Its calls to postgres rose from 17 to 333 per second at 00:40 UTC: it makes 20 per request, up from 1. Its mean latency rose from 10 ms to 86 ms."
        ]
    );
}

#[test]
fn a_dead_callee_also_explains_the_silence_behind_a_queue() {
    let stopped = ["payment", "orders>queue", "queue>worker", "worker"].map(|name| (name, [0; 3]));
    let failing = [("orders>payment", [500, 500, 1]), ("orders", [1000, 500, 24])];
    assert_eq!(
        texts(&[&stopped[..], &failing].concat()),
        [
            "payment: Error rate of calls from orders rose from 0 % to 100 % (10,000 of 10,000 calls) at 00:40 UTC. Its own spans have stopped, so it is down or unreachable. It accounts for 100 % of the added failures of orders."
        ]
    );
}

#[test]
fn two_incidents_at_once_are_two() {
    let failing = [("worker", [500, 100, 30]), ("queue>worker", [500, 100, 30])];
    let texts = texts(&[&SLOW_DATABASE[..], &failing].concat());
    assert_eq!(
        texts.iter().filter_map(|text| text.split(':').next()).collect::<Vec<_>>(),
        ["worker", "inventory"]
    );
}

#[test]
fn a_root_that_is_reached_on_two_paths_is_one() {
    let direct = [("gateway>inventory", [100, 0, 3120]), ("gateway", [1000, 0, 650])];
    let changed = [
        &direct[..],
        &[("inventory", [1000, 0, 600]), ("inventory>postgres", [1000, 0, 594])],
        &SLOW_DATABASE,
    ]
    .concat();
    assert_eq!(texts(&changed).len(), 1, "{:?}", texts(&changed));
}

#[test]
fn a_service_whose_calls_are_all_late_is_the_root_itself() {
    let texts = texts(&[
        ("orders", [1000, 0, 600]),
        ("orders>inventory", [1000, 0, 250]),
        ("orders>payment", [500, 0, 250]),
        ("orders>queue", [500, 0, 200]),
    ]);
    assert_eq!(
        texts,
        ["orders: Mean latency rose from 34 ms to 600 ms at 00:40 UTC, in the service itself."]
    );
}

#[test]
fn a_ring_of_many_failing_services_is_traced_within_limits() {
    let names: Vec<_> =
        (0..200).flat_map(|at| [format!("s{at}"), format!("s{at}>s{}", (at + 1) % 200)]).collect();
    let [usual, failing] = [0, 500].map(|failures| {
        names.iter().map(|name| (&**name, [1000, failures, 10])).collect::<Vec<_>>()
    });
    assert_eq!(texts_in(&usual, &failing).len(), 1);
}

#[test]
fn the_pods_of_a_new_version_need_no_names_yet() {
    let system = [&USUAL[..], &[("orders>10.0.0.7:80", [0; 3])]].concat();
    let changed = [
        ("orders>payment", [0; 3]),
        ("orders>10.0.0.7:80", [500, 250, 22]),
        ("payment", [500, 250, 20]),
        ("orders", [1000, 250, 34]),
    ];
    assert_eq!(
        texts_in(&system, &changed),
        [
            "payment: Error rate rose from 0 % to 50 % (5,000 of 10,000 requests) at 00:40 UTC. It accounts for 100 % of the added failures of orders."
        ]
    );
}

fn roots(texts: &[String]) -> Vec<&str> {
    texts.iter().filter_map(|text| text.split(':').next()).collect()
}

/// A gateway with one route to each of five services, which all call `catalog`. The numbers are the
/// own milliseconds of these services and of `catalog`.
fn wide(own_ms: u32, catalog_ms: u32) -> Vec<(String, Counts)> {
    let ms = own_ms + catalog_ms;
    let mut system =
        vec![("gateway".into(), [500, 0, ms + 5]), ("catalog".into(), [500, 0, catalog_ms])];
    for name in ["a", "b", "c", "d", "e"] {
        system.push((format!("gateway>{name}"), [100, 0, ms]));
        system.push((name.into(), [100, 0, ms]));
        system.push((format!("{name}>catalog"), [100, 0, catalog_ms]));
    }
    system
}

fn texts_of_wide(own_ms: u32, catalog_ms: u32) -> Vec<String> {
    let systems = [wide(5, 10), wide(own_ms, catalog_ms)];
    let [usual, changed] = systems
        .each_ref()
        .map(|system| system.iter().map(|(name, counts)| (&**name, *counts)).collect::<Vec<_>>());
    texts_in(&usual, &changed)
}

#[test]
fn small_shares_on_many_paths_add_up_to_their_root() {
    assert_eq!(roots(&texts_of_wide(5, 300)), ["catalog"]);
}

#[test]
fn five_faults_that_begin_together_stay_apart() {
    let texts = texts_of_wide(300, 10);
    let mut roots = roots(&texts);
    roots.sort_unstable();
    assert_eq!(roots, ["a", "b", "c", "d", "e"]);
}

#[test]
fn close_candidates_are_named_with_their_shares() {
    let usual = [("web", [100, 0, 200]), ("web>search", [100, 0, 150]), ("search", [100, 0, 150])];
    // The search alone has changed too little to be an incident.
    let changed =
        [("web", [100, 0, 500]), ("web>search", [100, 0, 270]), ("search", [100, 0, 270])];
    let texts = texts_in(&usual, &changed);
    assert!(
        matches!(&texts[..], [text] if text.ends_with("the candidates are web (60 %) and search (40 %).")),
        "{texts:?}"
    );
}

#[test]
fn failures_of_other_requests_explain_no_latency() {
    let slow = [("gateway>orders", [1000, 0, 536]), ("gateway", [1000, 0, 540])];
    let failing = [
        ("orders", [1000, 100, 34]),
        ("orders>payment", [500, 100, 22]),
        ("payment", [500, 100, 20]),
    ];
    assert_eq!(roots(&texts(&[&slow[..], &failing].concat())), ["payment", "orders"]);
}

#[test]
fn a_slow_network_interface_is_blamed_on_its_service_and_not_on_the_callee() {
    let texts = texts(&[
        ("inventory>postgres", [1000, 0, 204]),
        ("inventory", [1000, 0, 210]),
        ("orders>inventory", [1000, 0, 412]),
        ("gateway>inventory", [100, 0, 412]),
    ]);
    assert_eq!(roots(&texts), ["inventory"]);
    assert!(!texts[0].contains("postgres"), "{texts:?}");
}

#[test]
fn a_root_behind_sixty_services_is_found() {
    let system = |database_ms: u32| {
        let mut rows = vec![("gateway".to_owned(), [6000, 0, database_ms + 5])];
        for number in 0..60 {
            let names =
                [format!("gateway>s{number}"), format!("s{number}"), format!("s{number}>postgres")];
            rows.extend(names.map(|name| (name, [100, 0, database_ms])));
        }
        rows
    };
    let systems = [system(10), system(300)];
    let [usual, changed] = systems
        .each_ref()
        .map(|rows| rows.iter().map(|(name, counts)| (&**name, *counts)).collect::<Vec<_>>());
    let texts = texts_in(&usual, &changed);
    assert!(matches!(&texts[..], [text] if text.contains("calls to postgres")), "{texts:?}");
}
