//! Each acknowledged request arrives, also after crashes and on a full disk, or is counted as
//! dropped.

use std::collections::BTreeSet;

use tributary_otlp::fields::{value, values};

use super::*;
use crate::forwarding_service::STOP_PATIENCE;

#[tokio::test(start_paused = true)]
async fn a_destination_that_is_down_holds_up_no_other_and_gets_its_backlog_after_a_crash() {
    let disk = MemoryDisk::new();
    let up = Server::up();
    let down = Server::down();
    let running = Running::start(&disk, false, vec![up.named("up")]).await;
    running.send("default", "before the second destination").await.unwrap();
    running.handle.set_destinations(vec![up.named("up"), down.named("down")], &[]);
    settle().await;
    for _ in 0..100 {
        running.send("default", "hello").await.unwrap();
    }
    settle().await;
    assert_eq!(
        (up.items(), running.handle.problems()),
        (101, vec![("down".into(), "it is down".into())])
    );

    running.crash(&disk, 1).await;
    let without =
        ForwardingService::open(options(false), vec![up.named("up")], Arc::new(disk.reopen()))
            .await;
    assert!(matches!(without, Err(OpenError::MissingDestination(_))));
    let running = Running::start(&disk, false, vec![up.named("up"), down.named("down")]).await;
    down.come_up().await;
    assert_eq!((up.items(), down.items(), running.handle.problems()), (101, 100, vec![]));
}

