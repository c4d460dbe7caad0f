//! Measures the path of a request through an edge, in one thread: bytes → fingerprint → partial
//! counts → encoded record → merge into the windows. The transport and the write to the journal are
//! left out.
//!
//! `make bench NAME=hot-path ARGS=--help` lists the options.

use std::alloc::{GlobalAlloc, Layout as Memory};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use clap::Parser;
use mimalloc::MiMalloc;
use tributary_bench::recording::Encoder;
use tributary_model::codec::Writer;
use tributary_model::{DeltaSet, Family, LayoutContent, NESTED, Tenant};
use tributary_otlp::{Config, GroupTable, Walker, WindowDeltas};
use tributary_time::{NanoTimestamp, Timestamp};
use tributary_traffic::spans::{Batch, Shape, requests};
use twox_hash::XxHash3_128;
use xxhash_rust::xxh3::xxh3_64;

/// An allocator that counts allocations. In the steady state, a span must cause none.
struct Counting;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

#[allow(unsafe_code, reason = "counts, and leaves the work to the allocator that the node has")]
// SAFETY: every call is forwarded unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, memory: Memory) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        unsafe { MiMalloc.alloc(memory) }
    }

    unsafe fn dealloc(&self, at: *mut u8, memory: Memory) {
        unsafe { MiMalloc.dealloc(at, memory) }
    }

    unsafe fn realloc(&self, at: *mut u8, memory: Memory, bytes: usize) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Relaxed);
        unsafe { MiMalloc.realloc(at, memory, bytes) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

#[derive(Parser)]
struct Arguments {
    /// Groups in all; each is checked against the generator's own sums
    #[arg(long, default_values_t = [1_000, 20_000])]
    groups: Vec<usize>,
    /// Distinct requests
    #[arg(long, default_value_t = 2_000)]
    requests: usize,
    /// Times that all of them are walked
    #[arg(long, default_value_t = 7)]
    rounds: usize,
    /// Spans of a request
    #[arg(long, default_value_t = 512)]
    spans: usize,
    /// Only one of the two orders of attributes
    #[arg(long)]
    shuffled: Option<bool>,
    /// Requests that these libraries have encoded, with 1,000 groups
    #[arg(long, value_enum, value_delimiter = ',', conflicts_with_all = ["groups", "shuffled"])]
    encoder: Vec<Encoder>,
    /// Keeps no exemplars
    #[arg(long)]
    without_exemplars: bool,
}

const DIMENSIONS: [&str; 4] = [
    "http.request.method",
    "http.route",
    "http.response.status_code",
    "deployment.environment.name",
];

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    println!(
        "| groups | attributes | spans/s, median | best | ns a span | fingerprint | walk | record | merge | record, B a span | allocations a span |"
    );
    println!("|---|---|---|---|---|---|---|---|---|---|---|");
    for encoder in &arguments.encoder {
        let batch = encoder.batch(arguments.spans, arguments.requests, START_NS, STEP_NS)?;
        measure(&arguments, &batch, &format!("{encoder:?}").to_lowercase());
    }
    if !arguments.encoder.is_empty() {
        return Ok(());
    }
    for groups in &arguments.groups {
        for shuffled in [false, true] {
            if arguments.shuffled.is_none_or(|only| only == shuffled) {
                let Arguments { spans, requests: count, .. } = arguments;
                let shape =
                    Shape { shuffled, distinct_values: shuffled, ..Shape::new(spans, *groups) };
                let batch = requests(&shape, 7, count, START_NS, STEP_NS)?;
                measure(&arguments, &batch, if shuffled { "shuffled" } else { "in order" });
            }
        }
    }
    Ok(())
}

/// The time between two requests.
const STEP_NS: u64 = 5_000_000;
/// The time of the first request. It is fixed, so that each execution does the same work.
const START_NS: u64 = 1_798_761_604_000_000_000;

