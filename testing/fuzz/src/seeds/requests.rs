//! Seeds of queries, rule files, remote write requests and frames of the link.

use prost::Message;
use prost::encoding::{int64, uint32};
use tributary_link::compression::Compressor;
use tributary_model::{
    BatchWriter, Delta, DeltaSet, Feed, FeedKind, Group, GroupContent, Layout,
    RequestSamplesBuilder, Tenant, WindowEnd,
};
use tributary_proto::link::{Hello, LinkRequest, Propose, ProposeBundle, RequestKind};
use tributary_proto::{
    BootId, DeltaBatch, Digest, EdgeId, ProducerId, ProducerMessage, Seq, ShardId,
};
use tributary_time::{Millis, Timestamp};
use tributary_traffic::protobuf::{field, label, sample};
use tributary_wal::encode_message;
use tributary_wal::message::encode_bundle;
use tributary_wal::packed_bundle::pack_bundle;

use crate::remote_write::NOW;

const BUILTIN_ALERTS: &str = include_str!("../../../../deploy/alerts/tributary.yml");

pub(super) fn queries() -> Vec<Vec<u8>> {
    let own = BUILTIN_ALERTS.lines().filter_map(|line| line.trim().strip_prefix("expr: "));
    let others = [
        r#"label_replace(a{b=~"(?i)\\pL+", "c.d"!='e'} @ start() offset -5m, "f", `$1`, "g", "(.*)") # note"#.into(),
        "topk(3, max_over_time((a / on (b) group_left (c) d)[1h30m:15s])) > bool -0x1p ^ 1e+3 atan2 Inf".into(),
        format!("{}1{}", "abs(-(".repeat(49), "))".repeat(49)),
        "a+".repeat(499) + "a",
        ":1e+".repeat(300),
    ];
    own.map(String::from).chain(others).map(String::into_bytes).collect()
}

pub(super) fn rule_files() -> Vec<Vec<u8>> {
    let templates = [
        r#"{{ range $i, $s := query "up" | sortByLabel "job" }}{{ printf "%5.2f %q" $s.Value ($s | label "job") }}{{ else }}none{{ end }}"#,
        r#"{{ define "t" }}{{ .arg0 | humanizeDuration }}{{ end }}{{ template "t" (args $value 2) }}"#,
        r#"{{ if match "a+" $labels.job }}{{ reReplaceAll "(.)" "$1$1" $labels.instance | title }}{{ else if gt $value 1.0 }}{{ slice "abc" 1 2 }}{{ end }}"#,
        r#"{{ with $t := now | toTime }}{{ ($t.Add (toDuration 90)).Format "2006-01-02" }}{{ end }}{{ parseDuration "1h" | humanize1024 }}"#,
    ];
    let in_file = templates.map(|template| {
        format!(
            "groups:\n- name: g\n  interval: 1m\n  rules:\n  - {{ record: r, expr: &e sum(up) }}\n  - alert: A\n    expr: *e\n    for: 5m\n    \
             labels: {{ a: b }}\n    annotations:\n      text: |\n        {template}\n"
        )
    });
    templates.map(String::from).into_iter().chain(in_file).map(String::into_bytes).collect()
}

/// A message, and the same as a compressed body.
pub(super) fn remote_write(is_version_2: bool) -> anyhow::Result<Vec<Vec<u8>>> {
    let mut series =
        [Timestamp::EPOCH, NOW - Millis::DAY, NOW].map(|time| sample(1.5, time.as_ms())).concat();
    let mut histogram = [field(11, [8, 2, 16, 2]), field(12, [2, 4])].concat();
    let mut exemplar = Vec::new();
    int64::encode(15, &NOW.as_ms(), &mut histogram);
    int64::encode(3, &NOW.as_ms(), &mut exemplar);
    series.extend(
        [
            field(3 + u32::from(!is_version_2), histogram),
            field(3 + u32::from(is_version_2), exemplar),
        ]
        .concat(),
    );
    let texts = ["", "__name__", "up_info", "job", "node"];
    let message = if is_version_2 {
        uint32::encode_packed(1, &[1, 2, 3, 4], &mut series);
        [texts.map(|text| field(4, text)).concat(), field(5, series)].concat()
    } else {
        series.extend(texts[1..].chunks(2).flat_map(|pair| label(pair[0], pair[1])));
        field(1, series)
    };
    let bodies =
        [zstd::bulk::compress(&message, 1)?, snap::raw::Encoder::new().compress_vec(&message)?];
    Ok(bodies.into_iter().map(|body| [b"z", &body[..]].concat()).chain([message]).collect())
}

