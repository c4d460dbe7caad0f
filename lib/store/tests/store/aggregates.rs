//! Aggregates are found only by those who ask for them, and follow deletes and retention.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{
    Delta, DeltaSet, Family, Group, GroupContent, Labels, Layout, METRIC_NAME, Metric, Naming,
    Tenant, WindowEnd,
};
use tributary_proto::{Ack, ShardId};
use tributary_selection::MatchOp::{Equal, NotEqual, Regex};
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{
    DeleteId, DeleteRequest, GroupSelector, Options, RetentionCutoffs, SetRetention, TimeRange,
    View,
};
use tributary_time::Timestamp;

use crate::support::{RunningStore, batch_of, midnight, noon, since};

const NOON: Timestamp = noon(1);
const DAY_BEFORE: TimeRange = TimeRange { from: midnight(0), to: midnight(1) };
const DELETED: TimeRange = TimeRange { from: midnight(1), to: midnight(2) };

fn member(family: Family, service: &str, version: &str) -> Group {
    Group {
        family,
        service: service.into(),
        span_name: "GET /".into(),
        dimensions: Labels::from_pairs([("service.version", version), ("service.namespace", "eu")]),
        external: Labels::from_pairs([("region", "north")]),
        ..Group::default()
    }
}

/// Two versions of `cart` and one of `pay`, which also makes calls.
fn members() -> DeltaSet {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    for group in [
        member(Family::Spans, "cart", "1"),
        member(Family::Spans, "cart", "2"),
        member(Family::Spans, "pay", "1"),
        member(Family::Dependencies, "pay", "1"),
    ] {
        let mut delta = Delta::default();
        delta.observe(&layout, 1_000_000);
        let id = group.id(&tenant);
        let windows = BTreeMap::from([(WindowEnd::at(NOON), delta)]);
        let layout_content = content.tenant(&tenant).layout(layout.id(), &layout);
        layout_content.add(id, GroupContent { group, windows });
    }
    content
}

/// What a shard holds that has the aggregates, but none of their members.
fn only_aggregates() -> DeltaSet {
    let mut content = members().with_aggregates();
    for layout_content in content.tenant(&Tenant::default()).layouts.values_mut() {
        layout_content.groups.retain(|_, content| content.group.family.is_aggregate());
    }
    content
}

async fn open(disk: &MemoryDisk) -> RunningStore {
    RunningStore::start(disk, Options { shards: 1, ..Options::default() }).await.expect("opens")
}

async fn store_with(disk: &MemoryDisk, content: &DeltaSet) -> RunningStore {
    let store = open(disk).await;
    let batch = batch_of(ShardId(0), 1, NOON, content);
    assert_eq!(store.propose(ShardId(0), batch).await, Ok(Ack::Applied));
    store
}

/// Views of the content in the head, and on disk after a restart.
async fn views_of(content: &DeltaSet) -> [View; 2] {
    // A view keeps its database open, so each one needs a disk of its own.
    let store = store_with(&MemoryDisk::new(), content).await;
    let in_head = store.views().remove(0);
    store.stop().await;
    let disk = MemoryDisk::new();
    let store = store_with(&disk, content).await;
    store.checkpoint().await.expect("writes");
    store.stop().await;
    [in_head, open(&disk.reopen()).await.views().remove(0)]
}

fn matcher(label: &str, op: MatchOp, value: &str) -> Matcher {
    Matcher::new(label, op, value).expect("valid")
}

fn names<'a>(groups: impl Iterator<Item = &'a Group>) -> String {
    let names: BTreeSet<_> =
        groups.map(|group| format!("{:?}/{}", group.family, group.service)).collect();
    names.into_iter().collect::<Vec<_>>().join(" ")
}

async fn found(view: &View, family: Family, matchers: &[&Matcher], range: TimeRange) -> String {
    let tenant = Tenant::default();
    let found = view.find_aggregates(&tenant, &family, matchers, &Naming::default(), range).await;
    names(found.expect("it can be read").values().map(AsRef::as_ref))
}

#[tokio::test]
async fn aggregates_are_found_by_family_labels_and_day() {
    let cart = matcher("service_name", Equal, "cart");
    let any_name = matcher("span_name", Regex, ".*");
    for view in views_of(&members().with_aggregates()).await {
        assert_eq!(
            found(&view, Family::Services, &[], TimeRange::ALL).await,
            "Services/cart Services/pay"
        );
        assert_eq!(found(&view, Family::Peers, &[], TimeRange::ALL).await, "Peers/pay");
        assert_eq!(
            found(&view, Family::Services, &[&cart, &any_name], TimeRange::ALL).await,
            "Services/cart"
        );
        assert_eq!(found(&view, Family::Services, &[], DAY_BEFORE).await, "");
    }
}

#[tokio::test]
async fn the_dimensions_are_those_of_the_days_in_the_range() {
    let tenant = Tenant::default();
    for view in views_of(&members().with_aggregates()).await {
        let dimensions = view.dimensions(&tenant, TimeRange::ALL).await.unwrap();
        assert_eq!(
            dimensions.into_iter().collect::<Vec<_>>(),
            ["service.namespace", "service.version"]
        );
        assert!(view.dimensions(&tenant, DAY_BEFORE).await.unwrap().is_empty());
    }
}

