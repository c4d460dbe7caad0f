//! The history has to be what an edge would have made of the same spans.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use tributary_model::codec::Reader;
use tributary_model::{
    DeltaSet, ExemplarsByGroup, Family, Group, GroupId, Labels, SPAN_WEIGHT, StatusCode, Tenant,
    WindowEnd, decode_exemplars,
};
use tributary_otlp::{Config, GroupTable, Walker, WindowDeltas};
use tributary_time::{NanoTimestamp, Timestamp};
use tributary_traffic::company::{Company, DAY_S, Traffic, request};

use crate::history::History;
use crate::period::{Batches, Period, Selection};

const COMPANY: Company = Company {
    services: 7,
    operations: 12,
    pods: 3,
    spans_per_second: 50,
    regions: 2,
    without_addresses: false,
};
const MIDNIGHT: u32 = 20_000 * DAY_S;
/// The first service is deployed at midnight, in the middle of this period.
const SECONDS: Range<u32> = MIDNIGHT - 35..MIDNIGHT + 35;
const SHARDS: u16 = 3;

#[test]
fn deltas_and_exemplars_are_those_of_the_walker() {
    let traffic = Traffic::new(COMPANY);
    let mut deltas = DeltaSet::default();
    let mut exemplars = ExemplarsByGroup::new();
    for region in 0..COMPANY.regions {
        deltas.merge(walk(&traffic, region, &mut exemplars));
    }
    let period = Period::count(&traffic, SECONDS, 10, SECONDS.start);

    assert!(merged(&period.batches(SHARDS, Selection::default())) == deltas);
    let without_aggregates = Selection { without_aggregates: true, ..Selection::default() };
    assert!(merged(&period.batches(SHARDS, without_aggregates)) != deltas);
    assert!(decode_exemplars(&period.exemplars(1)[&0]).unwrap() == exemplars);

    let layouts = deltas.tenants.values().flat_map(|tenant| tenant.layouts.values());
    let groups = layouts.flat_map(|layout| layout.groups.values());
    let families: BTreeSet<_> = groups.map(|content| &content.group.family).collect();
    assert_eq!(families.len(), 6, "{families:?}");
}

#[test]
fn a_period_that_is_moved_has_the_groups_of_its_new_time() {
    // With so many spans, every pod has some, and is called.
    let company = Company { services: 2, operations: 4, spans_per_second: 2000, ..COMPANY };
    let traffic = Traffic::new(company);
    let ids = |start, days_earlier| -> BTreeSet<GroupId> {
        let period = Period::count(&traffic, start..start + 10, 10, u32::MAX);
        let selection = Selection { days_earlier, ..Selection::default() };
        let deltas = merged(&period.batches(SHARDS, selection));
        let layouts = deltas.tenants.values().flat_map(|tenant| tenant.layouts.values());
        let groups = layouts.flat_map(|layout| &layout.groups);
        let common = groups.filter(|(_, content)| content.group.status != StatusCode::Error);
        common.map(|(id, _)| *id).collect()
    };
    assert_eq!(ids(MIDNIGHT, 3), ids(MIDNIGHT - 3 * DAY_S, 0));
    assert_ne!(ids(MIDNIGHT, 3), ids(MIDNIGHT, 0));
}

#[test]
fn hours_before_the_last_ones_have_all_their_spans_in_one_window() {
    let traffic = Traffic::new(Company { spans_per_second: 1, ..COMPANY });
    let from = MIDNIGHT - 2 * DAY_S - 3660;
    let history = History {
        shards: SHARDS,
        from,
        until: MIDNIGHT + 600,
        windows_from: MIDNIGHT + 300,
        exemplars_from: u32::MAX,
        without_aggregates: false,
    };
    let mut calls = BTreeMap::<WindowEnd, u64>::new();
    for part in history.parts(&traffic) {
        let deltas = merged(&part.batches);
        let layouts = deltas.tenants.values().flat_map(|tenant| tenant.layouts.values());
        let groups = layouts.flat_map(|layout| layout.groups.values());
        for content in groups.filter(|content| content.group.family == Family::Spans) {
            for (end, delta) in &content.windows {
                assert!(end.0 <= i64::from(part.end_s) * 1000);
                *calls.entry(*end).or_default() += delta.count / SPAN_WEIGHT;
            }
        }
    }
    let mut expected = BTreeMap::new();
    let mut end_s = from;
    for (windows, seconds) in [(6, 10), (49, 3600), (60, 10)] {
        for _ in 0..windows {
            end_s += seconds;
            expected.insert(WindowEnd(i64::from(end_s) * 1000), u64::from(seconds));
        }
    }
    assert_eq!(calls, expected);
}

/// Counts the spans of a region as its edge does.
fn walk(traffic: &Traffic, region: u32, exemplars: &mut ExemplarsByGroup) -> DeltaSet {
    let tenant = Tenant::default();
    let external = Labels::from_pairs([("region", COMPANY.region_name(region).unwrap())]);
    let config = Arc::new(Config { external, ..Config::default() });
    let groups = Arc::new(GroupTable::new(1 << 20));
    let mut walker = Walker::new(config.clone(), groups.clone(), 1);
    let mut windows = WindowDeltas::default();
    let now = NanoTimestamp::from(Timestamp::from_secs(SECONDS.end.into()));
    for second in SECONDS {
        let mut spans = traffic.spans(second);
        spans.retain(|span| COMPANY.region(span.instance) == region);
        let body = request(&COMPANY, spans);
        let walked = walker.walk(&body, &tenant, now).unwrap();
        windows.merge(&config.layout, &walked.partial);
        let by_group = exemplars.entry(tenant.clone()).or_default();
        for (cell, exemplar) in walked.partial.cells.iter().zip(&walked.exemplars) {
            if exemplar.duration_ns > 0 {
                let owner = exemplar_owner(groups.read().get(cell.slot).encoded);
                by_group.entry(owner.id(&tenant)).or_default().add(*exemplar);
            }
        }
    }
    let batches = windows.batches(&[], SHARDS, |_| usize::MAX, &groups);
    merged(&batches).with_aggregates()
}

/// The group for which an edge sends the exemplars of an encoded group.
fn exemplar_owner(encoded: &[u8]) -> Group {
    let group = Group::decode(&mut Reader::new(encoded)).unwrap();
    if group.family == Family::Dependencies { group.aggregate().unwrap() } else { group }
}

fn merged(batches: &Batches) -> DeltaSet {
    let mut merged = DeltaSet::default();
    for (shard, shard_batches) in batches {
        for batch in shard_batches {
            let content = DeltaSet::decode(batch).unwrap();
            assert_eq!(content.shards(SHARDS), BTreeSet::from([*shard]));
            merged.merge(content);
        }
    }
    merged
}
