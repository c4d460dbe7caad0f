//! Reads pages of totals during a flood of requests, and while the disk fails.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tributary_disk::memory::{Fault, MemoryDisk, Operation};
use tributary_edge::{Options, TraceRequest};
use tributary_model::{SPAN_WEIGHT, Tenant};
use tributary_receivers::IngestError;
use tributary_time::NanoTimestamp;

use crate::kit::requests::numbered_request;
use crate::kit::world::{BASE_NS, FLUSHED, World};

/// The span name and the number of spans of each group.
async fn shown(world: &World) -> Vec<(String, u64)> {
    let mut found = Vec::new();
    let mut from = None;
    loop {
        let page = world.edge.totals().page(&Tenant::default(), from).await.expect("runs");
        let rows = page.rows.into_iter();
        found.extend(rows.map(|row| (row.group.span_name, row.by_layout[0].1.count / SPAN_WEIGHT)));
        from = page.next;
        if from.is_none() {
            return found;
        }
    }
}

fn request(name: &str, number: u64) -> TraceRequest {
    numbered_request(NanoTimestamp::from_ns(BASE_NS), name, number)
}

#[tokio::test(start_paused = true)]
async fn totals_take_memory_from_the_first_scrape_on_and_begin_with_the_open_windows() {
    let world = World::start(Options::default()).await;
    world.send("flushed").await.expect("is acked");
    sleep(FLUSHED).await;
    assert_eq!(world.metrics().totals_bytes.get(), 0);

    world.send("open").await.expect("is acked");
    assert_eq!(shown(&world).await, [("open".to_owned(), 1)]);
    sleep(FLUSHED).await;
    world.send("open").await.expect("is acked");
    sleep(FLUSHED).await;
    assert_eq!(shown(&world).await, [("open".to_owned(), 2)]);
    assert!(world.metrics().totals_bytes.get() > 0);
    world.end().await;
}

#[tokio::test(start_paused = true)]
async fn groups_stay_until_they_are_idle_although_nothing_is_scraped() {
    let group_idle = Duration::from_secs(600);
    let world = World::start(Options { group_idle, ..Options::default() }).await;
    world.send("once").await.expect("is acked");
    sleep(group_idle / 2).await;
    assert_eq!(world.metrics().groups_retired.get(), 0);
    sleep(group_idle).await;
    assert_eq!(world.metrics().groups_retired.get(), 1);
    world.end().await;
}

#[tokio::test]
async fn rejected_requests_are_not_in_the_totals() {
    let disk = MemoryDisk::new();
    let world = World::start_on(Arc::new(disk.clone()), Options::default(), Duration::ZERO).await;
    assert_eq!(shown(&world).await, []);
    world.edge.ingest(request("taken", 1)).await.expect("is taken");
    disk.fail(Fault::always(Operation::Append).under("edge/journal"));
    disk.fail(Fault::always(Operation::Sync).under("edge/journal"));
    let refused = world.edge.ingest(request("refused", 2)).await.expect_err("the disk is broken");
    assert!(matches!(refused, IngestError::Journal(_)), "{refused}");
    let bad = TraceRequest { body: vec![0xff; 8].into(), ..request("bad", 3) };
    world.edge.ingest(bad).await.expect_err("no spans");
    assert_eq!(shown(&world).await, [("taken".to_owned(), 1)]);
    disk.clear_faults();
    world.end().await;
}

#[tokio::test]
async fn a_repeat_shows_once() {
    let world = World::start(Options::default()).await;
    assert_eq!(shown(&world).await, []);
    for _ in 0..3 {
        world.edge.ingest(request("once", 1)).await.expect("is answered");
    }
    assert_eq!(shown(&world).await, [("once".to_owned(), 1)]);
    world.end().await;
}

#[tokio::test]
async fn pages_and_requests_do_not_starve_each_other() {
    let world = World::start(Options::default()).await;
    assert_eq!(shown(&world).await, []);
    let flood: Vec<_> = (0..8u64)
        .map(|client| {
            let handle = world.edge.clone();
            tokio::spawn(async move {
                for number in 0..u64::MAX {
                    let request = request(&format!("op {client}"), client << 32 | number);
                    handle.ingest(request).await.expect("is acked");
                }
            })
        })
        .collect();
    let walks: Vec<_> = (0..8)
        .map(|_| {
            let totals = world.edge.totals().clone();
            tokio::spawn(async move {
                let tenant = Tenant::default();
                while totals.page(&tenant, None).await.is_some() {}
            })
        })
        .collect();
    // Neither side starves while the other asks again as soon as it has its response.
    let both = async {
        for number in 0..200 {
            world.edge.ingest(request("mine", 1 << 60 | number)).await.expect("is acked");
            let shown = shown(&world).await;
            let mine = shown.iter().find(|(name, _)| name == "mine").expect("is shown");
            assert_eq!(mine.1, number + 1, "what is acknowledged shows");
        }
    };
    timeout(Duration::from_secs(60), both).await.expect("neither starves");
    for task in flood.iter().chain(&walks) {
        task.abort();
    }
    world.end().await;
}

#[tokio::test]
async fn an_edge_that_ended_has_no_pages() {
    let world = World::start(Options::default()).await;
    let totals = world.edge.totals().clone();
    world.end().await;
    assert!(totals.page(&Tenant::default(), None).await.is_none());
}