#[tokio::test(start_paused = true)]
async fn all_acknowledged_requests_arrive_although_the_edge_crashes_and_its_disk_fails() {
    let operations = [Operation::Replace, Operation::Sync, Operation::SyncDir, Operation::Name];
    let disk = MemoryDisk::new();
    let mut requests = 0_u32;
    let server = Server::new(move |_| {
        requests += 1;
        if requests % 7 < 3 { Response::Down } else { Response::After(Duration::from_millis(50)) }
    });
    let mut acknowledged = BTreeSet::new();
    for seed in 0..40 {
        let running = Running::start(&disk, true, vec![server.named("a")]).await;
        disk.fail(Fault { times: 3, ..Fault::nth(operations[seed as usize % 4], seed / 4) });
        for number in 0..seed {
            let text = format!("{seed} {number:200}");
            if running.send(["a", "b", "c"][number as usize % 3], &text).await.is_ok() {
                acknowledged.insert(text.into_bytes());
            }
            sleep(Duration::from_millis(number % 5 * 100)).await;
        }
        running.crash(&disk, seed).await;
        disk.clear_faults();
    }
    let _running = Running::start(&disk, true, vec![server.named("a")]).await;
    server.come_up().await;
    assert!(acknowledged.len() > 500, "{}", acknowledged.len());
    for request in server.accepted.lock().iter() {
        for block in values(&request.body, 1) {
            acknowledged.remove([2, 2, 5, 1].into_iter().fold(block, value));
        }
    }
    assert_eq!(acknowledged.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_the_queue_has_filled_is_freed_once_the_destination_is_back() {
    let disk = MemoryDisk::new();
    let server = Server::down();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    disk.set_capacity(Some(LIMIT_BYTES / 2));
    while running.send("default", "x").await.is_ok() {}
    disk.set_capacity(Some(disk.used_bytes()));
    server.come_up().await;
    running.send("default", &"x".repeat(1000)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn requests_of_one_tenant_are_joined_and_a_rejected_one_is_dropped_alone() {
    let server = Server::up();
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("a")]).await;
    for (tenant, text) in [("a", "1"), ("a", "2"), ("b", "3"), ("b", "poison"), ("b", "4")] {
        running.send(tenant, text).await.unwrap();
    }
    settle().await;
    let mut tenants: Vec<_> =
        server.accepted.lock().iter().map(|request| request.tenant.to_string()).collect();
    tenants.sort();
    assert_eq!(
        (tenants.join(""), server.items(), running.dropped("rejected")),
        ("abb".into(), 4, 1)
    );
}

#[tokio::test(start_paused = true)]
async fn an_item_that_cannot_be_masked_is_dropped_and_counted_once() {
    let server = Server::up();
    let mut destination = server.named("a");
    destination.edits.masks =
        serde_json::from_str(r#"[{"pattern": "poison"}, {"pattern": "x(.*y)?"}]"#).unwrap();
    let running = Running::start(&MemoryDisk::new(), false, vec![destination]).await;
    for text in ["poison", &"x".repeat(1000), "hello"] {
        running.send("default", text).await.unwrap();
    }
    settle().await;
    let dropped = ["edit_failed", "filtered", "rejected"].map(|reason| running.dropped(reason));
    assert_eq!((server.items(), dropped), (2, [1, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn gzip_goes_on_byte_for_byte_and_is_never_joined() {
    let server = Server::up();
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("a")]).await;
    let compressed = Entry {
        is_gzip: true,
        body: Bytes::from_static(b"nothing may decompress this"),
        ..entry("default", "a")
    };
    for _ in 0..2 {
        running.append(compressed.clone()).await.unwrap();
    }
    settle().await;
    let bodies: Vec<_> = server
        .accepted
        .lock()
        .iter()
        .map(|request| (request.is_gzip, request.body.clone()))
        .collect();
    assert_eq!(bodies, vec![(true, compressed.body); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_drops_the_oldest_and_counts_each_item() {
    let disk = MemoryDisk::new();
    let server = Server::down();
    let healthy = Server::up();
    let running = Running::start(&disk, false, vec![server.named("a"), healthy.named("b")]).await;
    for number in 0..1000 {
        running.send("shop", &format!("{number:500}")).await.unwrap();
        sleep(Duration::from_millis(30)).await;
        assert!(disk.used_bytes() < LIMIT_BYTES + 2000);
    }
    running.handle.set_destinations(vec![server.named("a"), healthy.named("b")], &[]);
    settle().await;
    server.come_up().await;
    assert!(running.dropped("queue_full") > 800 && healthy.items() >= 1000);
    assert_eq!(server.items() + running.dropped("queue_full"), 1000);
}

#[tokio::test(start_paused = true)]
async fn a_slow_destination_has_each_item_sent_or_dropped_but_not_both() {
    let server = Server::new(|_| Response::After(Duration::from_secs(5)));
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("a")]).await;
    for number in 0..1000 {
        running.send("shop", &format!("{number:500}")).await.unwrap();
        sleep(Duration::from_millis(10)).await;
    }
    settle().await;
    assert!(running.dropped("queue_full") > 500);
    assert_eq!(server.items() + running.dropped("queue_full"), 1000);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_not_durable_is_refused_and_not_sent() {
    let disk = MemoryDisk::new();
    let server = Server::up();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    disk.fail(Fault::nth(Operation::Sync, 0));
    assert!(running.send("default", "a").await.is_err_and(|error| error.is_retryable()));
    running.send("default", "a").await.unwrap();
    settle().await;
    assert_eq!(server.items(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_the_destinations_that_work_and_names_the_others() {
    let up = Server::up();
    let down = Server::down();
    let running =
        Running::start(&MemoryDisk::new(), false, vec![up.named("up"), down.named("down")]).await;
    running.send("default", "a").await.unwrap();
    let began = Instant::now();
    running.stop.send_replace(true);
    assert_eq!(
        (running.task.await.unwrap().unwrap_err().0, up.items()),
        (vec!["down".to_owned()], 1)
    );
    assert!(began.elapsed() < STOP_PATIENCE + Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_outlasts_a_short_failure() {
    let server = Server::down();
    let running = Running::start(&MemoryDisk::new(), false, vec![server.named("busy")]).await;
    running.send("default", "a").await.unwrap();
    running.stop.send_replace(true);
    sleep(Duration::from_secs(1)).await;
    server.come_up().await;
    running.task.await.unwrap().unwrap();
    assert_eq!(server.items(), 1);
}
