use proptest::collection::vec;
use proptest::prelude::*;
use tributary_time::{Millis, Timestamp};

use super::*;
use crate::codec::hex;

/// (tenant, layout, group, window, duration): one span and one sample.
type Part = (u8, u8, u8, i64, u64);

fn layouts() -> [Layout; 2] {
    let coarse = Layout::new(Millis::MINUTE, vec![1_000, 1_000_000]).expect("ascends");
    [Layout::default(), coarse]
}

fn group(number: u8) -> Group {
    Group { service: format!("s{number}"), ..Group::default() }
}

fn content(parts: &[Part]) -> DeltaSet {
    let mut content = DeltaSet::default();
    for &(tenant, layout, number, window, duration_ns) in parts {
        let tenant = Tenant::new(&format!("t{tenant}")).expect("valid");
        let layout = &layouts()[usize::from(layout)];
        let tenant_content = content.tenant(&tenant);
        let labels = Labels::from_pairs([("__name__", format!("m{number}"))]);
        // The value depends on the time only, so no two samples conflict.
        tenant_content.sample(&tenant, labels, Timestamp::from_ms(window), window as f64);
        let group = group(number);
        let id = group.id(&tenant);
        let windows = BTreeMap::new();
        let group_content = tenant_content
            .layout(layout.id(), layout)
            .groups
            .entry(id)
            .or_insert(GroupContent { group, windows });
        let end = WindowEnd(window * layout.window_width().as_ms());
        let delta = group_content.windows.entry(end).or_default();
        delta.observe(layout, duration_ns);
    }
    content
}

fn parts() -> impl Strategy<Value = Vec<Part>> {
    vec((0..2u8, 0..2u8, 0..4u8, -2..5i64, any::<u64>()), 0..40)
}

proptest! {
    #[test]
    fn merging_in_any_order_and_grouping_gives_the_same(spans in parts(), cuts in vec(0..40usize, 2)) {
        let whole = content(&spans);
        let low = cuts[0].min(cuts[1]).min(spans.len());
        let high = cuts[0].max(cuts[1]).min(spans.len());
        let [a, b, c] = [&spans[..low], &spans[low..high], &spans[high..]].map(content);
        let mut forward = a.clone();
        forward.merge(b.clone());
        forward.merge(c.clone());
        let mut backward = c;
        backward.merge(b);
        backward.merge(a);
        prop_assert_eq!(&forward, &whole);
        prop_assert_eq!(backward.digest(), whole.digest());
    }

    #[test]
    fn encoding_round_trips(spans in parts()) {
        let content = content(&spans);
        prop_assert_eq!(DeltaSet::decode(&content.encode()), Ok(content));
    }

    #[test]
    fn splitting_by_shard_loses_nothing(spans in parts()) {
        let whole = content(&spans);
        let mut united = DeltaSet::default();
        for (shard, part) in whole.clone().by_shard(16) {
            prop_assert!(shard < 16 && !part.is_empty());
            united.merge(part);
        }
        prop_assert_eq!(united, whole);
    }

    #[test]
    fn damaged_bytes_never_panic(spans in parts(), at: prop::sample::Index, bit in 0..8u8, cut: bool) {
        let mut bytes = content(&spans).encode();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        if cut {
            bytes.truncate(at);
        }
        if let Ok(read) = DeltaSet::decode(&bytes) {
            prop_assert_eq!(read.encode(), bytes);
        }
    }
}

#[test]
fn first_value_of_a_timestamp_is_kept() {
    let tenant = Tenant::default();
    let labels = || Labels::from_pairs([("__name__", "up")]);
    let mut content = TenantContent::default();
    let time = Timestamp::from_ms(1);
    assert!(content.sample(&tenant, labels(), time, 1.0));
    assert!(content.sample(&tenant, labels(), time, 1.0));
    assert!(!content.sample(&tenant, labels(), time, 0.0));
}

#[test]
fn encoding_is_pinned() {
    let content = content(&[(0, 0, 1, 3, 3_000_000), (0, 1, 1, -1, 2), (1, 1, 2, 0, u64::MAX)]);
    let bytes = content.encode();
    let hex = hex(&bytes);
    assert_eq!(hex, PINNED);
    assert_eq!(format!("{:032x}", content.digest()), PINNED_DIGEST);
    assert_eq!(DeltaSet::decode(&bytes), Ok(content));
}

const PINNED: &str = "\
    03020274300203904e1080897a80897a80897a80897a80897a80b4891380e1eb1780c2d72f8084af5f8088debe018084af5f8088debe01\
    808c8d9e0280bcc1960b80e497d01280e497d0120100027331000000000001e0d403018008b81702f80203e0d40302e807d8fc3c010002\
    7331000000000001bfa9070180080001000101085f5f6e616d655f5f026d310201000000000000f0bf0600000000000008400274310103\
    e0d40302e807d8fc3c010002733200000000000100018008f0cf9adef4a6e22002ac090101085f5f6e616d655f5f026d32010000000000\
    00000000";
const PINNED_DIGEST: &str = "7963fbe5a5eb388b23351fb3f1a2e93e";
