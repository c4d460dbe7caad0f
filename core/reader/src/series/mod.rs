//! Reads the samples of series.
//!
//! A group's series have a sample at the end of every window, from one window before the group's
//! first delta (with the value zero, so that `rate()` includes the first increment) until the idle
//! time after its last delta. If a group has data again later, its old value is repeated one window
//! earlier. Deleted windows have no samples. Stored samples are returned as they are.
//!
//! ```text
//! matchers ─RequestedSeries─▶ groups, metrics, bounds ─▶ View::group_histories
//!                                                            │ opening sums and windows, by layout
//!                               timestamps ◀─Grid─ windows ◀─┤
//!                                   └─▶ CounterColumns ◀─────┘
//!                                             └─▶ series
//! ```
//!
//! Old windows are merged into wider ones of a minute or an hour. Samples are then as far apart.

mod columns;
pub(crate) mod delta_histograms;
mod grid;
pub(crate) mod shard_reader;

use std::ops::Range;

use futures::future::try_join;
use tributary_proto::query::request;
use tributary_query::source::{Series, SourceError};

use self::shard_reader::series_in;
use crate::messages::answers;
use crate::reading::ReadRequest;
use crate::shards::shard_set::ShardSet;

/// Reads the selected series from the shards of all cores.
pub(crate) async fn read_series(
    shards: &ShardSet,
    request: &ReadRequest,
) -> Result<Vec<Series>, SourceError> {
    let remote = shards.ask(
        || request::Kind::Series(request.clone().into()),
        |answer| answers::read_series(answer, &shards.limits.memory),
    );
    let (own, remote) = try_join(series_in(&shards.views, request, &shards.limits), remote).await?;
    let mut series: Vec<_> = remote.into_iter().chain([own]).flat_map(|part| part.series).collect();
    // Cores up to release 0.2.0 return stored series even if the request excludes them.
    series.retain(|series| request.reading.sources.stored || series.complete_to.is_some());
    Ok(series)
}

/// Keeps only the samples of a series whose indexes are in `kept`.
pub(crate) fn retain_samples(series: &mut Series, kept: Range<usize>) {
    if kept.len() < series.times.len() {
        series.times = series.times[kept.clone()].into();
        series.values = series.values[kept.clone()].into();
        series.natives = series.natives.select(kept);
    }
}
