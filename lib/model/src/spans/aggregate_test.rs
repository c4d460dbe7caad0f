//! Tests of aggregates.

use proptest::collection::btree_map;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::{Delta, Layout, Naming, SpanKind, StatusCode, WindowEnd};

fn groups() -> impl Strategy<Value = Group> {
    let attribute = concat!(
        "(exported_)?(deployment[._é]environment([._]name)?|k8s[._]namespace[._]name|",
        "service[._](namespace|version)|span_nested|peer([._]kind)?|region)"
    );
    let dimensions = btree_map(attribute, "[xy]", 0..6);
    let external = btree_map("region|peer|service_namespace", "[yz]", 0..3);
    (select(Family::BUILT_IN.to_vec()), "[ab]?", dimensions, external).prop_map(
        |(family, service, dimensions, external)| Group {
            family,
            service,
            span_name: "GET /".into(),
            kind: SpanKind::Client,
            status: StatusCode::Error,
            dimensions: Labels::from_pairs(dimensions),
            external: Labels::from_pairs(external),
        },
    )
}

fn encoded(group: &Group) -> Vec<u8> {
    let mut w = Writer::new();
    group.encode(&mut w);
    w.into_bytes()
}

proptest! {
    #[test]
    fn encoded_and_decoded_groups_have_the_same_aggregate(member in groups()) {
        let tenant = Tenant::default();
        let aggregate = member.aggregate();
        let mut w = Writer::new();
        prop_assert_eq!(Group::encode_aggregate(&encoded(&member), &mut w), Ok(aggregate.is_some()));
        let bytes = w.into_bytes();
        prop_assert_eq!(&bytes, &aggregate.as_ref().map(encoded).unwrap_or_default());
        let id = aggregate.as_ref().map(|group| group.id(&tenant));
        prop_assert_eq!(Group::aggregate_id(&tenant, &encoded(&member)), id);
        prop_assert_eq!(Group::decode(&mut Reader::new(&bytes)).ok(), aggregate);
    }

    #[test]
    fn a_kept_label_has_the_value_that_it_has_in_the_member(member in groups()) {
        let Some(aggregate) = member.aggregate() else { return Ok(()) };
        let naming = Naming::default();
        let member_labels = naming.labels(&member);
        let aggregate_labels = naming.labels(&aggregate);
        for label in aggregate.family.kept_labels() {
            prop_assert_eq!(aggregate_labels.get(label), member_labels.get(label), "{}", label);
        }
        prop_assert_eq!(aggregate_labels.get("service_version"), None);
        prop_assert_eq!(aggregate_labels.get("span_name"), None);
    }
}

#[test]
fn only_the_aggregates_of_dependencies_keep_the_peer() {
    let kept = |family: Family| {
        ["peer", "span_nested", "k8s_namespace_name", "otel_metric_overflow"]
            .map(|label| family.keeps_label(label))
    };
    assert_eq!(kept(Family::Services), [false, true, true, false]);
    assert_eq!(kept(Family::Peers), [true, true, true, false]);
    assert_eq!(kept(Family::Spans), [false; 4]);
}

#[test]
fn a_set_gets_the_sum_of_the_members_once() {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let end = WindowEnd(10_000);
    let member = |name: &str| Group { span_name: name.into(), ..Group::default() };
    let mut members = DeltaSet::default();
    let mut sum = Delta::default();
    for (group, duration_ns) in [(member("a"), 5_000), (member("b"), 9_000_000)] {
        let mut delta = Delta::default();
        delta.observe(&layout, duration_ns);
        sum.merge(&delta);
        let id = group.id(&tenant);
        let content = GroupContent { group, windows: [(end, delta)].into() };
        members.tenant(&tenant).layout(layout.id(), &layout).add(id, content);
    }
    let set = members.clone().with_aggregates();
    let groups = &set.tenants[&tenant].layouts[&layout.id()].groups;
    let aggregate = member("a").aggregate().unwrap().id(&tenant);
    assert_eq!((groups.len(), &groups[&aggregate].windows[&end]), (3, &sum));
    assert_eq!(set.clone().with_aggregates(), set);
    assert_eq!(set.without_aggregates(), members);
}
