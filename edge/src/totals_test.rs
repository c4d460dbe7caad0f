//! Reads pages while groups are added and removed.

use std::sync::Arc;
use std::time::Duration;

use tributary_model::codec::Writer;
use tributary_model::{SPAN_WEIGHT, WindowEnd};
use tributary_otlp::{Interned, RequestDeltas};
use tributary_proto::{BootId, EdgeId};
use tributary_time::{Millis, Timestamp};
use tributary_wal::Index;

use super::*;
use crate::journal::record::{FlushScope, Record};

const PRODUCER: ProducerId = ProducerId { edge: EdgeId([7; 16]), boot: BootId([1; 8]) };
const ENDED: FlushScope = FlushScope::Ended { ahead: Millis::from_secs(30) };

struct World {
    groups: Arc<GroupTable>,
    state: JournalState,
    layout: Layout,
    next: u64,
}

impl World {
    fn new() -> Self {
        let groups = Arc::new(GroupTable::new(1_000_000));
        let mut state = JournalState::new(groups.clone());
        state.apply(Index(0), Record::Boot { producer: PRODUCER }).expect("names nothing");
        let layout = Layout::default();
        state.add_layout(&layout);
        state.keep_totals();
        World { groups, state, layout, next: 1 }
    }

    fn intern(&self, tenant: &Tenant, name: &str) -> Interned {
        let group = Group { service: "shop".into(), span_name: name.into(), ..Group::default() };
        let mut w = Writer::new();
        group.encode(&mut w);
        let encoded = w.into_bytes();
        let mut interned = None;
        self.groups.intern(tenant, [(group.id(tenant), &encoded[..])].into_iter(), |_, found| {
            interned = Some(found);
        });
        interned.expect("one was asked for")
    }

    /// Counts one span of 3 ms for each name, in the window that ends at this second.
    fn count(&mut self, tenant: &Tenant, names: &[String], end_s: i64) {
        let mut deltas = RequestDeltas::new(self.layout.id());
        let window = deltas.add_window(WindowEnd(end_s * 1000));
        for name in names {
            let Interned { slot, number, .. } = self.intern(tenant, name);
            deltas.add_cell(
                slot,
                number,
                window,
                tributary_otlp::Observation::from_duration(&self.layout, 3_000_000),
            );
        }
        self.state.merge(Index(self.next), PRODUCER, &deltas);
        self.next += 1;
    }

    fn flush(&mut self, to_s: i64) {
        let flush = self
            .state
            .prepare_flush(PRODUCER, ENDED, Timestamp::from_secs(to_s), 4, |_| false)
            .expect("has something");
        self.state.apply(Index(self.next), Record::Flush(flush)).expect("names nothing");
        self.next += 1;
    }

    fn page(&self, tenant: &Tenant, from: Option<TotalsCursor>) -> TotalsPage {
        let reader = TotalsReader::new(&self.state, &self.groups, Some(PRODUCER));
        reader.page(tenant, from).decode()
    }

    /// Reads all pages, and calls `meanwhile` between them. Returns each row's name and number of
    /// spans.
    fn walk(&mut self, mut meanwhile: impl FnMut(&mut World)) -> Vec<(String, u64)> {
        let mut found = Vec::new();
        let mut from = None;
        loop {
            let page = self.page(&Tenant::default(), from);
            assert!(page.rows.len() <= PAGE_ROWS);
            found.extend(page.rows.into_iter().map(|row| {
                let [(_, delta)] = &row.by_layout[..] else { panic!("of one layout") };
                (row.group.span_name, delta.count / SPAN_WEIGHT)
            }));
            match page.next {
                None => return found,
                next => from = next,
            }
            meanwhile(self);
        }
    }
}

fn names(numbers: std::ops::Range<usize>) -> Vec<String> {
    numbers.map(|n| format!("op {n}")).collect()
}

