use std::sync::Barrier;
use std::time::Duration;

use tokio::task::JoinSet;

use super::*;

const FINGERPRINT: Fingerprint = Fingerprint(77);
const NOW: Uptime = Uptime(1_000);

fn dedup() -> Dedup {
    Dedup::new(Options::default(), 7)
}

fn answer() -> TraceResponse {
    TraceResponse { accepted: 3, late: 2, future: 1 }
}

fn new(dedup: &Dedup) -> RegistrationGuard {
    match dedup.register(FINGERPRINT, NOW) {
        Registration::New(registered) => registered,
        other => panic!("it is not new: {other:?}"),
    }
}

fn waiter(dedup: &Dedup) -> oneshot::Receiver<Outcome> {
    match dedup.register(FINGERPRINT, NOW) {
        Registration::InFlight(waiter) => waiter,
        other => panic!("it is not in flight: {other:?}"),
    }
}

/// The outcome that a waiting request receives.
async fn outcome(waiter: oneshot::Receiver<Outcome>) -> Outcome {
    let outcome = tokio::time::timeout(Duration::from_secs(10), waiter).await;
    outcome.expect("a waiter gets an outcome in time").expect("a waiter gets an outcome")
}

#[tokio::test]
async fn waiting_requests_get_the_first_answer() {
    let dedup = dedup();
    let first = new(&dedup);
    let mut waiters = [waiter(&dedup), waiter(&dedup), waiter(&dedup)];
    let other = dedup.register(Fingerprint(78), NOW);
    assert!(matches!(other, Registration::New(_)), "another request is not affected");
    for waiter in &mut waiters {
        waiter.try_recv().expect_err("not before the sync");
    }
    first.complete(NOW, answer());
    for waiter in waiters {
        assert_eq!(outcome(waiter).await, Ok(answer()));
    }
    let Registration::Known(known) = dedup.register(FINGERPRINT, NOW) else { panic!("remembered") };
    assert_eq!(known, answer());
}

#[tokio::test]
async fn dropping_a_registration_fails_waiting_requests_and_the_next_is_new() {
    let dedup = dedup();
    let first = new(&dedup);
    let waiter = waiter(&dedup);
    drop(first);
    let error = outcome(waiter).await.expect_err("nothing counts");
    assert!(error.is_retryable(), "{error}");
    assert_eq!(dedup.in_flight(), 0);
    new(&dedup).complete(NOW, answer());
    assert!(matches!(dedup.register(FINGERPRINT, NOW), Registration::Known(_)));
}

#[tokio::test]
async fn a_panic_fails_waiting_requests_and_the_next_is_new() {
    let dedup = dedup();
    let first = new(&dedup);
    let waiter = waiter(&dedup);
    let (go, gone) = oneshot::channel::<()>();
    let task = tokio::spawn(async move {
        let _first = first;
        gone.await.expect("the test lets it continue");
        panic!("injected");
    });
    go.send(()).expect("it waits");
    let error = outcome(waiter).await.expect_err("nothing counts");
    assert!(error.is_retryable(), "{error}");
    assert!(task.await.expect_err("it panicked").is_panic());
    drop(new(&dedup));
}

#[tokio::test]
async fn waiting_requests_get_the_same_error_if_it_is_retryable() {
    let dedup = dedup();
    let first = new(&dedup);
    let waits = waiter(&dedup);
    let full = IngestError::Journal("the disk is full".into());
    first.refuse(full.clone());
    assert_eq!(outcome(waits).await, Err(full));
    let first = new(&dedup);
    let waits = waiter(&dedup);
    first.refuse(IngestError::TooLarge("ten times".into()));
    assert_eq!(outcome(waits).await, Err(IngestError::Unfinished));
    assert!(IngestError::Unfinished.is_retryable());
    drop(new(&dedup));
}

#[tokio::test]
async fn a_request_without_spans_answers_waiting_requests_and_is_not_remembered() {
    let dedup = dedup();
    let first = new(&dedup);
    let waits = waiter(&dedup);
    first.dismiss(TraceResponse::default());
    assert_eq!(outcome(waits).await, Ok(TraceResponse::default()));
    assert_eq!((dedup.in_flight(), dedup.len()), (0, 0));
    drop(new(&dedup));
}

