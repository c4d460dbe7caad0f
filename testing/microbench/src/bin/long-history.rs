//! Writes a long history straight into a data folder, which `tributary dev` can then open.
//! `make bench NAME=queries` uses it where sending the spans would take hours.
//!
//! Each group has one or two spans in every window. The spans of eight hours are drawn once, and
//! then repeated.

use std::path::PathBuf;

use clap::Parser;
use mimalloc::MiMalloc;
use tributary_bench::rng::Rng;
use tributary_microbench::{BatchSender, PRODUCER, Running};
use tributary_model::{Delta, DeltaSet, Group, GroupContent, Layout, Tenant, WindowEnd};
use tributary_proto::{ProducerMessage, ShardId};

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const PERIOD_MS: i64 = 8 * 3_600_000;

#[derive(Parser)]
struct Arguments {
    /// The data folder is `data` in this one
    #[arg(long)]
    dir: Option<PathBuf>,
    #[arg(long, default_value_t = 20)]
    services: usize,
    #[arg(long, default_value_t = 200)]
    groups: usize,
    #[arg(long, default_value_t = 1)]
    days: i64,
    /// The end of the last window, in seconds since 1970
    #[arg(long, default_value_t = 0)]
    end: i64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let Some(folder) = &arguments.dir else {
        println!("long_history writes nothing without --dir");
        return Ok(());
    };
    let store = Running::open(folder).await?;
    let periods = arguments.days * 3;
    let shards = store.handle.shards();
    let mut end_ms = arguments.end * 1000 - periods * PERIOD_MS;
    let (content, spans) = period(&arguments, end_ms);
    let mut by_shard = content.by_shard(shards);
    let mut sender = BatchSender::new(&store.handle);
    for _ in 0..periods {
        end_ms += PERIOD_MS;
        by_shard.values_mut().for_each(move_to_next_period);
        sender.propose(&by_shard, end_ms).await?;
    }
    for shard in (0..shards).map(ShardId) {
        store
            .handle
            .propose(
                shard,
                ProducerMessage::Close { producer: PRODUCER, after: Default::default() },
            )
            .await?;
    }
    eprintln!("bytes of tables: {:?}", store.disk.table_bytes().await?);
    store.stop(folder).await?;
    println!("{}", spans * periods);
    Ok(())
}

/// Draws the period that ends at `end_ms`. Returns it with its number of spans.
fn period(arguments: &Arguments, end_ms: i64) -> (DeltaSet, i64) {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut rng = Rng::new(1);
    let mut content = DeltaSet::default();
    let mut spans = 0;
    for number in 0..arguments.groups {
        let group = Group {
            service: format!("service-{:03}", number % arguments.services),
            span_name: format!("GET /api/v1/resources-{}/{{id}}", number / arguments.services),
            ..Group::default()
        };
        let median_ns = 15e6 * 20f64.powf(rng.unit());
        let ends = (end_ms - PERIOD_MS + 1..=end_ms).rev().step_by(layout.window_ms() as usize);
        let windows = ends.map(|end_ms| {
            let mut delta = Delta::default();
            for _ in 0..=rng.below(2) {
                delta.observe(&layout, (median_ns * rng.normal().exp()) as u64);
                spans += 1;
            }
            (WindowEnd(end_ms), delta)
        });
        let id = group.id(&tenant);
        let windows = windows.collect();
        let of_layout = content.tenant(&tenant).layout(layout.id(), &layout);
        of_layout.groups.insert(id, GroupContent { group, windows });
    }
    (content, spans)
}

fn move_to_next_period(content: &mut DeltaSet) {
    let layouts = content.tenants.values_mut().flat_map(|tenant| tenant.layouts.values_mut());
    for group in layouts.flat_map(|layout| layout.groups.values_mut()) {
        let windows = std::mem::take(&mut group.windows).into_iter();
        group.windows = windows.map(|(end, delta)| (WindowEnd(end.0 + PERIOD_MS), delta)).collect();
    }
}
