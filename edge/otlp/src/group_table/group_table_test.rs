//! Tests of the limits of the group table, and of the reuse of its indexes.

use tributary_model::codec::{Reader, Writer};
use tributary_model::{Family, Group, Labels, PEER, PEER_KIND};

use super::*;
use crate::overflow::OverflowLevel;

fn intern(groups: &GroupTable, name: &str) -> Interned {
    intern_group(groups, "default", Group { span_name: name.into(), ..Group::default() })
}

fn intern_group(groups: &GroupTable, tenant: &str, group: Group) -> Interned {
    let tenant = Tenant::new(tenant).unwrap();
    let mut w = Writer::new();
    group.encode(&mut w);
    let encoded = w.into_bytes();
    let mut interned = None;
    groups.intern(&tenant, [(group.id(&tenant), &encoded[..])].into_iter(), |_, found| {
        interned = Some(found);
    });
    interned.expect("one was asked for")
}

#[test]
fn active_group_keeps_its_index() {
    let groups = GroupTable::new(10);
    let a = intern(&groups, "a");
    let b = intern(&groups, "b");
    assert_ne!(a.slot, b.slot);
    assert_eq!(intern(&groups, "a"), a);
    let definitions = groups.read();
    assert_eq!(definitions.get(a.slot).number, a.number);
    assert_eq!(definitions.find(definitions.get(b.slot).id), Some(b.slot));
    assert!(b.number < definitions.next_number());
    assert!(definitions.is_known(b.slot));
}

#[test]
fn new_groups_beyond_the_limit_share_the_overflow_group() {
    let groups = GroupTable::new(2);
    let known = [intern(&groups, "a"), intern(&groups, "b")];
    let over = [intern(&groups, "c"), intern(&groups, "d")];
    assert!(known.iter().all(|group| !group.overflowed));
    assert!(over.iter().all(|group| group.overflowed && group.slot == over[0].slot));
    assert_eq!(intern(&groups, "a"), known[0]);
    assert_eq!(groups.len(), 3);
}

fn service_group(number: usize) -> Group {
    Group { service: number.to_string(), span_name: "op".into(), ..Group::default() }
}

#[test]
fn a_full_tenant_keeps_its_services_apart_and_leaves_capacity_for_others() {
    let groups = GroupTable::new(100);
    let by_tenant =
        [(Tenant::new("small").unwrap(), TenantLimits::with_label_sets(3).usual)].into();
    groups.set_tenant_limits(TenantLimits {
        by_tenant,
        is_shared: true,
        ..TenantLimits::default()
    });
    let own_groups = |tenant, services| {
        let interned =
            (0..services).map(|number| intern_group(&groups, tenant, service_group(number)));
        interned.filter(|group| !group.overflowed).count()
    };
    assert_eq!(own_groups("small", 10), 6, "small services get up to twice the limit");
    assert_eq!(groups.len(), 10, "each service has an overflow group");
    assert_eq!(own_groups("large", 50), 45);
    assert_eq!(own_groups("other", 5), 5);
    groups.retire(|_| false);
    assert_eq!(own_groups("small", 10), 6);
}

/// The service and the dimensions of the group in which the spans of `group` count.
fn counted_in(groups: &GroupTable, group: Group) -> String {
    let slot = intern_group(groups, "default", group).slot;
    let counted = Group::decode(&mut Reader::new(groups.read().get(slot).encoded)).unwrap();
    let labels = counted.dimensions.iter().filter(|(name, _)| !name.starts_with("otel."));
    let values = labels.map(|(_, value)| value);
    [counted.service.as_str()].into_iter().chain(values).collect::<Vec<_>>().join(" ")
}

fn call(service: &str, environment: &str, peer: &str, peer_kind: &str) -> Group {
    let dimensions = Labels::from_pairs([
        ("deployment.environment.name", environment),
        ("service.version", "1.2"),
        (PEER, peer),
        (PEER_KIND, peer_kind),
    ]);
    let service = service.into();
    Group { family: Family::Dependencies, service, dimensions, ..service_group(0) }
}