#[test]
fn each_group_is_shown_once_with_flushed_and_open_windows() {
    let mut world = World::new();
    let tenant = Tenant::default();
    let all_names = names(0..1300);
    world.count(&tenant, &all_names, 10);
    world.flush(10);
    world.count(&tenant, &all_names[..700], 20);
    world.count(&tenant, &all_names[..100], 30);
    let mut pages = 1;
    let found = world.walk(|_| pages += 1);
    let expected = (0..1300).map(|n| match n {
        0..100 => 3,
        100..700 => 2,
        _ => 1,
    });
    assert_eq!(found, all_names.iter().cloned().zip(expected).collect::<Vec<_>>());
    assert_eq!(pages, 3);
}

#[test]
fn groups_that_are_added_between_pages_are_left_to_the_next_scan() {
    let mut world = World::new();
    let tenant = Tenant::default();
    let old = names(0..600);
    world.count(&tenant, &old, 10);
    let mut more = 600;
    let found = world.walk(|world| {
        world.count(&tenant, &names(more..more + 600), 10);
        more += 600;
    });
    assert_eq!(found.len(), 600, "only those that existed at the beginning");
    assert!(more > 600, "some came meanwhile");
    let found = world.walk(|_| {});
    assert_eq!(found.len(), more);
}

#[test]
fn a_group_index_that_is_reused_between_pages_shows_no_group_twice() {
    let mut world = World::new();
    let tenant = Tenant::default();
    let all_names = names(0..1200);
    world.count(&tenant, &all_names, 10);
    world.flush(10);
    // The second half stays active. The first half is removed between two pages, and returns at
    // once with other indexes, before and after the cursor.
    world.state.set_running_time(Duration::from_secs(90));
    world.count(&tenant, &all_names[600..], 100);
    world.flush(100);
    let mut done = false;
    let found = world.walk(|world| {
        if !std::mem::replace(&mut done, true) {
            assert_eq!(world.state.retire(Duration::from_secs(60)), 600);
            // The indexes are only reused after the next call.
            assert_eq!(world.state.retire(Duration::from_secs(60)), 0);
            world.count(&tenant, &all_names[..600], 110);
        }
    });
    let mut shown: Vec<_> = found.iter().map(|(name, _)| name.clone()).collect();
    shown.sort();
    shown.dedup();
    assert_eq!(shown.len(), found.len(), "a group is shown twice");
    for name in &all_names[600..] {
        assert!(found.contains(&(name.clone(), 2)), "{name} existed all the time");
    }
    assert!(done && found.len() < 1200);
    let again = world.walk(|_| {});
    assert_eq!(again.len(), 1200);
    assert!(again.contains(&("op 0".into(), 1)), "a removed group begins at zero");
}

#[test]
fn groups_without_spans_and_other_tenants_are_not_shown() {
    let mut world = World::new();
    let tenant = Tenant::default();
    let other = Tenant::new("other").expect("valid");
    let idle = world.intern(&tenant, "never merged");
    world.count(&other, &names(0..10), 10);
    world.count(&tenant, &names(10..12), 10);
    let shown = world.walk(|_| {}).into_iter().map(|(name, _)| name);
    assert!(shown.eq(names(10..12)));
    assert_eq!(world.page(&other, None).rows.len(), 10);
    assert!(world.groups.read().is_known(idle.slot));
}

#[test]
fn a_page_examines_a_limited_number_of_group_indexes() {
    let mut world = World::new();
    let other = Tenant::new("other").expect("valid");
    world.count(&other, &names(0..PAGE_SLOTS + 1), 10);
    let page = world.page(&Tenant::default(), None);
    assert!(page.rows.is_empty());
    assert_eq!(page.next.expect("there is more").slot, GroupIndex(PAGE_SLOTS as u32));
}

#[test]
fn groups_are_found_by_id() {
    let mut world = World::new();
    let tenant = Tenant::default();
    world.count(&tenant, &names(0..3), 10);
    let ids: Vec<_> = world.page(&tenant, None).rows.iter().map(|row| row.id).collect();
    let reader = TotalsReader::new(&world.state, &world.groups, Some(PRODUCER));
    let unknown = GroupId(1);
    let rows = reader.groups(&tenant, &[ids[2], unknown, ids[0]]).decode().rows;
    assert_eq!(rows.iter().map(|row| row.id).collect::<Vec<_>>(), [ids[2], ids[0]]);
}
