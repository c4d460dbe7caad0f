use std::future::pending;
use std::time::Duration;

use futures::FutureExt;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep};

use super::{Task, TaskFailure, TaskGroup};

fn panicked(task: &'static str) -> TaskFailure {
    TaskFailure::Panicked { task, message: "boom".into() }
}

async fn boom() {
    panic!("boom");
}

/// A future that never ends, and a receiver that learns when the future is dropped.
fn endless() -> (impl Future<Output = ()>, oneshot::Receiver<()>) {
    let (alive, dropped) = oneshot::channel();
    let work = async move {
        let _alive = alive;
        pending::<()>().await;
    };
    (work, dropped)
}

#[tokio::test]
async fn a_panic_in_one_of_many_tasks_is_reported_while_the_others_run() {
    let mut group = TaskGroup::default();
    let failed = group.failed();
    for _ in 0..100 {
        group.spawn_endless("a healthy task", pending());
    }
    group.spawn_finite("the last task", boom());
    assert_eq!(failed.await, panicked("the last task"));
    assert_eq!(group.join().await, Err(panicked("the last task")));
    assert_eq!(group.stop().await, Err(panicked("the last task")));
    assert!(TaskFailure::recent().is_some());
}

#[tokio::test]
async fn only_a_finite_task_may_end_before_it_is_stopped() {
    let mut group = TaskGroup::default();
    group.spawn_finite("a job", async {});
    assert_eq!(group.join().await, Ok(()));
    group.spawn("a service", |_| async {});
    assert_eq!(group.join().await, Err(TaskFailure::Ended { task: "a service" }));

    let mut group = TaskGroup::default();
    group.spawn_endless("a loop", async {});
    assert_eq!(group.join().await, Err(TaskFailure::Ended { task: "a loop" }));
}

#[tokio::test(start_paused = true)]
async fn stopping_waits_for_services_and_cancels_the_other_tasks() {
    let mut group = TaskGroup::default();
    let (finish, mut finished) = oneshot::channel();
    group.spawn("a service", |shutdown| async move {
        shutdown.requested().await;
        sleep(Duration::from_secs(1)).await;
        finish.send(()).unwrap();
    });
    group.spawn_endless("a loop", pending());
    group.spawn_finite("a job", pending());
    group.spawn_restarting("a restarting loop", pending);
    assert_eq!(group.stop().await, Ok(()));
    assert_eq!(finished.try_recv(), Ok(()));
    assert!(group.failed().now_or_never().is_none());
}

#[tokio::test]
async fn an_escalated_failure_names_its_origin_and_cancels_the_siblings() {
    let (sibling, sibling_dropped) = endless();
    let owner = Task::<()>::spawn("the owner", async {
        let mut group = TaskGroup::default();
        group.spawn_endless("the sibling", sibling);
        group.spawn_endless("the origin", boom());
        group.supervise(pending()).await;
    });
    assert_eq!(owner.await, Err(panicked("the origin")));
    assert!(sibling_dropped.await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_restarting_task_backs_off_after_panics_and_early_ends() {
    let mut group = TaskGroup::default();
    let (start, mut starts) = mpsc::unbounded_channel();
    let began = Instant::now();
    let mut attempt = 0;
    group.spawn_restarting("a loop", move || {
        start.send(began.elapsed().as_millis()).unwrap();
        attempt += 1;
        async move {
            match attempt {
                1 | 2 => boom().await,
                3 => {}
                4 => sleep(Duration::from_secs(100)).await,
                _ => pending().await,
            }
        }
    });
    for expected_ms in [0, 100, 300, 700, 100_800] {
        assert_eq!(starts.recv().await, Some(expected_ms));
    }
    assert_eq!(group.stop().await, Ok(()));
}
