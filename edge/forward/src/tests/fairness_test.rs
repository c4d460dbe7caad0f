//! What one tenant or its destination does costs no other tenant data or time.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn delivered_requests_do_not_count_against_the_limit_while_another_tenant_waits() {
    for clients_wait in [false, true] {
        let down = Server::down();
        let up = Server::up();
        let destinations = vec![down.only_for("shop"), up.only_for("other")];
        let running = Running::start(&MemoryDisk::new(), clients_wait, destinations).await;
        for _ in 0..20 {
            running.send("shop", "precious").await.unwrap();
            sleep(SECOND).await;
        }
        for _ in 0..500 {
            running.send("other", &"x".repeat(1000)).await.unwrap();
            sleep(SECOND / 20).await;
        }
        down.come_up().await;
        assert_eq!((down.items(), up.items(), running.dropped("queue_full")), (20, 500, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_tenant_that_has_the_most_loses_data_and_it_is_told() {
    let disk = MemoryDisk::new();
    let server = Server::down();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    let text = "x".repeat(1000);
    for _ in 0..20 {
        running.send("quiet", &text).await.unwrap();
    }
    for _ in 0..500 {
        running.send("noisy", &text).await.unwrap();
        assert!(disk.used_bytes() < LIMIT_BYTES + 2000);
    }
    server.come_up().await;
    let lost = 500 - server.items_for("noisy");
    assert!((455..475).contains(&lost), "{lost}");
    assert_eq!(running.rejections("noisy"), [("forward_queue_full".into(), lost)]);
    assert_eq!((server.items_for("quiet"), running.rejections("quiet")), (20, vec![]));
}

#[tokio::test(start_paused = true)]
async fn with_wait_each_tenant_leaves_capacity_for_the_next_and_nothing_is_dropped() {
    let down = Server::down();
    let up = Server::up();
    let tenants = ["first", "second", "third"];
    let mut destinations = Vec::from(tenants.map(|tenant| down.only_for(tenant)));
    destinations.push(up.only_for("healthy"));
    let running = Running::start(&MemoryDisk::new(), true, destinations).await;
    let text = "x".repeat(1000);
    let mut accepted = [0; 3];
    for (tenant, accepted) in tenants.iter().zip(&mut accepted) {
        while running.send(tenant, &text).await.is_ok() {
            *accepted += 1;
        }
    }
    assert!(matches!(accepted, [28..=32, 13..=17, 6..=9]), "{accepted:?}");
    for _ in 0..100 {
        running.send("healthy", &text).await.unwrap();
        sleep(SECOND / 5).await;
    }
    down.come_up().await;
    assert_eq!((down.items(), up.items()), (accepted.iter().sum(), 100));
    running.send("first", &text).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_tenant_that_is_throttled_or_gets_no_response_delays_no_other() {
    let server = Server::new(|request| match request.tenant.as_str() {
        "throttled" => Response::Busy(100 * SECOND),
        "hanging" => Response::Never,
        _ => AT_ONCE,
    });
    let running =
        Running::start_large(vec![Destination { concurrency: 8, ..server.named("a") }]).await;
    for sent in 1..=50 {
        for tenant in ["throttled", "hanging", "shop"] {
            running.send(tenant, "hello").await.unwrap();
        }
        sleep(SECOND / 5).await;
        assert_eq!(server.items_for("shop"), sent);
    }
    let received = server.received.lock();
    let requests_for =
        |tenant| received.iter().filter(|sent| sent.tenant.as_str() == tenant).count();
    assert_eq!(["throttled", "hanging"].map(requests_for), [1, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_signal_that_a_destination_refuses_delays_no_other() {
    let server =
        Server::new(|sent| if sent.signal == Signal::Logs { Response::Down } else { AT_ONCE });
    let signals = vec![Signal::Traces, Signal::Logs];
    let running = Running::start_large(vec![Destination { signals, ..server.named("a") }]).await;
    for _ in 0..20 {
        running.send("shop", "log").await.unwrap();
        running.append(Entry { signal: Signal::Traces, ..entry("shop", "span") }).await.unwrap();
        sleep(SECOND / 5).await;
    }
    assert_eq!(server.items(), 20);
}

#[tokio::test(start_paused = true)]
async fn tenants_with_small_and_large_requests_get_the_same_bytes_per_second() {
    let server = Server::new(|sent| Response::After(SECOND * sent.body.len() as u32 / 100_000));
    let running =
        Running::start_large(vec![Destination { concurrency: 1, ..server.named("a") }]).await;
    for (tenant, bytes, count) in [("large", 50_000, 40), ("small", 2000, 1000)] {
        // Compressed requests are never joined.
        let request = Entry { is_gzip: true, ..entry(tenant, &"x".repeat(bytes)) };
        for _ in 0..count {
            running.append(request.clone()).await.unwrap();
        }
    }
    sleep(20 * SECOND).await;
    let large_bytes = 50_000 * server.items_for("large");
    let small_bytes = 2000 * server.items_for("small");
    assert!(small_bytes > 800_000, "{small_bytes}");
    assert!(large_bytes.abs_diff(small_bytes) <= 100_000, "{large_bytes} {small_bytes}");
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_is_down_gets_ten_requests_a_second_and_then_all_data_at_once() {
    let server = Server::down();
    let running =
        Running::start_large(vec![Destination { concurrency: 8, ..server.named("a") }]).await;
    for tenant in 0..300 {
        running.send(&format!("tenant-{tenant}"), "hello").await.unwrap();
    }
    sleep(10 * SECOND).await;
    server.received.lock().clear();
    sleep(20 * SECOND).await;
    let requests = server.received.lock().len();
    assert!((150..=210).contains(&requests), "{requests}");
    *server.behaviour.lock() = Box::new(|_| AT_ONCE);
    sleep(11 * SECOND).await;
    assert_eq!(server.items(), 300);
}

/// Lets the requests of all tenants time out from now on, but gives `shop` this response.
fn time_out_all_but_shop(server: &Server, response: fn() -> Response) {
    *server.behaviour.lock() = Box::new(move |sent| match sent.tenant.as_str() {
        "shop" => response(),
        _ => Response::Timeout(30 * SECOND),
    });
}

/// A forwarder whose destination has been down for 20 tenants and for `shop`.
async fn after_an_outage(server: &Arc<Server>, concurrency: usize) -> Running {
    let running =
        Running::start_large(vec![Destination { concurrency, ..server.named("a") }]).await;
    for tenant in 0..20 {
        running.send(&format!("tenant-{tenant}"), "hello").await.unwrap();
    }
    running.send("shop", "hello").await.unwrap();
    settle().await;
    running
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_a_tenant_does_not_wait_for_the_timeouts_of_others_while_slots_are_free() {
    let server = Server::down();
    let _running = after_an_outage(&server, 32).await;
    time_out_all_but_shop(&server, || Response::Down);
    sleep(11 * SECOND).await;
    time_out_all_but_shop(&server, || AT_ONCE);
    sleep(13 * SECOND).await;
    assert_eq!(server.items_for("shop"), 1);
}

#[tokio::test(start_paused = true)]
async fn tenants_that_keep_timing_out_leave_slots_to_one_that_has_recovered() {
    let server = Server::down();
    let running = after_an_outage(&server, 8).await;
    time_out_all_but_shop(&server, || Response::Down);
    sleep(300 * SECOND).await;
    time_out_all_but_shop(&server, || AT_ONCE);
    sleep(11 * SECOND).await;
    for sent in 1..=60 {
        assert_eq!(server.items_for("shop"), sent);
        running.send("shop", "hello").await.unwrap();
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_tenant_has_no_queue_and_its_next_one_ignores_the_old_positions() {
    let disk = MemoryDisk::new();
    let server = Server::up();
    let running = Running::start(&disk, false, vec![server.named("a")]).await;
    for _ in 0..5 {
        running.send("shop", "early").await.unwrap();
    }
    settle().await;
    disk.fail(Fault::always(Operation::Replace));
    sleep(300 * SECOND).await;
    assert!(queue_folders(&disk).await.is_empty());

    running.send("shop", "late").await.unwrap();
    running.crash(&disk, 1).await;
    disk.clear_faults();
    let _running = Running::start(&disk, false, vec![server.named("a")]).await;
    settle().await;
    assert_eq!(server.items(), 6);
}
