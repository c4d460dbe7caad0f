use futures::{FutureExt, poll};

use super::*;

#[test]
fn a_fair_share_leaves_slots_for_each_further_tenant() {
    let slots = Budget::<&str>::new(16);
    let take_all = |tenant| {
        std::iter::from_fn(|| slots.try_acquire_for(&tenant, Share::Fair, 1)).collect::<Vec<_>>()
    };
    let held = ["a", "b", "c", "d", "e", "f"].map(take_all);
    assert_eq!(held.each_ref().map(Vec::len), [8, 4, 2, 1, 1, 0]);
    drop(held);
    assert_eq!(take_all("f").len(), 8);
}

#[tokio::test]
async fn tenants_take_turns_however_many_requests_each_has() {
    let slots = Budget::<&str>::new(1);
    let order = Arc::new(Mutex::new(String::new()));
    let mut first = slots.acquire_for(&"a", Share::All, 1).await;
    let mut waiting = tokio::task::JoinSet::new();
    for tenant in ["a", "a", "a", "b", "b", "c"] {
        let request = slots.enqueue(&tenant, Share::All, 1, Position::Last);
        let order = order.clone();
        waiting.spawn(async move {
            let _slot = request.served().await;
            order.lock().push_str(tenant);
        });
    }
    drop(slots.enqueue(&"gives-up", Share::All, 1, Position::Last));
    assert!(first.is_awaited_by_other_tenant());
    first = first.pass().await;
    assert_eq!(*order.lock(), "bc", "the tenant's own requests still wait");
    drop(first);
    waiting.join_all().await;
    assert_eq!(*order.lock(), "bcbaaa");
}

#[tokio::test]
async fn small_requests_wait_behind_a_large_one_until_it_is_withdrawn() {
    let bytes = Budget::<&str>::new(10);
    let _held = bytes.acquire_for(&"a", Share::All, 4).await;
    let mut large = Box::pin(bytes.acquire_for(&"b", Share::All, 7));
    let mut small = Box::pin(bytes.acquire_for(&"a", Share::All, 1));
    assert!(poll!(&mut large).is_pending());
    assert!(poll!(&mut small).is_pending());
    assert!(bytes.try_acquire_for(&"c", Share::All, 1).is_none());
    drop(large);
    assert!(poll!(&mut small).is_ready());
}

#[tokio::test]
async fn a_tenant_at_its_limit_holds_up_no_other() {
    let bytes = Budget::<&str>::new(10);
    let share = Share::AtMost(3);
    let alone = bytes.try_acquire_for(&"a", share, 5).expect("its only permit may be larger");
    let mut next = Box::pin(bytes.acquire_for(&"a", share, 1));
    assert!(poll!(&mut next).is_pending());
    assert!(bytes.acquire_for(&"b", share, 3).now_or_never().is_some());
    assert!(bytes.try_acquire_for(&"c", Share::AtMost(0), 1).is_none());
    drop(alone);
    assert!(poll!(&mut next).is_ready());
}

#[tokio::test]
async fn a_request_that_is_dropped_after_it_was_served_frees_its_permit() {
    let slots: Budget = Budget::new(1);
    let held = slots.acquire(1).await;
    let mut next = Box::pin(slots.acquire(1));
    assert!(poll!(&mut next).is_pending());
    drop(held);
    assert_eq!(slots.free(), 0);
    drop(next);
    assert_eq!(slots.free(), 1);
}

#[test]
fn more_than_the_capacity_runs_alone_if_it_can_wait_and_is_refused_otherwise() {
    let bytes: Budget = Budget::new(10);
    assert!(bytes.try_acquire(11).is_none());
    assert_eq!(bytes.acquire(11).now_or_never().map(|permit| permit.amount()), Some(10));
}

#[test]
fn a_permit_grows_shrinks_and_splits() {
    let bytes: Budget = Budget::new(10);
    let mut permit = bytes.empty_permit(&(), Share::All);
    assert!(!permit.try_grow_leaving(9, 2));
    assert!(permit.try_grow_leaving(8, 2));
    permit.shrink(1);
    let part = permit.split(3);
    assert_eq!((permit.amount(), part.amount(), bytes.used()), (4, 3, 7));
    drop(permit);
    assert_eq!(bytes.used(), 3);
}

#[tokio::test]
async fn metrics_of_budgets_with_one_name_add_up() {
    let shared = Arc::<BudgetMetrics>::default();
    let first: Budget = Budget::with_metrics(10, shared.clone());
    let second: Budget = Budget::new(5);
    let named = [("queue", shared), second.named("queue")];
    let values = || {
        let metrics = BudgetMetrics::collect(named.clone());
        metrics.iter().map(|metric| metric.samples()[0].value).collect::<Vec<_>>()
    };
    let held = (first.acquire(7).await, second.acquire(1).await);
    assert!(first.try_acquire(4).is_none());
    let mut waiting = Box::pin(first.acquire(4));
    assert!(poll!(&mut waiting).is_pending());
    assert_eq!(values(), [15.0, 8.0, 1.0, 1.0], "capacity, used, waiting and refused");
    drop((waiting, held));
    drop(first);
    assert_eq!(values(), [5.0, 0.0, 0.0, 1.0]);
}

#[test]
fn threads_that_take_and_withdraw_never_exceed_the_capacity_and_leak_nothing() {
    let bytes = Budget::<usize>::new(8);
    let held = crate::Gauge::default();
    let take_and_withdraw = |tenant: usize| {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        for round in 0..2000 {
            let request = bytes.acquire_for(&tenant, Share::Fair, 1 + round % 5);
            let permit = if round % 3 == 0 {
                request.now_or_never()
            } else {
                Some(runtime.block_on(request))
            };
            let amount = permit.as_ref().map_or(0, Permit::amount) as u64;
            held.add(amount);
            assert!(held.get() <= 8);
            held.sub(amount);
        }
    };
    std::thread::scope(|scope| {
        for tenant in [0, 0, 1, 1] {
            scope.spawn(move || take_and_withdraw(tenant));
        }
    });
    assert_eq!((bytes.free(), bytes.0.metrics.waiting.get()), (8, 0));
}
