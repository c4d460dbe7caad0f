//! The groups of one day, as the index has them.

use std::collections::BTreeMap;

use tributary_disk::memory::MemoryDisk;
use tributary_model::{Delta, DeltaSet, Family, Group, GroupContent, Layout, Tenant, WindowEnd};
use tributary_proto::{Ack, ShardId};
use tributary_store::Options;
use tributary_time::Millis;

use crate::support::{RunningStore, batch_of, midnight};

#[tokio::test]
async fn each_group_of_a_day_is_visited_once() {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let now = midnight(1) + Millis::from_secs(10);
    let mut content = DeltaSet::default();
    for family in [Family::Spans, Family::Instances, Family::Sum("tokens".into())] {
        let mut delta = Delta::default();
        delta.observe(&layout, 1_000_000);
        if !family.has_histogram() {
            delta.buckets.clear();
        }
        let group = Group { family, service: "cart".into(), ..Group::default() };
        let windows = BTreeMap::from([(WindowEnd::at(now), delta)]);
        let groups = &mut content.tenant(&tenant).layout(layout.id(), &layout).groups;
        groups.insert(group.id(&tenant), GroupContent { group, windows });
    }
    let options = Options { shards: 1, ..Options::default() };
    let store = RunningStore::start(&MemoryDisk::new(), options).await.unwrap();
    let batch = batch_of(ShardId(0), 1, now, &content);
    assert_eq!(store.propose(ShardId(0), batch).await, Ok(Ack::Applied));

    let view = store.views().remove(0);
    assert_eq!(view.cardinality(&tenant, 0).await.unwrap().groups.count, 3);
    for (day, expected) in [(now, 3), (now - Millis::DAY, 0)] {
        let mut visited = 0;
        let visit =
            &mut |_, encoded: &[u8]| Group::read_fields(encoded, |_, _| {}).map(|_| visited += 1);
        view.visit_groups_of_day(&tenant, day, visit).await.unwrap();
        assert_eq!(visited, expected);
    }
}
