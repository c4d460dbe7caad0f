//! The history has to be what an edge would have made of the same spans.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use tributary_bench::company::{Company, Traffic, request};
use tributary_model::codec::Reader;
use tributary_model::{DeltaSet, ExemplarsByGroup, Family, Group, Tenant, decode_exemplars};
use tributary_otlp::{Config, GroupTable, Walker, WindowDeltas};

use crate::period::Period;

const COMPANY: Company = Company { services: 7, operations: 12, pods: 2, spans_per_second: 50 };
/// The first service is deployed at midnight, in the middle of this period.
const SECONDS: Range<u32> = 20_000 * 86_400 - 35..20_000 * 86_400 + 35;
const SHARDS: u16 = 3;

#[test]
fn deltas_and_exemplars_are_those_of_the_walker() {
    let traffic = Traffic::new(COMPANY);
    let (deltas, exemplars) = walk(&traffic);
    let period = Period::count(&traffic, SECONDS, SECONDS.start);

    assert!(merged(&period.batches(SHARDS, true)) == deltas);
    assert!(merged(&period.batches(SHARDS, false)) != deltas);
    assert!(decode_exemplars(&period.exemplars(1)[&0]).unwrap() == exemplars);

    let layouts = deltas.tenants.values().flat_map(|tenant| tenant.layouts.values());
    let groups = layouts.flat_map(|layout| layout.groups.values());
    let families = BTreeSet::from_iter(groups.map(|content| &content.group.family));
    assert_eq!(families.len(), 6, "{families:?}");
}

fn walk(traffic: &Traffic) -> (DeltaSet, ExemplarsByGroup) {
    let tenant = Tenant::default();
    let config = Arc::new(Config::default());
    let groups = Arc::new(GroupTable::new(1 << 20));
    let mut walker = Walker::new(config.clone(), groups.clone(), 1);
    let mut windows = WindowDeltas::default();
    let mut exemplars = ExemplarsByGroup::new();
    let now_ns = u64::from(SECONDS.end) * 1_000_000_000;
    for second in SECONDS {
        let body = request(traffic.spans(second));
        let walked = walker.walk(&body, &tenant, now_ns).unwrap();
        windows.merge(&config.layout, &walked.partial);
        let of_tenant = exemplars.entry(tenant.clone()).or_default();
        for (cell, exemplar) in walked.partial.cells.iter().zip(&walked.exemplars) {
            if exemplar.duration_ns > 0 {
                let owner = exemplar_owner(groups.read().get(cell.slot).encoded);
                of_tenant.entry(owner.id(&tenant)).or_default().add(*exemplar);
            }
        }
    }
    let batches = windows.batches(|_| true, &[], SHARDS, |_| usize::MAX, &groups);
    (merged(&batches).with_aggregates(), exemplars)
}

/// The group for which an edge sends the exemplars of an encoded group.
fn exemplar_owner(encoded: &[u8]) -> Group {
    let group = Group::decode(&mut Reader::new(encoded)).unwrap();
    if group.family == Family::Dependencies { group.aggregate().unwrap() } else { group }
}

fn merged(batches: &BTreeMap<u16, Vec<Vec<u8>>>) -> DeltaSet {
    let mut all = DeltaSet::default();
    for (shard, of_shard) in batches {
        for batch in of_shard {
            let content = DeltaSet::decode(batch).unwrap();
            assert_eq!(content.shards(SHARDS), BTreeSet::from([*shard]));
            all.merge(content);
        }
    }
    all
}
