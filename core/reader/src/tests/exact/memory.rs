//! A query's memory depends on the size of its result, and not on the number of its tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use tributary_memory::{CountedQuery, CountingAllocator, queries_bytes};
use tributary_model::{Labels, METRIC_NAME, Tenant};
use tributary_query::{Engine, MemoryCheck};

use super::{HOUR_S, World, ask_engine, group, merged, spans, steps, time_at, values};
use crate::{Accounting, Options};

struct CountsTasks;

impl Accounting for CountsTasks {
    fn count_task(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(CountedQuery::new(task))
    }

    fn charge(&self, _: &Tenant) {}
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const SERVICES: usize = 200;
const STEPS: usize = 360;

/// The most memory that a p99 by service has at any of its checks.
async fn peak_bytes(world: &World, query: &str, parallel_tasks: usize) -> usize {
    let peak = Arc::new(AtomicUsize::new(0));
    let seen = peak.clone();
    let source = world.source_with(Options {
        parallel_tasks,
        // The sums that are being added up may take as many bytes as a query may have points.
        max_points: 4 << 20,
        memory: MemoryCheck::new(move |more_bytes| {
            seen.fetch_max(queries_bytes() + more_bytes, Ordering::Relaxed);
            Ok(())
        }),
        accounting: Some(Arc::new(CountsTasks)),
        ..Options::default()
    });
    let found = CountedQuery::new(values(&source, query, steps(10, HOUR_S, 10))).await;
    assert_eq!(found.len(), SERVICES * STEPS);
    peak.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn memory_of_a_p99_by_service_does_not_grow_with_the_number_of_tasks() {
    // The durations of each service range from 1 ms to 65 s, which covers 128 fine buckets.
    let operation_spans = |number: usize| {
        let group = group(&format!("s{}", number % SERVICES), &format!("o{}", number / SERVICES));
        spans(&group, (0..17).map(|power: i64| (10 + power * 200, 1 << power)))
    };
    let world = World::with(merged((0..8 * SERVICES).map(operation_spans)), HOUR_S).await;
    world.compact().await;
    let dense_bytes = SERVICES * STEPS * 128 * size_of::<u64>();
    for matcher in ["", r#"span_name!="never""#] {
        let rates = format!("rate($latency_bucket{{{matcher}}}[5m])");
        let query = format!("histogram_quantile(0.99, sum by (service_name, le) ({rates}))");
        let one = peak_bytes(&world, &query, 1).await;
        let many = peak_bytes(&world, &query, 32).await;
        assert!(one > SERVICES * STEPS, "{one} bytes: the memory is not counted");
        assert!(one < dense_bytes / 5, "{query}: {one} bytes, and all buckets take {dense_bytes}");
        assert!(many < one + (4 << 20), "{query}: {one} bytes, and {many} with 32 tasks");
    }
}

#[tokio::test(start_paused = true)]
async fn topk_keeps_only_the_series_that_lead_and_gives_the_same_answer() {
    // Many operations have equal rates, and each has most spans at another time.
    let operation_spans = |number: i64| {
        let ends_s = (1..=60).map(|minute| minute * 60).chain([number * 60; 3]);
        spans(&group(&format!("s{}", number % 7), &number.to_string()), ends_s.map(|end| (end, 3)))
    };
    let world = World::with(merged((1..=200).map(operation_spans)), 4 * HOUR_S).await;
    let steps = steps(HOUR_S - 600, HOUR_S + 600, 60);
    // Together, the operations have 4,200 points.
    let small = world.source_with(Options { max_points: 3000, ..Options::default() });
    let whole = world.source();
    for operator in ["topk", "bottomk"] {
        for operand in ["sum by (span_name) (rate($calls_total[2m]))", "rate($calls_total[2m])"] {
            let all = format!("{operator}(3, {operand} + 0)");
            let expected = ask_engine(&Engine::default(), &whole, &all, steps).await;
            let top_k = format!("{operator}(3, {operand})");
            let found = ask_engine(&Engine::default(), &small, &top_k, steps).await;
            assert_eq!(found.value, expected.value, "{top_k}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn buckets_that_are_not_in_the_result_count_against_no_limit() {
    let world = World::with(spans(&group("cart", "pay"), [(10, 3)]), HOUR_S).await;
    // Together, the 17 buckets have 6,120 points.
    let source = world.source_with(Options { max_points: 2000, ..Options::default() });
    for query in [r#"rate($latency_bucket{le="+Inf"}[5m])"#, "sum(rate($latency_bucket[5m]))"] {
        assert_eq!(values(&source, query, steps(10, HOUR_S, 10)).await.len(), STEPS, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn rate_of_stored_samples_needs_no_memory_for_fine_buckets() {
    let tenant = Tenant::default();
    let mut content = spans(&group("cart", "pay"), [(10, 3)]);
    for time_s in [0, 10] {
        let labels = Labels::from_pairs([(METRIC_NAME, "scraped_total")]);
        content.tenant(&tenant).sample(&tenant, labels, time_at(time_s), 1.0);
    }
    // The fine buckets of 20,000 steps would take 15 MB.
    let memory =
        MemoryCheck::new(|bytes| if bytes > 4 << 20 { Err("too much".into()) } else { Ok(()) });
    let world = World::with(content, HOUR_S).await;
    let source = world.source_with(Options { memory, ..Options::default() });
    let query = "max_over_time(rate(scraped_total[5m])[20s:1ms])";
    assert_eq!(values(&source, query, steps(60, 60, 1)).await, [0.0]);
}
