//! Writes the past of a company into the data folder of a stopped core, as the batches that edges
//! with the default configuration would send. `make bench NAME=company` uses it, because it takes a
//! fraction of the time that sending the spans would. The default retention is applied as the
//! history's time passes.
//!
//! It prints one line of JSON, with the bytes of one window's batches with and without aggregates,
//! and the bytes that the shards have written.

mod history;
#[cfg(test)]
mod history_test;
mod label_set;
mod period;
mod windows;

use std::path::PathBuf;

use clap::Parser;
use mimalloc::MiMalloc;
use serde_json::json;
use tokio::sync::mpsc;
use tributary_microbench::{BatchSender, Running, apply_default_retention};
use tributary_runtime::MetricValue;
use tributary_store::{Options, StoreHandle};
use tributary_time::Timestamp;
use tributary_traffic::company::{Company, Traffic};

use crate::history::{History, window_s};
use crate::period::{Period, Selection};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// A large head saves checkpoints, whose rows compaction would only merge again.
const HEAD_BYTES: usize = 1 << 30;
const WRITTEN_BYTES: &str = "tributary_store_written_bytes_total";

#[derive(Parser)]
struct Arguments {
    /// The data folder is `data` in this one
    #[arg(long)]
    dir: PathBuf,
    #[command(flatten)]
    company: Company,
    #[command(flatten)]
    history: History,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let Arguments { dir, company, history } = Arguments::parse();
    let options = Options { shards: history.shards, head_bytes: HEAD_BYTES, ..Options::default() };
    let store = Running::open(&dir, options).await?;
    write(&store.handle, company, history).await?;
    store.handle.checkpoint().await?;
    store.await_idle(&dir).await?;
    let written_bytes = written_bytes(&store.handle);
    store.stop(&dir).await?;

    let start = history.until - history.until % window_s();
    let window =
        Period::count(&Traffic::new(company), start..start + window_s(), window_s(), u32::MAX);
    let bytes = |without_aggregates| -> usize {
        let selection = Selection { without_aggregates, ..Selection::default() };
        window.batches(history.shards, selection).values().flatten().map(Vec::len).sum()
    };
    let report = json!({
        "with_aggregates": bytes(false),
        "without_aggregates": bytes(true),
        "written_bytes": written_bytes,
    });
    println!("{report}");
    Ok(())
}

/// Writes each part of the history, while another thread generates the next.
async fn write(store: &StoreHandle, company: Company, history: History) -> anyhow::Result<()> {
    let (generated, mut parts) = mpsc::channel(1);
    let generator = tokio::task::spawn_blocking(move || {
        let traffic = Traffic::new(company);
        for part in history.parts(&traffic) {
            if generated.blocking_send(part).is_err() {
                break;
            }
        }
    });
    // The start time is a new boot id: an earlier invocation began at another time, and has closed
    // its producer.
    let mut sender = BatchSender::new(store, history.from.into());
    while let Some(part) = parts.recv().await {
        let end = Timestamp::from_secs(part.end_s.into());
        sender.send(part.batches, end).await?;
        sender.send_exemplars(part.exemplars).await?;
        apply_default_retention(store, end).await?;
        eprintln!("{:.1} hours are left", f64::from(history.until - part.end_s) / 3600.0);
    }
    generator.await?;
    sender.close().await
}

fn written_bytes(store: &StoreHandle) -> f64 {
    let mut bytes = 0.0;
    for metric in store.collect().iter().filter(|metric| metric.name == WRITTEN_BYTES) {
        if let MetricValue::Counter(value) = metric.value {
            bytes += value;
        }
    }
    bytes
}
