use futures::FutureExt;

use super::*;
use crate::serving::Limits;

const BUDGET: usize = 64 << 20;

fn budget(budget_bytes: usize) -> Arc<FlowControlBudget> {
    FlowControlBudget::new(budget_bytes, Arc::default())
}

fn new_grant(budget: &Arc<FlowControlBudget>) -> FlowControlGrant {
    budget.admit().now_or_never().expect("the budget has capacity")
}

fn new_http2_grant(budget: &Arc<FlowControlBudget>) -> FlowControlGrant {
    let mut grant = new_grant(budget);
    grant.open_http2();
    grant
}

#[test]
fn a_single_connection_gets_the_largest_windows() {
    let budget = budget(BUDGET);
    let settings = new_grant(&budget).open_http2();
    let window = FlowControlWindow { connection: 16 << 20, stream: 4 << 20 };
    assert_eq!(settings, ConnectionSettings { window, frame: 1 << 20 });
}

#[test]
fn grants_never_exceed_the_budget_and_shrink_as_connections_grow() {
    let metrics = Arc::<ReceiverMetrics>::default();
    let budget = FlowControlBudget::new(BUDGET, metrics.clone());
    let mut grants: Vec<FlowControlGrant> = Vec::new();
    let mut last = usize::MAX;
    while let Some(mut grant) = budget.admit().now_or_never() {
        grant.open_http2();
        assert!(grant.bytes() <= last, "{} after {last}", grant.bytes());
        last = grant.bytes();
        grants.push(grant);
        let granted: usize = grants.iter().map(FlowControlGrant::bytes).sum();
        assert!(granted <= BUDGET, "{granted}");
        assert_eq!(metrics.flow_control.used.get(), granted as u64);
    }
    assert_eq!(last, MIN_GRANT_BYTES);
    drop(grants);
    assert_eq!(metrics.flow_control.used.get(), 0);
    assert_eq!(budget.bytes.free(), BUDGET);
}

#[test]
fn active_connections_shrink_to_their_fair_share_so_that_the_budget_suffices_for_all() {
    let budget = budget(BUDGET);
    let mut grants: Vec<FlowControlGrant> = Vec::new();
    for _ in 0..BUDGET / MIN_GRANT_BYTES {
        // Some of the earlier connections keep more than the smallest grant, because of their
        // larger frames.
        let Some(mut grant) = budget.admit().now_or_never() else { break };
        grant.open_http2();
        grants.push(grant);
        for grant in &mut grants {
            grant.adjust(0);
            grant.adjust(MAX_GRANT_BYTES);
        }
    }
    assert!(grants.len() > 900, "{}", grants.len());
    let smallest = grants.iter().filter(|grant| grant.bytes() == MIN_GRANT_BYTES).count();
    assert!(smallest > 900, "{smallest}");
}

#[test]
fn granted_bytes_count_until_they_have_been_received() {
    let budget = budget(BUDGET);
    let mut first = new_http2_grant(&budget);
    let others: Vec<FlowControlGrant> = (0..7).map(|_| new_http2_grant(&budget)).collect();
    let window = first.adjust(0).expect("the fair share is now a quarter");
    assert_eq!(window.connection, 4 << 20);
    assert_eq!(first.bytes(), 16 << 20, "the client may still fill it");
    first.adjust(5 << 20);
    assert_eq!(first.bytes(), 11 << 20);
    first.adjust(20 << 20);
    assert_eq!(first.bytes(), 4 << 20);
    drop(others);
    let window = first.adjust(0).expect("the fair share has grown again");
    assert_eq!(window.connection, 16 << 20);
}

#[test]
fn a_connection_with_a_large_window_is_over_its_share_while_the_budget_is_short() {
    let budget = budget(BUDGET);
    let first = new_http2_grant(&budget);
    assert!(!first.is_over_share());
    let mut others = Vec::new();
    while !*budget.short.borrow() {
        others.push(new_http2_grant(&budget));
    }
    assert!(first.is_over_share());
    assert!(!others.last().unwrap().is_over_share());
    let before = budget.bytes.free();
    drop(first);
    assert_eq!(budget.bytes.free(), before + (16 << 20));
    assert!(!*budget.short.borrow());
}

#[test]
fn the_default_budget_suffices_for_the_maximum_number_of_connections() {
    let Limits { flow_control_bytes, connections, .. } = Limits::default();
    let budget = budget(flow_control_bytes);
    let grants: Vec<_> = (0..connections).map_while(|_| budget.admit().now_or_never()).collect();
    assert_eq!(grants.len(), connections);
}

#[test]
fn connections_wait_for_the_budget_and_http_1_takes_only_its_buffer() {
    let budget = budget(2 * MIN_GRANT_BYTES);
    let first = new_grant(&budget);
    let mut second = new_grant(&budget);
    assert!(budget.admit().now_or_never().is_none());
    second.shrink_to(MIN_GRANT_BYTES / 2);
    assert!(budget.admit().now_or_never().is_none());
    drop(first);
    new_grant(&budget);
}
