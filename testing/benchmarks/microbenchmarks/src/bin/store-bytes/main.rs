//! Measures the disk space of span metrics. It feeds them in time order, one batch for each shard
//! and flush, into RocksDB in a folder of its own. Then every value is read back, and any
//! difference fails the benchmark.
//!
//! `make bench NAME=store-bytes ARGS=--help` lists the options.

use std::path::Path;

use anyhow::Context;
use clap::Parser;
use mimalloc::MiMalloc;
use serde::Serialize;
use tributary_bench::folder::Sizes;
use tributary_microbench::Running;
use tributary_store::{Options, Projection};
use tributary_traffic::series::{Shape, Summary};

mod feeding;
mod groups;
mod reading;
mod report;

use groups::Groups;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    shape: Shape,
    /// Windows that a batch holds
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    flush_windows: u32,
    /// Where the data folder is made, and removed in the end [default: the system's folder for such
    /// files]
    #[arg(long)]
    dir: Option<std::path::PathBuf>,
    /// One line of JSON in place of tables
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Report {
    flush_windows: u32,
    load: Summary,
    feeding: feeding::Used,
    /// The sizes when the last batch was acknowledged.
    fed: Sizes,
    /// The sizes after background compaction and a clean stop.
    stopped: Sizes,
    /// (group, window) pairs that were read back and compared.
    read_back: u64,
    scanned: Vec<reading::Scanned>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let mut arguments = Arguments::parse();
    arguments.shape.bounds_ns = Some(tributary_model::Layout::default().fine_bounds_ns().into());
    arguments.shape.check()?;
    let folder = match &arguments.dir {
        Some(above) => tempfile::tempdir_in(above),
        None => tempfile::tempdir(),
    }
    .context("no folder for the data")?;
    let report = measure(&arguments, folder.path()).await?;
    if arguments.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        report::print(&arguments.shape, &report);
    }
    Ok(())
}

async fn measure(arguments: &Arguments, folder: &Path) -> anyhow::Result<Report> {
    let groups = Groups::from_shape(&arguments.shape)?;
    let store = Running::open(folder, Options::default()).await?;
    let (load, feeding) =
        feeding::feed(&store.handle, &groups, &arguments.shape, arguments.flush_windows).await?;
    let mut fed = Sizes::measure(folder)?;
    fed.families = store.disk.table_bytes().await?;
    let mut stopped = store.stop(folder).await?;
    let store = Running::open(folder, Options::default()).await?;
    stopped.families = store.disk.table_bytes().await?;
    let read_back = reading::compare(&store.handle, &groups, &arguments.shape).await?;
    anyhow::ensure!(read_back == load.filled, "{read_back} of {} windows were found", load.filled);
    store.stop(folder).await?;
    let mut scanned = Vec::new();
    let counts = Projection::default();
    let bounds_ns = Some(groups.layout.bounds_ns().into());
    let buckets = Projection { bounds_ns, ..counts.clone() };
    let sums = Projection { sums: true, ..counts.clone() };
    for (columns, projection) in [("counts", &counts), ("buckets", &buckets), ("sums", &sums)] {
        let store = Running::open(folder, Options::default()).await?;
        scanned.push(
            reading::scan(&store.handle, &groups, &arguments.shape, columns, projection).await?,
        );
        store.stop(folder).await?;
    }
    let flush_windows = arguments.flush_windows;
    Ok(Report { flush_windows, load, feeding, fed, stopped, read_back, scanned })
}
