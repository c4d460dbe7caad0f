//! What the overview, the page of a service and the alerts read from a real store.

mod recording;
mod shop;

use std::collections::BTreeSet;

use tributary_model::{Naming, Tenant};

use self::recording::{ALL, Reads, Recording};
use self::shop::{END_MS, NEW_SERVICE, shop};
use crate::history::HOUR_MS;
use crate::{
    Explanation, Incident, Period, Reader, explain, explain_alone, ongoing_incidents, overview,
};

const LAST_HOUR: Period = Period { start_ms: END_MS - HOUR_MS, end_ms: END_MS };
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
            complete_to_ms: END_MS,
            warnings: Default::default(),
        }
    }

    /// What was read since the last call.
    fn reads(&self) -> Reads {
        std::mem::take(&mut *self.recording.reads.lock())
    }
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn texts(incidents: &[Incident]) -> Vec<String> {
    incidents.iter().map(|incident| incident.text.clone()).collect()
}

#[tokio::test]
async fn the_overview_reads_each_family_of_aggregates_once_for_each_period() {
    let world = World::new(false).await;
    let found = overview(&world.reader(), None, LAST_HOUR).await.unwrap();
    let reads = world.reads();
    // The earlier calls to host names and those to IP addresses are read apart.
    assert_eq!((reads.passes, reads.label_sets), (5, set(&[])));
    assert_eq!((found.offset, found.services.len(), found.calls.len()), (Some(HOUR_MS), 8, 8));
    assert_eq!(texts(&found.incidents), [""; 0]);
    for service in found.services {
        assert_eq!(
            [service.requests, service.seen_spans, service.failures],
            [1200.0, 1200.0, 60.0]
        );
        assert_eq!(service.means_ms, [Some(11.5); 60]);
        assert!((9.0..=10.0).contains(&service.p95_ms.unwrap()), "{service:?}");
    }
}

#[tokio::test]
async fn the_page_of_a_healthy_service_reads_only_it_and_its_neighbours() {
    let world = World::new(true).await;
    let page = overview(&world.reader(), Some("users"), LAST_HOUR).await.unwrap();
    let calls = page.calls.iter().map(|call| [&*call.caller, &*call.callee]);
    assert_eq!(Vec::from_iter(calls), [["comments", "users"], ["users", "avatars"]]);
    let reads = world.reads();
    assert_eq!(reads.aggregates, set(&["avatars", "comments", "users"]));
    assert_eq!(reads.label_sets, set(&[]));

    let explanation = explain(&world.reader(), Some("users"), LAST_HOUR, None).await.unwrap();
    assert_eq!((explanation.requests, explanation.incidents.len()), (1200.0, 0));
    let reads = world.reads();
    assert_eq!(reads.aggregates, set(&["avatars", "comments", "users"]));
    assert_eq!(reads.label_sets, set(&["users"]));
}

#[tokio::test]
async fn the_causes_of_a_service_need_none_of_its_neighbours() {
    let world = World::new(true).await;
    let whole = explain(&world.reader(), Some("inventory"), LAST_HOUR, None).await.unwrap();
    assert!(!whole.causes.is_empty() && !whole.incidents.is_empty() && !whole.calls.is_empty());
    world.reads();
    let alone = explain_alone(&world.reader(), "inventory", LAST_HOUR, None).await.unwrap();
    let expected = Explanation { incidents: Vec::new(), calls: Vec::new(), ..whole };
    assert_eq!(format!("{alone:?}"), format!("{expected:?}"));
    assert_eq!(world.reads().aggregates, set(&["inventory"]));
}

#[tokio::test]
async fn a_page_finds_the_callers_that_use_the_address_of_a_pod() {
    let world = World::new(false).await;
    let page = overview(&world.reader(), Some("inventory"), LAST_HOUR).await.unwrap();
    let calls = page.calls.iter().map(|call| [&*call.caller, &*call.callee]);
    assert_eq!(Vec::from_iter(calls), [["inventory", "POSTGRES"], ["orders", "inventory"]]);
    assert_eq!(world.reads().aggregates, set(&["inventory", "orders"]));
}

#[tokio::test]
async fn the_page_of_a_new_service_has_the_offset_of_the_overview() {
    let world = World::new(false).await;
    let page = overview(&world.reader(), Some(NEW_SERVICE), LAST_HOUR).await.unwrap();
    assert_eq!(page.offset, Some(HOUR_MS));
    assert_eq!(world.reads().aggregates, set(&[ALL, NEW_SERVICE, "comments"]));
}

#[tokio::test]
async fn each_page_has_the_whole_incident_and_reads_no_other_services() {
    let world = World::new(true).await;
    let all = overview(&world.reader(), None, LAST_HOUR).await.unwrap().incidents;
    let [incident] = &all[..] else { panic!("{all:?}") };
    assert_eq!((&*incident.root, &incident.services), ("POSTGRES", &set(&AFFECTED)));
    assert_eq!(world.reads().label_sets, set(&[&incident.service]));
    for node in AFFECTED.into_iter().chain(["POSTGRES"]) {
        let page = overview(&world.reader(), Some(node), LAST_HOUR).await.unwrap();
        assert_eq!(texts(&page.incidents), texts(&all), "{node}");
        let mut reads = world.reads();
        // A database has no requests from which to choose the offset, so the tenant's are counted.
        assert_eq!(reads.aggregates.remove(ALL), node == "POSTGRES");
        assert_eq!(reads.aggregates, set(&AFFECTED), "{node}");
        assert_eq!(reads.label_sets, set(&[&incident.service]), "{node}");
    }
}

#[tokio::test]
async fn the_alerts_of_all_services_share_one_search() {
    let world = World::new(true).await;
    let found = ongoing_incidents(&world.reader(), &set(&AFFECTED), LAST_HOUR).await.unwrap();
    assert_eq!((found.len(), world.reads().passes), (1, 5));

    let others = set(&["comments", "users"]);
    let found = ongoing_incidents(&world.reader(), &others, LAST_HOUR).await.unwrap();
    assert_eq!((found.len(), world.reads().label_sets), (0, set(&[])));
}
