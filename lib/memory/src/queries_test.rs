//! These tests run with another allocator, so they count for themselves.

use super::*;
use crate::count;
use crate::tests::ONE_TEST;

const MIB: i64 = 1 << 20;
const ALL_BYTES: usize = 100 << 20;
const SHORT: Result<(), QueryMemoryError> = Err(QueryMemoryError::Short);

fn tenant_query(name: &str) -> CountedQuery<()> {
    let tenant = Tenant::new(name).unwrap();
    CountedQuery::start(QueryBudget::Shared { tenant, all_bytes: ALL_BYTES })
}

fn grow(query: &CountedQuery<()>, bytes: i64) -> Result<(), QueryMemoryError> {
    query.count(|| {
        count(bytes);
        check_query(0)
    })
}

#[tokio::test]
async fn queries_that_need_much_memory_run_one_after_the_other() {
    let _alone = ONE_TEST.lock().await;
    let first = tenant_query("a");
    let second = tenant_query("b");
    assert_eq!(grow(&first, 60 * MIB), Ok(()), "it takes the lock");
    assert_eq!(grow(&second, 20 * MIB), Ok(()), "it fits into the shared part");
    assert_eq!(grow(&second, 20 * MIB), SHORT);
    assert!(second.needs_lock());
    assert_eq!(grow(&tenant_query("c"), MIB / 2), Ok(()), "a small query always runs");
    assert_eq!(grow(&second, -40 * MIB), Ok(()));
    assert!(!first.delays_other_tenant());
    let mut waiting = Box::pin(second.wait_for_lock());
    assert!(futures::poll!(&mut waiting).is_pending());
    assert!(first.delays_other_tenant());
    drop(first);
    waiting.await;
    assert_eq!(grow(&second, 90 * MIB), Ok(()));
    assert_eq!(grow(&second, 20 * MIB), Err(QueryMemoryError::TooLarge { limit_bytes: ALL_BYTES }));
    assert!(!second.needs_lock(), "waiting would not help");
}

#[test]
fn a_query_with_its_own_budget_depends_on_no_other_and_is_refused_before_it_allocates() {
    let _alone = ONE_TEST.blocking_lock();
    let large = tenant_query("a");
    assert_eq!(grow(&large, 99 * MIB), Ok(()));
    let for_other_core = CountedQuery::start(QueryBudget::Free { all_bytes: ALL_BYTES });
    assert_eq!(grow(&for_other_core, 5 * MIB), SHORT);
    let limit_bytes = 10 << 20;
    let rule_query = CountedQuery::start(QueryBudget::Own { bytes: limit_bytes });
    assert_eq!(grow(&rule_query, 9 * MIB), Ok(()));
    let refused = rule_query.count(|| check_query(2 << 20));
    assert_eq!(refused, Err(QueryMemoryError::TooLarge { limit_bytes }));
    assert_eq!(check_query(usize::MAX), Ok(()), "this is no query");
}

#[tokio::test]
async fn memory_of_a_query_is_counted_until_it_ends() {
    let _alone = ONE_TEST.lock().await;
    let (go_on, wait) = tokio::sync::oneshot::channel::<()>();
    let mut query = Box::pin(CountedQuery::new(async {
        count(1 << 20);
        wait.await.expect("the test lets it go on");
        count(-(1 << 19));
        queries_bytes()
    }));
    count(1 << 20);
    assert!(futures::poll!(&mut query).is_pending());
    assert_eq!(queries_bytes(), 1 << 20);
    count(1 << 20);
    assert_eq!(queries_bytes(), 1 << 20, "this is not the query's");
    go_on.send(()).expect("the query waits");
    assert_eq!((&mut query).await, 1 << 19);
    let answer = query.with(());
    drop(query);
    assert_eq!(queries_bytes(), 1 << 19, "the answer is not sent yet");
    drop(answer);
    assert_eq!(queries_bytes(), 0);
}
