//! The test data that this crate's tests and the simulator's scripts send to cores.

use bytes::Bytes;
use tributary_metadata::{EdgeMember, MetadataCommand};
use tributary_model::{Delta, DeltaSet, Group, GroupContent, Layout, Tenant, WindowEnd};
use tributary_proto::link::Levels;
use tributary_proto::{
    BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_store::View;
use tributary_time::{Millis, Timestamp};

/// The number of shards for which the batches are made.
pub const SHARDS: u16 = 4;
/// The time from which the watermarks count. It lies in the future, so that retention never expires
/// their producer.
const BASE: Timestamp = Timestamp::from_ms(4_000_000_000_000);
pub const PRODUCER: ProducerId = ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) };

/// A batch with one span, whose watermark is its number in seconds.
pub fn batch(shard: u16, seq: u64) -> ProducerMessage {
    batch_of(Tenant::default(), shard, seq)
}

pub fn batch_of(tenant: Tenant, shard: u16, seq: u64) -> ProducerMessage {
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    let mut delta = Delta::default();
    delta.observe(&layout, seq);
    let mut groups = (0..).map(|number| Group {
        service: format!("service-{number}").as_str().into(),
        ..Group::default()
    });
    let group = groups
        .find(|group| group.id(&tenant).shard(SHARDS) == shard)
        .expect("there is one for each shard");
    let windows = [(WindowEnd(10_000), delta)].into();
    content
        .tenant(&tenant)
        .layout(layout.id(), &layout)
        .groups
        .insert(group.id(&tenant), GroupContent { group, windows });
    ProducerMessage::Batch(DeltaBatch {
        producer: PRODUCER,
        shard: ShardId(shard),
        seq: Seq(seq),
        digest: Digest(content.digest()),
        watermark_ms: (BASE + Millis::from_secs(seq as i64)).as_ms(),
        payload: Bytes::from(content.encode()),
    })
}

pub fn join_edge(id: impl ToString, name: &str) -> MetadataCommand {
    let member = EdgeMember {
        name: name.parse().expect("a valid name"),
        region: String::new(),
        levels: Levels::SUPPORTED,
        signed_off: None,
    };
    MetadataCommand::JoinEdge { id: id.to_string(), member }
}

/// The watermark of the last batch of [`PRODUCER`] that a replica has applied, relative to the base
/// time: as many seconds as its number.
pub fn watermark(view: &View) -> Option<Millis> {
    view.completeness()
        .live
        .iter()
        .find(|(producer, _)| *producer == PRODUCER)
        .map(|(_, watermark)| *watermark - BASE)
}
