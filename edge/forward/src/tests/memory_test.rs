//! Requests that are large, or that the edits make large.

use super::*;

/// A destination that adds 10 kB to each resource.
fn adding(server: &Arc<Server>, name: &str) -> Destination {
    let mut destination = Destination { concurrency: 8, ..server.named(name) };
    let add = serde_json::json!({"add": {"site": "x".repeat(10_000)}});
    destination.edits.attributes = serde_json::from_value(add).unwrap();
    destination
}

/// A request with 6 bytes for each resource, which has one log record.
fn resources(tenant: &str, count: usize) -> Entry {
    entry_from_request(tenant, nested(&[1, 2, 2], &[]).repeat(count))
}

/// The size of the messages that a server has received, and that the forwarder still holds.
fn held_bytes(server: &Server) -> usize {
    let received = server.received.lock();
    received.iter().filter(|sent| !sent.body.is_unique()).map(|sent| sent.body.len()).sum()
}

#[tokio::test(start_paused = true)]
async fn requests_that_grow_take_no_memory_during_a_backoff_and_little_in_flight() {
    let down = Server::new(|_| Response::Busy(Duration::from_secs(300)));
    let hanging =
        Server::new(|sent| if sent.tenant.as_str() == "evil" { Response::Never } else { AT_ONCE });
    let running = Running::start_large(vec![adding(&down, "a"), adding(&hanging, "b")]).await;
    for _ in 0..8 {
        running.append(resources("evil", 5000)).await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(down.received.lock().len(), 1);
    assert_eq!(held_bytes(&down), 0);
    assert!((1..12 << 20).contains(&held_bytes(&hanging)), "{}", held_bytes(&hanging));
    running.send("shop", "hello").await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(hanging.items_for("shop"), 1);
}

#[tokio::test(start_paused = true)]
async fn each_item_of_a_request_in_pieces_arrives_once_although_every_third_message_fails() {
    let mut requests = 0_u32;
    let server = Server::new(move |_| {
        requests += 1;
        if requests.is_multiple_of(3) { Response::Down } else { AT_ONCE }
    });
    let destination = Destination { message_bytes: 1 << 20, ..adding(&server, "a") };
    let running = Running::start_large(vec![destination]).await;
    let small = nested(&[1, 2, 2], &[]).repeat(500);
    let too_large = nested(&[1, 2, 2, 5, 1], &vec![b'x'; 5 << 20]);
    running
        .append(entry_from_request("shop", [&small[..], &too_large, &small].concat()))
        .await
        .unwrap();
    settle().await;
    assert_eq!(server.items(), 1000);
    assert_eq!(running.rejections("shop"), [("forward_too_large".into(), 1)]);
    assert!(server.received.lock().iter().all(|sent| sent.body.len() <= 1 << 20));
}

#[tokio::test(start_paused = true)]
async fn what_the_edits_make_of_a_request_beyond_their_limit_is_counted() {
    let server = Server::up();
    let running = Running::start_large(vec![adding(&server, "a")]).await;
    running.append(resources("evil", 100_000)).await.unwrap();
    settle().await;
    assert!((10_000..10_500).contains(&server.items()), "{}", server.items());
    assert_eq!(server.items() + running.dropped("too_large"), 100_000);
}

/// A destination whose whole part of the memory is held by a request that gets no response.
async fn filled_by_one_tenant(server: &Arc<Server>) -> Running {
    let destination = Destination { message_bytes: 32 << 20, concurrency: 64, ..server.named("a") };
    let running = Running::start_large(vec![destination]).await;
    running.send("large", &"x".repeat(17 << 20)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    running
}

#[tokio::test(start_paused = true)]
async fn small_requests_go_on_while_a_large_one_holds_the_memory_and_other_large_ones_wait() {
    let server = Server::new(|sent| match sent.tenant.as_str() {
        "large" => Response::After(Duration::from_secs(30)),
        _ => AT_ONCE,
    });
    let running = filled_by_one_tenant(&server).await;
    running.send("medium", &"x".repeat(3 << 20)).await.unwrap();
    running.send("larger", &"x".repeat(5 << 20)).await.unwrap();
    for sent in 1..=5 {
        running.send("shop", "hello").await.unwrap();
        sleep(Duration::from_secs(1)).await;
        assert_eq!((server.items_for("shop"), server.items()), (sent, sent));
    }
    settle().await;
    assert_eq!(["large", "medium", "larger"].map(|tenant| server.items_for(tenant)), [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn the_reserve_for_small_requests_has_a_limit() {
    let server = Server::new(|_| Response::Never);
    let running = filled_by_one_tenant(&server).await;
    for tenant in 0..20 {
        running.send(&format!("tenant-{tenant}"), &"x".repeat(1 << 20)).await.unwrap();
    }
    settle().await;
    assert_eq!(server.received.lock().len(), 1 + 16);
}