#[test]
fn addresses_that_come_and_go_cost_overflow_groups_no_other_label() {
    let groups = GroupTable::new(0);
    let counted = |group| counted_in(&groups, group);
    assert_eq!(counted(call("cart", "prod", "10.0.0.1", "")), "cart prod 10.0.0.1");
    for number in 0..20_000 {
        counted(call("cart", "prod", &format!("host-{number}"), ""));
    }
    assert_eq!(groups.len(), OverflowLevel::Address.limit() + 1);
    assert_eq!(counted(call("cart", "prod", "10.0.0.1", "")), "cart prod 10.0.0.1");
    assert_eq!(counted(call("pay", "test", "10.0.0.2", "")), "pay test");
    assert_eq!(counted(call("pay", "test", "orders", "database")), "pay test orders database");
    assert_eq!(
        counted(Group { family: Family::Spans, ..call("mail", "dev", "x", "") }),
        "mail dev"
    );
    groups.retire(|_| false);
    assert_eq!(counted(call("pay", "test", "10.0.0.2", "")), "pay test 10.0.0.2");
}

#[test]
fn overflow_groups_give_up_the_peer_then_the_environment_then_the_service() {
    let groups = GroupTable::new(0);
    let mut number = 0;
    let mut labels_of_next = || {
        number += 1;
        let counted = counted_in(&groups, call(&number.to_string(), "prod", "jobs", "queue"));
        counted.split_whitespace().count()
    };
    for (groups, labels) in [(2_000, 4), (5_000, 2), (5_000, 1), (100, 0)] {
        assert!((0..groups).all(|_| labels_of_next() == labels), "{labels} labels");
    }
    assert_eq!(groups.len(), 12_001);
}

#[test]
fn overflow_groups_with_long_labels_count_several_times() {
    let groups = GroupTable::new(0);
    for number in 0..2_000 {
        counted_in(&groups, call("cart", "prod", &format!("{number:1800}"), ""));
    }
    assert_eq!(groups.len(), 500 + 1);
}

#[test]
fn retired_index_is_reused_only_after_its_generation_is_gone() {
    let groups = GroupTable::new(10);
    let a = intern(&groups, "a");
    let request = groups.generation();
    assert_eq!(groups.retire(|_| false), 1);
    assert_ne!(groups.generation(), request);
    assert_eq!(groups.retire(|_| false), 0, "the request still holds its generation");
    assert_ne!(intern(&groups, "b").slot, a.slot);
    let past = request.past();
    assert!(past == request && past != groups.generation());
    drop(request);
    assert_eq!(groups.retire(|_| true), 0);
    let c = intern(&groups, "c");
    assert_eq!(c.slot, a.slot);
    assert_ne!(c.number, a.number, "a number is never given twice");
}

#[test]
fn retired_group_becomes_active_again_if_a_request_has_it() {
    let groups = GroupTable::new(10);
    let a = intern(&groups, "a");
    let b = intern(&groups, "b");
    let _request = groups.generation();
    assert_eq!(groups.retire(|_| false), 2);
    let again = intern(&groups, "b");
    assert_eq!(groups.revive(a.slot), a.slot);
    assert_eq!(groups.revive(b.slot), again.slot, "the group has another index now");
    assert_eq!(intern(&groups, "a"), a);
}

#[test]
fn a_tenant_with_large_groups_or_many_windows_leaves_memory_for_others() {
    let table = GroupTable::new(1_000_000);
    table.set_tenant_limits(TenantLimits { is_shared: true, ..TenantLimits::default() });
    let overflows = |tenant: &str, service: String| {
        let tenant = Tenant::new(tenant).unwrap();
        let mut w = Writer::new();
        let group = Group { service, ..Group::default() };
        group.encode(&mut w);
        let encoded = w.into_bytes();
        let mut overflowed = false;
        let wanted = [(group.id(&tenant), &encoded[..])].into_iter();
        table.intern(&tenant, wanted, |_, interned| overflowed = interned.overflowed);
        overflowed
    };
    table.set_memory(1 << 20, 0);
    assert!((0..1000).any(|number| overflows("noisy", format!("{number:1024}"))));
    assert!(table.bytes() < 600 << 10, "{}", table.bytes());
    assert!(!(0..1000).any(|number| overflows("quiet", number.to_string())));
    table.set_memory(1 << 20, 1 << 30);
    assert!(!overflows("third", "first".into()) && overflows("noisy", "more".into()));
}
