//! Reads every value as a query does, and compares it with the generator's.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use serde::Serialize;
use tributary_bench::{cpu, folder};
use tributary_model::{GroupId, SPAN_WEIGHT, WindowEnd};
use tributary_oracle::Delta;
use tributary_store::{
    CounterSum, GroupHistory, LayoutHistory, Projection, StoreHandle, TimeRange, View,
};
use tributary_time::Timestamp;
use tributary_traffic::series::{History, Shape};

use super::groups::{Groups, weighed};

/// The measurements of reading all groups' windows as a query does.
#[derive(Serialize)]
pub(crate) struct Scanned {
    pub(crate) columns: String,
    /// The rate of the first round, in a store that was just opened. The page cache was dropped if
    /// possible.
    pub(crate) first: f64,
    /// (group, window) pairs a CPU-second, of all threads; the median of the rounds after the
    /// first.
    pub(crate) pairs_a_cpu_second: f64,
}

/// The maximum number of windows that a query holds at once.
const WINDOWS_AT_ONCE: usize = 1 << 19;
const ROUNDS: usize = 5;

pub(crate) async fn scan(
    store: &StoreHandle,
    groups: &Groups,
    shape: &Shape,
    columns: &str,
    projection: &Projection,
) -> anyhow::Result<Scanned> {
    let views = store.views();
    let mut ids_by_shard = vec![Vec::new(); views.len()];
    for (id, _) in &groups.all {
        ids_by_shard[usize::from(id.shard(store.shards()))].push(*id);
    }
    let range = TimeRange {
        from: Timestamp::from_ms(shape.start_ms()),
        to: Timestamp::from_ms(shape.end_ms()),
    };
    let windows = (range.to - range.from) / groups.layout.window_width();
    let at_once = (WINDOWS_AT_ONCE / windows as usize).clamp(1, 256);
    folder::forget_pages();
    let mut rates = Vec::new();
    for _ in 0..ROUNDS {
        let before = cpu::process_seconds()?;
        let mut pairs = 0;
        for (view, ids) in views.iter().zip(&ids_by_shard) {
            for ids in ids.chunks(at_once) {
                let found = view.group_histories(&groups.tenant, ids, range, projection).await?;
                let layouts = found.iter().flat_map(|history| history.layouts.values());
                pairs += layouts.map(|layout| layout.windows.len()).sum::<usize>();
            }
        }
        // The kernel counts CPU time in hundredths of a second.
        rates.push(pairs as f64 / (cpu::process_seconds()? - before).max(0.01));
    }
    let first = rates.remove(0);
    rates.sort_by(f64::total_cmp);
    let pairs_a_cpu_second = rates[rates.len() / 2];
    Ok(Scanned { columns: columns.into(), first, pairs_a_cpu_second })
}

/// Compares all deltas with the expected ones, and returns their number.
pub(crate) async fn compare(
    store: &StoreHandle,
    groups: &Groups,
    shape: &Shape,
) -> anyhow::Result<u64> {
    let views = store.views();
    let to = Timestamp::from_ms(shape.end_ms());
    let mut found = 0;
    for (number, (id, group)) in groups.all.iter().enumerate() {
        let view = &views[usize::from(id.shard(store.shards()))];
        let expected: BTreeMap<i64, Delta> =
            History::new(shape, number).filter(|(_, delta)| delta.count > 0).collect();
        for from_ms in [shape.start_ms(), shape.months_end_ms()] {
            let from = Timestamp::from_ms(from_ms);
            let history = read(view, groups, *id, TimeRange { from, to }).await?;
            equal(history, groups, from_ms, &expected).with_context(|| {
                format!("{} {}, from {from_ms}", group.service, group.span_name)
            })?;
        }
        found += expected.len() as u64;
    }
    Ok(found)
}

async fn read(
    view: &View,
    groups: &Groups,
    group: GroupId,
    range: TimeRange,
) -> anyhow::Result<GroupHistory> {
    let projection = Projection {
        sums: true,
        bounds_ns: Some(groups.layout.fine_bounds_ns().into()),
        ..Projection::default()
    };
    let found = view.group_histories(&groups.tenant, &[group], range, &projection).await?;
    found.into_iter().next().context("one history for one group")
}

/// Compares the windows after `from_ms`, and the sum of the earlier ones.
fn equal(
    history: GroupHistory,
    groups: &Groups,
    from_ms: i64,
    expected: &BTreeMap<i64, Delta>,
) -> anyhow::Result<()> {
    ensure!(history.layouts.len() <= 1, "{} layouts", history.layouts.len());
    let layout = history.layouts.into_iter().next();
    ensure!(layout.as_ref().is_none_or(|(id, _)| *id == groups.layout.id()), "another layout");
    let (opening, windows) = match layout {
        Some((_, LayoutHistory { opening, windows, .. })) => (opening, windows),
        None => Default::default(),
    };
    let mut before = Delta::empty(groups.layout.buckets());
    for (_, delta) in expected.range(..=from_ms) {
        before.add(delta);
    }
    ensure!(same(&opening, &before), "the opening is {opening:?} instead of {before:?}");
    let mut wanted = expected.range(from_ms + 1..);
    for (end, delta) in windows.deltas() {
        let (end_ms, fed) = wanted.next().context("more windows than were fed")?;
        let fed = weighed(fed.clone());
        ensure!(
            end == WindowEnd(*end_ms) && delta == fed,
            "{delta:?} at {end} instead of {fed:?} at {end_ms}"
        );
    }
    ensure!(wanted.next().is_none(), "fewer windows than were fed: {}", windows.len());
    Ok(())
}

/// Whether a stored opening sum equals the expected total. An empty sum may have no buckets.
fn same(opening: &CounterSum, before: &Delta) -> bool {
    let weighed = |calls: u64| u128::from(calls * SPAN_WEIGHT);
    let buckets = opening.buckets.iter().copied().chain(std::iter::repeat(0));
    opening.count == weighed(before.count)
        && opening.sum == before.sum_us * u128::from(SPAN_WEIGHT)
        && before.buckets.iter().zip(buckets).all(|(calls, units)| weighed(*calls) == units)
}
