//! A change of the destinations delivers a backlog, or counts it as dropped.

use super::*;

const ELEVEN_MINUTES: Duration = Duration::from_secs(660);

/// A forwarder whose destination `a` lacks 20 log records of the tenant `shop`.
async fn with_backlog(disk: &MemoryDisk, server: &Arc<Server>) -> Running {
    let running = Running::start(disk, false, vec![server.named("a")]).await;
    for _ in 0..20 {
        let audience = Audience::Unsampled;
        running.append(Entry { audience, ..entry("shop", &"x".repeat(1000)) }).await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    running
}

/// The changes after which `a` would not get such a request.
fn changes(server: &Arc<Server>) -> [Vec<Destination>; 3] {
    [
        Vec::new(),
        vec![Destination { signals: vec![Signal::Traces], ..server.named("a") }],
        vec![Destination { name: "a".into(), ..server.only_for("other") }],
    ]
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_becomes_sampled_gets_its_backlog() {
    let server = Server::down();
    let running = with_backlog(&MemoryDisk::new(), &server).await;
    running
        .handle
        .set_destinations(vec![Destination { is_sampled: true, ..server.named("a") }], &[]);
    sleep(ELEVEN_MINUTES).await;
    server.come_up().await;
    assert_eq!(server.items(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_that_is_no_longer_configured_goes_to_the_server_that_it_was_accepted_for() {
    let new_server = Server::up();
    for destinations in changes(&new_server) {
        let server = Server::down();
        let running = with_backlog(&MemoryDisk::new(), &server).await;
        running.handle.set_destinations(destinations, &[]);
        settle().await;
        server.come_up().await;
        sleep(ELEVEN_MINUTES).await;
        assert_eq!((server.items(), new_server.items(), running.dropped("removed")), (20, 0, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn such_a_backlog_is_counted_as_dropped_if_it_cannot_be_sent() {
    let server = Server::down();
    for destinations in changes(&server) {
        let disk = MemoryDisk::new();
        let running = with_backlog(&disk, &server).await;
        running.handle.set_destinations(destinations, &[]);
        settle().await;
        assert_eq!((running.dropped("removed"), running.handle.problems()), (0, vec![]));
        sleep(ELEVEN_MINUTES).await;
        assert_eq!(running.dropped("removed"), 20);
        assert_eq!(running.rejections("shop"), [("forward_removed".into(), 20)]);
        assert!(queue_folders(&disk).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_is_missing_at_a_start_gets_its_backlog_or_has_it_counted() {
    for comes_back in [false, true] {
        let disk = MemoryDisk::new();
        let server = Server::down();
        with_backlog(&disk, &server).await.crash(&disk, 1).await;
        let options = Options { needs_all_destinations: false, ..options(false) };
        let running = Running::start_with(&disk, options, Vec::new()).await;
        server.come_up().await;
        if comes_back {
            running.handle.set_destinations(vec![server.named("a")], &[]);
        }
        sleep(ELEVEN_MINUTES).await;
        let expected = if comes_back { (20, 0) } else { (0, 20) };
        assert_eq!((server.items(), running.dropped("removed")), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_names_a_removed_destination_whose_backlog_stays() {
    let running = with_backlog(&MemoryDisk::new(), &Server::down()).await;
    running.handle.set_destinations(Vec::new(), &[]);
    running.stop.send_replace(true);
    assert_eq!(running.task.await.unwrap().unwrap_err().0, ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_destination_that_is_unchanged_keeps_its_requests_in_flight_and_its_backoff() {
    let slow = Server::new(|_| Response::After(Duration::from_secs(25)));
    let busy = Server::new(|_| Response::Busy(Duration::from_secs(300)));
    let destinations = || vec![slow.named("slow"), busy.named("busy"), Server::up().named("new")];
    let running = Running::start_large(destinations()).await;
    running.send("shop", "hello").await.unwrap();
    sleep(Duration::from_secs(1)).await;
    running.handle.set_destinations(destinations(), &["slow", "busy"]);
    settle().await;
    assert_eq!((slow.received.lock().len(), slow.items(), busy.received.lock().len()), (1, 1, 1));
    assert_eq!(running.handle.problems(), [("busy".into(), "it is busy".into())]);
}

#[tokio::test(start_paused = true)]
async fn new_settings_wait_for_a_response_for_some_time_and_then_send_the_request_again() {
    for (response_s, expected) in [(5, (1, 0)), (30, (0, 1))] {
        for failures in [0, 1] {
            let mut requests = 0;
            let old = Server::new(move |_| {
                requests += 1;
                let response = Response::After(Duration::from_secs(response_s));
                if requests > failures { response } else { Response::Down }
            });
            let new = Server::up();
            let running = Running::start_large(vec![old.named("a")]).await;
            running.send("shop", "hello").await.unwrap();
            sleep(Duration::from_secs(1)).await;
            running.handle.set_destinations(vec![new.named("a")], &[]);
            settle().await;
            assert_eq!((old.items(), new.items()), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_a_request_in_pieces_is_sent_with_the_new_settings() {
    let old = Server::new(|_| Response::After(Duration::from_secs(2)));
    let new = Server::up();
    let destination = Destination { message_bytes: 16 << 10, ..old.named("a") };
    let running = Running::start_large(vec![destination]).await;
    let request = nested(&[1, 2, 2, 5, 1], &[b'x'; 10_000]).repeat(5);
    running.append(entry_from_request("shop", request)).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    running.handle.set_destinations(vec![new.named("a")], &[]);
    settle().await;
    assert_eq!((old.items(), new.items()), (1, 4));
}