fn measure(arguments: &Arguments, batch: &Batch, attributes: &str) {
    let last_end_ms = batch.tally.windows().last().map_or(0, |end| end.0);
    let now = NanoTimestamp::from(Timestamp::from_ms(last_end_ms));
    let spans = (arguments.requests * arguments.spans) as f64;
    let mut path = HotPath::new(!arguments.without_exemplars);
    let mut rounds = Vec::new();
    for round in 0..=arguments.rounds {
        let before = ALLOCATIONS.load(Relaxed);
        let began = Instant::now();
        let took = path.go(batch, now);
        let whole = began.elapsed();
        let allocated = ALLOCATIONS.load(Relaxed) - before;
        if round == 0 {
            path.check(batch);
        } else {
            rounds.push((whole, took, allocated));
        }
        path.gathered = WindowDeltas::default();
    }
    rounds.sort_by_key(|(whole, ..)| *whole);
    let rate = |whole: Duration| spans / whole.as_secs_f64() / 1e6;
    let each = |part: Duration| part.as_nanos() as f64 / spans;
    let (whole, took, allocated) = rounds[rounds.len() / 2];
    println!(
        "| {} | {} | {:.2} M | {:.2} M | {:.1} | {:.1} | {:.1} | {:.1} | {:.1} | {:.2} | {:.4} |",
        batch.catalogue.groups().len(),
        attributes,
        rate(whole),
        rate(rounds[0].0),
        each(whole),
        each(took.fingerprint),
        each(took.walk),
        each(took.record),
        each(took.merge),
        took.record_bytes as f64 / spans,
        allocated as f64 / spans,
    );
}

struct HotPath {
    config: Arc<Config>,
    groups: Arc<GroupTable>,
    walker: Walker,
    gathered: WindowDeltas,
}

#[derive(Clone, Copy, Default)]
struct Took {
    fingerprint: Duration,
    walk: Duration,
    record: Duration,
    merge: Duration,
    record_bytes: usize,
}

impl HotPath {
    fn new(exemplars: bool) -> Self {
        let dimensions = DIMENSIONS.map(str::to_owned).to_vec();
        let config = Arc::new(Config { dimensions, exemplars, ..Config::default() });
        let groups = Arc::new(GroupTable::new(1 << 20));
        let walker = Walker::new(config.clone(), groups.clone(), 0x5eed);
        HotPath { config, groups, walker, gathered: WindowDeltas::default() }
    }

    fn go(&mut self, batch: &Batch, now: NanoTimestamp) -> Took {
        let tenant = Tenant::default();
        let mut took = Took::default();
        let mut last = Instant::now();
        let mut lap = |into: &mut Duration| {
            let now = Instant::now();
            *into += now - last;
            last = now;
        };
        for body in &batch.bodies {
            let seed = xxh3_64(tenant.as_str().as_bytes());
            let fingerprint = XxHash3_128::oneshot_with_seed(seed, body);
            lap(&mut took.fingerprint);
            let walked = self.walker.walk(body, &tenant, now);
            let partial = walked.expect("the generator's requests are good").partial;
            lap(&mut took.walk);
            let mut record = Writer::onto(Vec::with_capacity(128 + 8 * partial.cells.len()));
            record.fixed([0; 26]);
            record.str(tenant.as_str());
            record.fixed(fingerprint.to_le_bytes());
            for number in [1, now.as_ns(), 1, 512, 0, 0] {
                record.varint_u64(number);
            }
            partial.encode(&mut record);
            took.record_bytes += std::hint::black_box(record.into_bytes()).len();
            lap(&mut took.record);
            self.gathered.merge(&self.config.layout, &partial);
            drop(partial);
            lap(&mut took.merge);
        }
        took
    }

    /// Compares all counts, sums and buckets with the expected ones.
    fn check(&self, batch: &Batch) {
        let batches = self.gathered.batches(&[], 1, |_| 1, &self.groups);
        let content = DeltaSet::decode(&batches[&0][0]).expect("canonical");
        let tenant_content = &content.tenants[&Tenant::default()];
        let layout_content = &tenant_content.layouts[&self.config.layout.id()];
        let layout = &layout_content.layout;
        // The generator's sums do not tell nested spans from others.
        let mut merged = LayoutContent { layout: layout.clone(), groups: Default::default() };
        for counts in
            layout_content.groups.values().filter(|counts| counts.group.family == Family::Spans)
        {
            let mut counts = counts.clone();
            counts.group.dimensions.remove(NESTED);
            merged.add(counts.group.id(&Tenant::default()), counts);
        }
        let mut found: Vec<_> = merged
            .groups
            .values()
            .flat_map(|group| &group.windows)
            .map(|(end, delta)| {
                let durations = delta.durations(layout);
                (end.0, tributary_oracle::Delta::from_weighted(delta.count, delta.sum, durations))
            })
            .collect();
        let mut expected: Vec<_> =
            batch.tally.deltas().map(|(_, end, delta)| (end.0, delta.clone())).collect();
        let key = |(end, delta): &(i64, tributary_oracle::Delta)| {
            (*end, delta.sum_us, delta.buckets.clone(), delta.grid_sum)
        };
        found.sort_by_key(key);
        expected.sort_by_key(key);
        assert_eq!(found.len(), expected.len(), "deltas");
        assert!(found == expected, "what was gathered is not what was sent");
    }
}