#[tokio::test]
async fn aggregates_change_no_search_and_no_statistic() {
    let tenant = Tenant::default();
    let naming = Naming::default();
    let any_metric = matcher(METRIC_NAME, Regex, ".+");
    let observe = async |view: &View| {
        (
            view.find_groups(&tenant, &GroupSelector::new(&[], &naming), TimeRange::ALL)
                .await
                .unwrap(),
            view.find_groups(&tenant, &GroupSelector::new(&[&any_metric], &naming), TimeRange::ALL)
                .await
                .unwrap(),
            view.find_otlp_counters(&tenant, &[], TimeRange::ALL).await.unwrap(),
            view.cardinality(&tenant, 10).await.unwrap(),
            view.samples_ingested(&tenant),
        )
    };
    let without = views_of(&members()).await;
    for (with, without) in views_of(&members().with_aggregates()).await.iter().zip(&without) {
        let expected = observe(without).await;
        assert_eq!((expected.0.len(), expected.3.groups.count), (4, 4));
        assert_eq!(observe(with).await, expected);
    }
}

#[tokio::test]
async fn a_search_loads_no_definitions_of_other_families() {
    let tenant = Tenant::default();
    let naming = Naming::default();
    let instances_metric =
        matcher(METRIC_NAME, Equal, &naming.metric(&Family::Instances, Metric::Calls));
    for mut view in views_of(&members()).await {
        view.set_budget(Arc::new(|bytes| if bytes > 0 { Err("loaded".into()) } else { Ok(()) }));
        assert_eq!(found(&view, Family::Services, &[], TimeRange::ALL).await, "");
        assert!(view.find_otlp_counters(&tenant, &[], TimeRange::ALL).await.unwrap().is_empty());
        let instances = view
            .find_groups(
                &tenant,
                &GroupSelector::new(&[&instances_metric], &naming),
                since(Timestamp::EPOCH),
            )
            .await;
        assert!(instances.unwrap().is_empty());
        assert!(
            view.find_groups(&tenant, &GroupSelector::new(&[], &naming), since(Timestamp::EPOCH))
                .await
                .is_err()
        );
    }
}

/// Deletes from a shard with this content. Returns the groups that are left and the services that
/// the shard reports, after a restart.
async fn after_delete(content: &DeltaSet, matchers: &[Matcher]) -> (String, String) {
    let tenant = Tenant::default();
    let disk = MemoryDisk::new();
    let store = store_with(&disk, content).await;
    let request = DeleteRequest {
        id: DeleteId(1),
        tenant: tenant.clone(),
        groups: Some(matchers.to_vec()),
        naming: Naming::default(),
        series: matchers.to_vec(),
        range: DELETED,
    };
    store.delete(request).await.expect("the shard answers");
    store.checkpoint().await.expect("writes");
    store.stop().await;
    let view = open(&disk.reopen()).await.views().remove(0);
    assert_eq!(view.deleted_services(&Tenant::new("other").expect("valid")).count(), 0);
    let services = view.deleted_services(&tenant).map(|(range, services)| {
        assert_eq!(range, DELETED);
        services.join(" ")
    });
    let services = services.collect();
    let left = view.content().await.expect("it can be read");
    let layouts = left.tenants.values().flat_map(|tenant_content| tenant_content.layouts.values());
    let groups = layouts.flat_map(|layout_content| layout_content.groups.values());
    (names(groups.map(|content| &content.group)), services)
}

#[tokio::test]
async fn a_delete_hides_the_aggregates_all_of_whose_members_match() {
    let everything = "Peers/pay Services/cart Services/pay";
    let pay = matcher("service_name", Equal, "pay");
    let calls_metric = matcher(METRIC_NAME, Equal, &Naming::default().calls);
    for (matchers, left, services) in [
        (vec![], "", "cart pay"),
        (vec![pay.clone()], "Services/cart", "pay"),
        (vec![pay.clone(), matcher("span_name", Regex, ".*")], "Services/cart", "pay"),
        (vec![pay.clone(), calls_metric], "Peers/pay Services/cart", "pay"),
        (vec![matcher("region", Equal, "north")], "", "cart pay"),
        (vec![matcher("service_namespace", Equal, "eu")], "", "cart pay"),
        (vec![matcher("service_namespace", Equal, "us")], everything, ""),
        // An aggregate has neither of these labels, but its members may.
        (vec![pay.clone(), matcher("service_version", NotEqual, "1")], everything, ""),
        (vec![matcher("zone", Equal, "")], everything, ""),
        (vec![pay, matcher("peer", Equal, "")], "Services/cart Services/pay", "pay"),
    ] {
        let expected = (left.to_owned(), services.to_owned());
        assert_eq!(after_delete(&only_aggregates(), &matchers).await, expected, "{matchers:?}");
    }
}

#[tokio::test]
async fn a_delete_of_members_reports_their_services() {
    let (_, services) = after_delete(&members(), &[matcher("service_version", Equal, "2")]).await;
    assert_eq!(services, "cart");
}

#[tokio::test]
async fn aggregates_expire_also_in_a_shard_that_has_nothing_else() {
    let tenant = Tenant::default();
    let store = store_with(&MemoryDisk::new(), &only_aggregates()).await;
    store.checkpoint().await.expect("writes");
    let keep_from = async |raw: Timestamp, hours: Timestamp| {
        let cutoffs = RetentionCutoffs { raw, minutes: raw, hours, exemplars: raw, samples: raw };
        let retention = SetRetention { tenant: tenant.to_string(), cutoffs };
        assert_eq!(store.propose(ShardId(0), retention).await, Ok(Ack::Applied));
        store.expire_series(&tenant).await.expect("the shard answers");
        store.checkpoint().await.expect("writes");
        store.views().remove(0)
    };
    let march = midnight(59);
    let downsampled = keep_from(march, Timestamp::EPOCH).await;
    assert_eq!(found(&downsampled, Family::Peers, &[], TimeRange::ALL).await, "Peers/pay");
    let expired = keep_from(march, march).await;
    assert_eq!(found(&expired, Family::Peers, &[], TimeRange::ALL).await, "");
    assert!(expired.groups(&tenant).await.unwrap().is_empty());
}
