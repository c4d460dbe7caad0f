//! What the overview, the page of a service and the watcher read from a real store.

mod recording;
mod shop;

use std::collections::BTreeSet;

use tributary_model::{Naming, Tenant};
use tributary_time::Millis;

use self::recording::{ALL, Reads, Recording};
use self::shop::{END, NEW_SERVICE, shop};
use crate::{
    Overview, OverviewRequest, Period, Present, Priority, Progress, Reader, Record, Watcher,
    explain, overview,
};

const LAST_HOUR: Period = Period { start: END.saturating_sub(Millis::HOUR), end: END };
const AFFECTED: [&str; 4] = ["gateway", "inventory", "orders", "reports"];

struct World {
    recording: Recording,
    tenant: Tenant,
    naming: Naming,
}

impl World {
    async fn new(has_incident: bool) -> Self {
        let recording = Recording { source: shop(has_incident).await, reads: Default::default() };
        World { recording, tenant: Tenant::default(), naming: Naming::default() }
    }

    fn reader(&self) -> Reader<'_> {
        Reader {
            source: &self.recording,
            tenant: &self.tenant,
            naming: &self.naming,
            matchers: Vec::new(),
            complete_to: END,
            warnings: Default::default(),
        }
    }

    /// What was read since the last call.
    fn reads(&self) -> Reads {
        std::mem::take(&mut *self.recording.reads.lock())
    }

    /// Examines all data.
    async fn records(&self) -> Vec<Record> {
        let reader = self.reader();
        let mut watcher = Watcher::new(Vec::new(), Progress::default(), 1 << 20);
        let present = Present { end: END, gaps: Vec::new() };
        while !watcher.has_reached(&present) {
            watcher.follow(&reader, &present).await.unwrap();
        }
        for priority in Priority::ALL {
            for _ in 0..2 {
                watcher.check_history(&reader, priority, None, END).await.unwrap();
            }
            while watcher.can_replay(priority) {
                watcher.replay(&reader, priority).await.unwrap();
            }
        }
        watcher.check_history(&reader, Priority::Background, None, END).await.unwrap();
        assert!(watcher.progress().examination(LAST_HOUR).pending.is_empty());
        watcher.records().cloned().collect()
    }

    async fn page(&self, service: Option<&str>, has_calls: bool, records: &[Record]) -> Overview {
        let request = OverviewRequest { period: LAST_HOUR, service, has_calls, records };
        overview(&self.reader(), request).await.unwrap()
    }
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test]
async fn the_overview_reads_each_family_of_aggregates_at_most_once() {
    let world = World::new(false).await;
    for (has_calls, passes, calls) in [(false, 1, 0), (true, 2, 8)] {
        let found = world.page(None, has_calls, &[]).await;
        let reads = world.reads();
        assert_eq!((reads.passes, reads.label_sets), (passes, set(&[])));
        assert_eq!((found.services.len(), found.calls.len()), (8, calls));
        for service in found.services {
            assert_eq!(
                [service.requests, service.seen_spans, service.failures],
                [1200.0, 1200.0, 60.0]
            );
            assert_eq!(service.means_ms, [Some(11.5); 60]);
            assert!((9.0..=10.0).contains(&service.p95_ms.unwrap()), "{service:?}");
        }
    }
}

#[tokio::test]
async fn a_page_reads_only_its_service_and_the_callers_of_its_pods() {
    let world = World::new(false).await;
    let page = world.page(Some("inventory"), true, &[]).await;
    let calls = page.calls.iter().map(|call| [&*call.caller, &*call.callee]);
    assert_eq!(calls.collect::<Vec<_>>(), [["inventory", "POSTGRES"], ["orders", "inventory"]]);
    assert_eq!(world.reads().aggregates, set(&["inventory", "orders"]));
}

#[tokio::test]
async fn the_page_of_a_new_service_has_the_offset_of_the_others() {
    let world = World::new(false).await;
    let page = explain(&world.reader(), Some(NEW_SERVICE), LAST_HOUR, None, &[]).await.unwrap();
    assert_eq!(page.offset, Some(Millis::HOUR.as_ms()));
    assert_eq!(world.reads().aggregates, set(&[ALL, NEW_SERVICE]));
}

#[tokio::test]
async fn the_watcher_reads_label_sets_only_at_a_root() {
    let world = World::new(false).await;
    assert_eq!((world.records().await, world.reads().label_sets), (Vec::new(), set(&[])));

    let world = World::new(true).await;
    let records = world.records().await;
    let [Record { incident, .. }] = &records[..] else { panic!("{records:?}") };
    assert_eq!((&*incident.root, &incident.services), ("POSTGRES", &set(&AFFECTED)));
    assert_eq!(world.reads().label_sets, set(&[&incident.service]));
    for node in AFFECTED.into_iter().chain(["POSTGRES"]) {
        assert_eq!(
            world.page(Some(node), false, &records).await.incidents,
            std::slice::from_ref(incident)
        );
    }
    assert_eq!(world.page(Some("users"), false, &records).await.incidents, []);
    world.reads();
    let page =
        explain(&world.reader(), Some("inventory"), LAST_HOUR, None, &records).await.unwrap();
    assert_eq!((page.causes.len(), world.reads().aggregates), (1, set(&["inventory"])));
}
