//! Tests of how a tenant's services share its groups.

use tributary_model::codec::Reader;
use tributary_model::{Group, Labels, LimitedLabel};

use super::*;

const VERSION: &str = "service.version";

/// Takes `service/name/version`, and returns the same of the group in which the spans count.
fn counted_with(groups: &GroupTable, labels: &str, spans: u32) -> String {
    let [service, name, version] = labels.split('/').collect::<Vec<_>>()[..] else {
        panic!("{labels}")
    };
    let dimensions = Labels::from_pairs([(VERSION, version)]);
    let group =
        Group { service: service.into(), span_name: name.into(), dimensions, ..Group::default() };
    let tenant = Tenant::default();
    let encoded = &encode(&group);
    let wanted = WantedGroup { id: group.id(&tenant), encoded, spans, has_template: name == "*" };
    let mut slot = GroupIndex(0);
    groups.intern(&tenant, [wanted].into_iter(), |_, found| slot = found.slot);
    let group = Group::decode(&mut Reader::new(groups.read().get(slot).encoded)).unwrap();
    [&*group.service, &group.span_name, group.dimensions.get(VERSION).unwrap_or_default()].join("/")
}

fn counted(groups: &GroupTable, labels: &str) -> String {
    counted_with(groups, labels, 1)
}

fn table(size: usize, usual: GroupLimits) -> GroupTable {
    let groups = GroupTable::new(size);
    groups.set_tenant_limits(TenantLimits { usual, ..TenantLimits::default() });
    groups
}

/// A table for each kind of limit, in which one service has sent new names and another new
/// versions.
fn flooded_tables() -> [GroupTable; 3] {
    let tables = [
        table(1000, GroupLimits::default()),
        table(usize::MAX, GroupLimits { groups: 500, ..GroupLimits::default() }),
        table(usize::MAX, GroupLimits { label_values: 300, ..GroupLimits::default() }),
    ];
    for groups in &tables {
        flood(groups, 0..1000);
    }
    tables
}

fn flood(groups: &GroupTable, numbers: std::ops::Range<u32>) {
    for number in numbers {
        counted(groups, &format!("names/id-{number}/1"));
        counted(groups, &format!("versions/op-{}/{number}", number % 10));
    }
}

#[test]
fn a_service_loses_only_its_exploding_label_and_others_lose_nothing() {
    for groups in flooded_tables() {
        assert_eq!(counted(&groups, "names/rare/2"), "names//2");
        assert_eq!(counted(&groups, "versions/new/rare"), "versions/new/");
        assert_eq!(counted(&groups, "names/id-0/2"), "names/id-0/2");
        assert_eq!(counted(&groups, "names/*/1"), "names/*/1");
        for honest in (0..100).map(|number| format!("honest/op-{number}/1")) {
            assert_eq!(counted(&groups, &honest), honest);
        }
    }
}

#[test]
fn a_frequent_value_gets_in_during_a_flood() {
    for groups in flooded_tables() {
        let is_refused = |round: &u32| {
            flood(&groups, 1000 * round..1000 * (round + 1));
            counted_with(&groups, "names/login/1", 2) != "names/login/1"
        };
        assert_eq!((1..20).take_while(is_refused).count(), 4);
    }
}

#[test]
fn ids_that_come_in_bursts_leave_capacity_for_frequent_values() {
    for groups in flooded_tables() {
        for id in 0..1000 {
            counted_with(&groups, &format!("names/burst-{id}/1"), 20);
        }
        assert_eq!(counted_with(&groups, "names/login/1", 100), "names/login/1");
    }
}

#[test]
fn a_restriction_of_the_cores_holds_at_an_edge_with_few_groups() {
    let restricted = [("cart".into(), vec![LimitedLabel::SPAN_NAME.0.into()])].into();
    let groups = table(1000, GroupLimits { restricted, ..GroupLimits::default() });
    assert_eq!(["cart/a/1", "pay/a/1"].map(|new| counted(&groups, new)), ["cart//1", "pay/a/1"]);
}

#[test]
fn retired_groups_give_their_share_back() {
    for groups in flooded_tables() {
        groups.retire(|_| false);
        assert_eq!(counted(&groups, "names/rare/1"), "names/rare/1");
    }
}

#[test]
fn groups_of_today_and_yesterday_return_to_a_full_tenant_after_a_restart() {
    let before = table(1000, GroupLimits::default());
    for (day, labels) in [(1, "cart/old/1"), (2, "cart/idle/1"), (3, "cart/active/1")] {
        before.retire(|_| false);
        before.encode_known(day);
        counted(&before, labels);
    }
    let saved = before.encode_known(3);
    let after = table(1000, GroupLimits { groups: 0, ..GroupLimits::default() });
    assert!(!after.load_known(&saved[1..]) && after.load_known(&saved));
    let found = ["old", "idle", "active"].map(|name| counted(&after, &format!("cart/{name}/1")));
    assert_eq!(found, ["cart//", "cart/idle/1", "cart/active/1"]);
}

#[test]
fn a_service_with_more_operations_than_versions_loses_its_new_versions() {
    let groups = table(usize::MAX, GroupLimits { groups: 1000, ..GroupLimits::default() });
    for number in 0..3000 {
        counted_with(&groups, &format!("cart/op-{}/{}", number % 50, number / 50), 100);
    }
    assert_eq!(counted(&groups, "cart/op-7/new"), "cart/op-7/");
}
