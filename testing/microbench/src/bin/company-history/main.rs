//! Writes the past of a company into the data folder of a stopped `tributary dev`, as the batches
//! that an edge with the default configuration would send. `make bench NAME=company` uses it,
//! because it takes a fraction of the time that sending the spans would.
//!
//! It prints one line of JSON, with the bytes of one window's batches with and without aggregates.

mod label_set;
mod period;
#[cfg(test)]
mod period_test;

use std::ops::Range;
use std::path::PathBuf;

use clap::Parser;
use mimalloc::MiMalloc;
use serde_json::json;
use tributary_bench::company::{Company, Traffic};
use tributary_microbench::{BatchSender, Running};
use tributary_model::Layout;
use tributary_store::Options;

use crate::period::Period;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The time that one round of batches covers.
const PERIOD_S: u32 = 3600;
/// A large head saves checkpoints, whose rows compaction would only merge again.
const HEAD_BYTES: usize = 1 << 30;

#[derive(Parser)]
struct Arguments {
    /// The data folder is `data` in this one
    #[arg(long)]
    dir: PathBuf,
    #[arg(long)]
    shards: u16,
    #[command(flatten)]
    company: Company,
    /// The first second, since 1970
    #[arg(long)]
    from: u32,
    /// The second after the last one
    #[arg(long)]
    until: u32,
    /// The first second that has exemplars
    #[arg(long)]
    exemplars_from: u32,
    /// Leaves out the aggregates, to show what they take on disk. Queries are then wrong
    #[arg(long)]
    without_aggregates: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let Arguments { shards, from, until, .. } = arguments;
    let traffic = Traffic::new(arguments.company);
    let options = Options { shards, head_bytes: HEAD_BYTES, ..Options::default() };
    let store = Running::open(&arguments.dir, options).await?;
    // An earlier run has closed its producer, and began at another time.
    let mut sender = BatchSender::new(&store.handle, from.into());
    for start in (from..until).step_by(PERIOD_S as usize) {
        let end = until.min(start + PERIOD_S);
        let period = Period::count(&traffic, start..end, arguments.exemplars_from);
        let batches = period.batches(shards, !arguments.without_aggregates);
        sender.send(batches, i64::from(end) * 1000).await?;
        sender.send_exemplars(period.exemplars(shards)).await?;
    }
    sender.close().await?;
    store.handle.checkpoint().await?;
    store.stop(&arguments.dir).await?;

    let window_s = Layout::default().window_ms() / 1000;
    let window_start = until - until % window_s;
    println!("{}", batch_bytes(&traffic, window_start..window_start + window_s, shards));
    Ok(())
}

fn batch_bytes(traffic: &Traffic, seconds: Range<u32>, shards: u16) -> serde_json::Value {
    let period = Period::count(traffic, seconds, u32::MAX);
    let bytes = |with_aggregates| -> usize {
        period.batches(shards, with_aggregates).values().flatten().map(Vec::len).sum()
    };
    json!({ "with_aggregates": bytes(true), "without_aggregates": bytes(false) })
}