#[tokio::test]
async fn a_waiting_client_that_hangs_up_does_not_affect_others() {
    let dedup = dedup();
    let first = new(&dedup);
    let gone = waiter(&dedup);
    let stays = waiter(&dedup);
    drop(gone);
    first.complete(NOW, answer());
    assert_eq!(outcome(stays).await, Ok(answer()));
}

#[tokio::test]
async fn requests_beyond_the_maximum_number_of_waiters_are_told_to_try_again() {
    let dedup = dedup();
    let first = new(&dedup);
    let waiters: Vec<_> = (0..MAX_WAITERS).map(|_| waiter(&dedup)).collect();
    let error = outcome(waiter(&dedup)).await.expect_err("too many");
    assert!(error.is_retryable(), "{error}");
    first.complete(NOW, answer());
    for waiter in waiters {
        assert_eq!(outcome(waiter).await, Ok(answer()));
    }
    // The waiters are gone, so there is capacity for others.
    let (first, waits) = match dedup.register(Fingerprint(5), NOW) {
        Registration::New(first) => (first, dedup.register(Fingerprint(5), NOW)),
        other => panic!("it is not new: {other:?}"),
    };
    let Registration::InFlight(mut waits) = waits else { panic!("it is in flight") };
    waits.try_recv().expect_err("it waits");
    drop(first);
}

#[test]
fn one_of_several_identical_requests_is_new() {
    const THREADS: usize = 4;
    const ROUNDS: u128 = 300;
    let dedup = dedup();
    let barrier = Barrier::new(THREADS);
    std::thread::scope(|scope| {
        let racers: Vec<_> = (0..THREADS)
            .map(|_| {
                scope.spawn(|| {
                    let wins_race = |round| {
                        barrier.wait();
                        let registration = dedup.register(Fingerprint(round), NOW);
                        // No registration is dropped before all threads have tried.
                        barrier.wait();
                        matches!(registration, Registration::New(_))
                    };
                    (0..ROUNDS).map(wins_race).collect::<Vec<_>>()
                })
            })
            .collect();
        let won: Vec<_> = racers.into_iter().map(|racer| racer.join().unwrap()).collect();
        for round in 0..ROUNDS as usize {
            assert_eq!(won.iter().filter(|won| won[round]).count(), 1, "round {round}");
        }
    });
    assert_eq!(dedup.in_flight(), 0);
}

/// Clients send the same bodies repeatedly, and the first request fails now and then. Each body
/// counts once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retries_over_many_connections_count_each_body_once() {
    const BODIES: u64 = 200;
    let dedup = dedup();
    let counted: Arc<Mutex<Vec<u64>>> = Arc::default();
    let mut clients = JoinSet::new();
    for client in 0..8 {
        let dedup = dedup.clone();
        let counted = Arc::clone(&counted);
        clients.spawn(async move {
            for body in 0..BODIES {
                let answer = TraceResponse { accepted: body, late: 0, future: 0 };
                let mut tries = 0;
                let answered = loop {
                    tries += 1;
                    match dedup.register(Fingerprint(body.into()), NOW) {
                        Registration::Known(answer) => break answer,
                        Registration::InFlight(waiter) => match waiter.await.unwrap() {
                            Ok(answer) => break answer,
                            Err(error) => assert!(error.is_retryable()),
                        },
                        Registration::New(registered) => {
                            tokio::task::yield_now().await;
                            if (body + client + tries) % 3 == 0 {
                                drop(registered);
                                continue;
                            }
                            counted.lock().push(body);
                            registered.complete(NOW, answer);
                            break answer;
                        }
                    }
                };
                assert_eq!(answered, answer);
            }
        });
    }
    tokio::time::timeout(Duration::from_secs(60), clients.join_all())
        .await
        .expect("no client waits forever");
    let mut counted = std::mem::take(&mut *counted.lock());
    counted.sort_unstable();
    assert_eq!(counted, (0..BODIES).collect::<Vec<_>>());
    assert_eq!((dedup.in_flight(), dedup.len()), (0, BODIES));
}
