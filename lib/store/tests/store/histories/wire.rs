//! Converts between the oracle's plain integers and the `DeltaSet` of batches and shard dumps.

use std::collections::BTreeMap;

use tributary_model::{
    Delta, DeltaSet, Exemplar, Exemplars, ExemplarsByGroup, GroupContent, NativeHistogram,
    SampleValue, SeriesContent, SpanIds, TenantContent, WindowEnd, encode_exemplars,
};
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use crate::histories::names::Names;
use crate::histories::oracle::plain::{Cell, Plain, Slowest};

/// Adds `plain` to `content`, using the groups and series of `shard`. `content` must not have any
/// of its cells yet.
pub(crate) fn add(content: &mut DeltaSet, names: &Names, shard: usize, plain: &Plain) {
    for ((tenant, group, layout, end_ms), cell) in &plain.cells {
        let (id, group) = &names.groups(shard, *tenant)[*group];
        let layout = &names.layouts[*layout];
        let layout_content = content.tenant(&names.tenants[*tenant]).layout(layout.id(), layout);
        let group_content = layout_content
            .groups
            .entry(*id)
            .or_insert_with(|| GroupContent { group: group.clone(), windows: BTreeMap::new() });
        group_content.windows.insert(WindowEnd(*end_ms), delta(cell));
    }
    for ((tenant, series, time_ms), bits) in &plain.points {
        let (id, labels) = &names.series(shard, *tenant)[*series];
        let samples = &mut content.tenant(&names.tenants[*tenant]).samples;
        let series_content = samples
            .entry(*id)
            .or_insert_with(|| SeriesContent { labels: labels.clone(), points: BTreeMap::new() });
        series_content.points.insert(Timestamp::from_ms(*time_ms), value_from_bits(*bits));
    }
}

pub(crate) fn range(from_ms: i64, to_ms: i64) -> TimeRange {
    TimeRange { from: Timestamp::from_ms(from_ms), to: Timestamp::from_ms(to_ms) }
}

/// Converts bits to a sample value. Some patterns stand for a histogram, whose sum and buckets are
/// derived from the bits.
fn value_from_bits(bits: u64) -> SampleValue {
    if bits >> 40 & 0xfff != 0xfff {
        return SampleValue::Float(bits);
    }
    let positive: Vec<_> = (0..12)
        .filter(|index| bits >> index & 1 == 1)
        .map(|index| (index - 4, (1 + (bits >> index & 0xff)) as f64))
        .collect();
    (&NativeHistogram {
        schema: (bits >> 12 & 3) as i32,
        sum: f64::from_bits(bits),
        positive,
        ..Default::default()
    })
        .into()
}

pub(crate) fn value_to_bits(value: &SampleValue) -> u64 {
    let bits = value.histogram().map_or(value.float(), |histogram| histogram.sum).to_bits();
    assert_eq!(*value, value_from_bits(bits), "the value is not the one that was written");
    bits
}

pub(crate) fn exemplars(names: &Names, shard: usize, plain: &Plain) -> Vec<u8> {
    let mut by_group = ExemplarsByGroup::new();
    for ((tenant, group, _), (duration_ns, end_ms, id)) in &plain.exemplars {
        let (group_id, _) = names.groups(shard, *tenant)[*group];
        let ids = SpanIds { trace: [*id; 16], span: [*id; 8] };
        let tenant_exemplars = by_group.entry(names.tenants[*tenant].clone()).or_default();
        let exemplar =
            Exemplar { duration_ns: *duration_ns, end: Timestamp::from_ms(*end_ms), ids };
        tenant_exemplars.entry(group_id).or_default().add(exemplar);
    }
    encode_exemplars(&by_group)
}

pub(crate) fn slowest(exemplars: &Exemplars) -> BTreeMap<i64, Slowest> {
    exemplars
        .iter()
        .map(|(minute, Exemplar { duration_ns, end, ids })| {
            (minute.as_ms(), (*duration_ns, end.as_ms(), ids.span[0]))
        })
        .collect()
}

/// Converts a shard's content to the oracle's representation. Fails if it has data that no history
/// sends.
pub(crate) fn read(content: &DeltaSet, names: &Names, shard: usize) -> Result<Plain, String> {
    let mut plain = Plain::default();
    for (tenant, content) in &content.tenants {
        let number = names.tenant_number(tenant);
        let tenant = number.ok_or_else(|| format!("tenant {tenant} is unheard of"))?;
        read_tenant(content, names, shard, tenant, &mut plain)?;
    }
    Ok(plain)
}

fn read_tenant(
    content: &TenantContent,
    names: &Names,
    shard: usize,
    tenant: usize,
    plain: &mut Plain,
) -> Result<(), String> {
    for (id, layout_content) in &content.layouts {
        let number = names.layout_number(*id, &layout_content.layout);
        let layout = number.ok_or_else(|| format!("layout {id:?} is unheard of"))?;
        for (id, group_content) in &layout_content.groups {
            let known = names.groups(shard, tenant);
            let number =
                known.iter().position(|known| *known == (*id, group_content.group.clone()));
            let group = number.ok_or_else(|| format!("group {id} is unheard of"))?;
            for (end, delta) in &group_content.windows {
                plain.cells.insert((tenant, group, layout, end.0), cell(delta));
            }
        }
    }
    for (id, series_content) in &content.samples {
        let known = names.series(shard, tenant);
        let number = known.iter().position(|known| *known == (*id, series_content.labels.clone()));
        let series = number.ok_or_else(|| format!("series {id:?} is unheard of"))?;
        for (time, value) in &series_content.points {
            plain.points.insert((tenant, series, time.as_ms()), value_to_bits(value));
        }
    }
    Ok(())
}

pub(crate) fn cell(delta: &Delta) -> Cell {
    Cell {
        count: delta.count,
        spans: delta.spans,
        sum: delta.sum,
        buckets: delta.buckets.iter().copied().collect(),
    }
}

fn delta(cell: &Cell) -> Delta {
    Delta {
        count: cell.count,
        spans: cell.spans,
        sum: cell.sum,
        buckets: cell.buckets.clone().into_iter().collect(),
    }
}
