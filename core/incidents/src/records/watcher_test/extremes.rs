//! Any counts, with failovers and late data in any order, leave records that make sense.

use std::collections::BTreeSet;
use std::ops::Range;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::REGIONS;
use super::company::{Company, HOUR, NODES, Watch};
use crate::{Incident, Priority, Record};

const END: i64 = 8 * HOUR;

#[derive(Clone, Debug)]
struct Fault {
    node: &'static str,
    minutes: Range<i64>,
    traffic_factor: f64,
    own_ms: f64,
    failing: f64,
}

#[derive(Clone, Debug)]
enum Event {
    Failover,
    /// The spans of a region are held back, which the cores may know.
    Hold(&'static str, bool),
    Release,
    /// So many blocks of late data are examined.
    Replay(Priority, usize),
}

prop_compose! {
    fn fault()(
        node in select(NODES.map(|(node, ..)| node).to_vec()),
        start in 0..END,
        length in 1..HOUR,
        traffic_factor in select(vec![0.0, 0.001, 1.0, 1e9]),
        own_ms in select(vec![0.0, 1e-6, 20.0, 500.0, 1e12]),
        failing in select(vec![0.002, 0.3, 1.0]),
    ) -> Fault {
        Fault { node, minutes: start..start + length, traffic_factor, own_ms, failing }
    }
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        Just(Event::Failover),
        (select(vec!["eu", "us"]), any::<bool>())
            .prop_map(|(region, known)| Event::Hold(region, known)),
        Just(Event::Release),
        (select(Priority::ALL.to_vec()), 0..8usize)
            .prop_map(|(priority, n)| Event::Replay(priority, n)),
    ]
}

/// `ids` are those of the records at the last check.
fn check(watch: &Watch, ids: &mut BTreeSet<String>) {
    let earlier = std::mem::take(ids);
    for record in watch.watcher.records() {
        let incident @ Incident { id, since, until, text, impact, .. } = &record.incident;
        assert_eq!(until.is_none(), record.is_ongoing(), "{incident:?}");
        assert!(until.is_none_or(|until| until > *since), "{incident:?}");
        assert!((0.0..f64::INFINITY).contains(&impact.weight()), "{incident:?}");
        assert!(!text.contains("NaN") && !text.contains("inf"), "{text}");
        assert_eq!(Record::from_message(record.to_message()).incident, *incident);
        ids.insert(id.clone());
    }
    assert!(earlier.is_subset(ids));
}

/// Each event follows the one before after some minutes.
#[tokio::main(flavor = "current_thread")]
async fn run(faults: &[Fault], events: Vec<(i64, Event)>) {
    let company = Company::in_places(&REGIONS, 0..END, |state| {
        if let Some(fault) = faults.iter().find(|fault| state.is(fault.node, fault.minutes.clone()))
        {
            state.per_second *= fault.traffic_factor;
            state.own_ms = fault.own_ms;
            state.failing = fault.failing;
        }
    });
    let mut minute = HOUR / 2;
    let mut watch = company.watched_from(minute).await;
    let mut ids = BTreeSet::new();
    for (minutes, event) in events {
        minute += minutes;
        watch.until(minute).await;
        match event {
            Event::Failover => watch.fail_over(minute + 1).await,
            Event::Hold(region, is_known) => {
                watch.company.hidden = Some((region, minute..END));
                watch.knows_gap = is_known;
            }
            Event::Release => watch.company.hidden = None,
            Event::Replay(priority, blocks) => watch.replay(priority, blocks).await,
        }
        check(&watch, &mut ids);
    }
    watch.company.hidden = None;
    watch.until(END).await;
    // The first round may only end the replays that had begun.
    for _ in 0..2 {
        watch.examine_history().await;
    }
    check(&watch, &mut ids);
    assert!(watch.pending().is_empty());
    if faults.is_empty() {
        assert!(watch.watcher.records().all(Record::is_withdrawn), "{:?}", watch.outline());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn records_make_sense(faults in vec(fault(), 0..6), events in vec((1..40i64, event()), 0..12)) {
        run(&faults, events);
    }
}