pub(super) fn link_frames() -> Vec<Vec<u8>> {
    let frame_of = |request: &LinkRequest, bulk: &[u8]| {
        let message = request.encode_to_vec();
        let lengths = [message.len(), bulk.len()].map(|length| (length as u32).to_be_bytes());
        [lengths.as_flattened(), &message, bulk].concat()
    };
    let frame = |kind, bulk: &[u8]| {
        frame_of(&LinkRequest { kind: Some(kind), ..LinkRequest::default() }, bulk)
    };
    let propose =
        |payload| frame(RequestKind::Propose(Propose::default()), &encode_message(&batch(payload)));
    let mut feed = Feed::default();
    feed.add(&Tenant::default(), FeedKind::Spans, &[("region", "eu"), (Feed::SERVICE, "pay")]);
    let hello = Hello { feed: Some(feed.encode().into()), ..Hello::default() };
    let hello = frame(RequestKind::Hello(hello), &[]);
    // The larger batch is compressed.
    let batches = [deltas(1), deltas(30), samples_with_references()].map(propose);
    let records = [deltas(1), deltas(30)].map(|payload| encode_message(&batch(payload)));
    let request = ProposeBundle { shards: vec![0, 1], ..ProposeBundle::default() };
    let bundle = frame(request.clone().into(), &encode_bundle(records.iter()));
    let packed = pack_bundle([deltas(1), deltas(30)].map(batch).iter());
    let packed_request = RequestKind::from(ProposeBundle { is_packed: true, ..request });
    let (header, compressed) = Compressor::default().compress(&packed).expect("it is in memory");
    let request =
        LinkRequest { to: None, compressed: Some(header), kind: Some(packed_request.clone()) };
    let compressed = frame_of(&request, &compressed);
    batches.into_iter().chain([hello, bundle, frame(packed_request, &packed), compressed]).collect()
}

/// A batch with four series, of which three are named by their ids.
fn samples_with_references() -> Vec<u8> {
    let tenant = Tenant::default();
    let mut request = RequestSamplesBuilder::new(&tenant);
    let points = [(Timestamp::from_ms(1), 0.1.into()), (Timestamp::from_ms(2), 1.0.into())];
    for job in ["a", "b", "c", "d"] {
        request.add(&mut vec![("__name__", "up"), ("job", job)], &points);
    }
    let request = request.finish();
    let mut rows: Vec<_> = request.rows().collect();
    rows.sort_by_key(|row| row.id);
    for row in &mut rows[1..] {
        row.is_known = true;
    }
    let mut writer = BatchWriter::new(1);
    writer.begin_tenant(&tenant);
    writer.add_series(&rows.iter().collect::<Vec<_>>());
    writer.finish().concat()
}

fn deltas(groups: usize) -> Vec<u8> {
    let tenant = Tenant::default();
    let layout = Layout::default();
    let mut content = DeltaSet::default();
    for number in 0..groups {
        let group = Group { service: format!("service-{number}"), ..Group::default() };
        let mut delta = Delta::default();
        delta.observe(&layout, 1_000_000);
        let id = group.id(&tenant);
        let windows = [(WindowEnd(10_000), delta)].into();
        content
            .tenant(&tenant)
            .layout(layout.id(), &layout)
            .groups
            .insert(id, GroupContent { group, windows });
    }
    content.encode()
}

fn batch(payload: Vec<u8>) -> ProducerMessage {
    ProducerMessage::Batch(DeltaBatch {
        producer: ProducerId { edge: EdgeId([1; 16]), boot: BootId([1; 8]) },
        shard: ShardId(0),
        seq: Seq(1),
        digest: Digest(0),
        watermark_ms: 0,
        payload: payload.into(),
    })
}
