//! The workloads of the benchmarks stay the same, so that the figures of two commits are
//! comparable.
//!
//! If a workload has to change, measure the figures in `docs/performance.md` again.

use tributary_traffic::company::{self, Company, Traffic};
use tributary_traffic::spans::{self, Shape};

const END_NS: u64 = 1_700_000_003_000_000_000;

#[test]
fn spans_stay_the_same() {
    let varied = Shape { shuffled: true, distinct_values: true, ..Shape::new(50, 100) };
    let checksums = [Shape::default(), varied]
        .map(|shape| checksum(spans::requests(&shape, 1, 3, END_NS, 1_000_000).unwrap().bodies));
    assert_eq!(checksums, [3_052_953_581, 2_907_285_090]);
}

#[test]
fn the_company_stays_the_same() {
    let company = Company {
        services: 500,
        operations: 60,
        pods: 6,
        spans_per_second: 1000,
        regions: 1,
        without_addresses: false,
    };
    let spans = Traffic::new(company).spans(1_800_000_000);
    assert_eq!(checksum([company::request(&company, spans)]), 4_121_795_992);
}

fn checksum(requests: impl IntoIterator<Item = Vec<u8>>) -> u32 {
    crc32fast::hash(&requests.into_iter().flatten().collect::<Vec<_>>())
}
