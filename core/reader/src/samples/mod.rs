//! Pushdown: computes functions and aggregations of stored samples on the cores that have their
//! shards (decision 0081).
//!
//! ```text
//! each shard: series ─▶ pages of samples ─evaluate─▶ a row for each series ─▶ Outputs ─▶ series
//!                                              the encoded rows of other cores ─┘
//! ```
//!
//! All samples of a series are in one shard, so the PromQL engine's own operators compute its
//! function there. Only a few pages and the outputs are in memory at a time. Sums are exact, so the
//! result does not depend on the order in which tasks and cores add their series.
//!
//! In these cases pushdown is impossible, and the engine selects all series and computes the result
//! itself:
//!
//! * The selector also matches span metrics or OTLP deltas, which hide stored series with their
//!   labels.
//! * A series has native histograms, whose sums depend on their order.
//! * The function drops the names of several metrics, after which two series may have equal labels.

mod job;
pub(crate) mod outputs;
pub(crate) mod request;

use std::sync::Arc;

use futures::future::try_join;
use tracing::{Instrument, debug_span};
use tributary_proto::query::request::Kind;
use tributary_query::report::TARGET;
use tributary_query::source::{AggregatedSeries, ScanRequest, SourceError};
use tributary_store::View;

use self::job::Job;
use self::request::{PartialAggregates, ShardsRequest};
use crate::limits::Limits;
use crate::messages::samples::read_aggregates;
use crate::shards::shard_set::ShardSet;

/// Computes a scan on the shards of all cores. Returns `None` if the engine has to compute it.
pub(crate) async fn read_sample_aggregates(
    shards: ShardSet,
    scan: &ScanRequest,
) -> Result<Option<AggregatedSeries>, SourceError> {
    let request = ShardsRequest { samples: scan.clone(), reading: shards.reading.clone() };
    let job = Job::new(request.clone(), &shards.limits);
    let remote = shards.ask(
        || Kind::Samples(request.into()),
        |answer| read_aggregates(answer, &shards.limits.memory),
    );
    let ((), remote) = try_join(Arc::clone(&job).read(&shards.views), remote).await?;
    let mut outputs = job.take_outputs();
    let merging = async {
        for part in remote {
            outputs.add_partial(part).await?;
        }
        outputs.into_series().await
    };
    merging.instrument(debug_span!(target: TARGET, "merge")).await
}

/// Computes the partial aggregates of this core's shards, for a request from another core.
pub(crate) async fn sample_aggregates_for_other(
    request: ShardsRequest,
    limits: &Limits,
    views: Vec<View>,
) -> Result<PartialAggregates, SourceError> {
    limits.charge(&request.samples.tenant);
    let job = Job::new(request, limits);
    Arc::clone(&job).read(&views).await?;
    Ok(job.take_outputs().into_partial().await)
}
