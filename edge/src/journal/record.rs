//! The records of an edge's journal.
//!
//! ```text
//! Boot(N)  Checkpoint  Definitions  Request …  Request  Flush  Request  Checkpoint  Request …   crash
//! Boot(M)  Checkpoint  Flush(N, all)  Definitions  Request(M) …  Checkpoint  Closed(N) …
//! ```
//!
//! A request refers to groups by number. An earlier record of the same segment defines these
//! numbers. A flush contains the requests before it, so its position in the journal determines its
//! content.
//!
//! Each [`FlushRecord`] and each [`JournalCheckpoint`] states the last batch numbers given out
//! before it. By them a replay recognizes whether a damaged record was a flush (decision 0009).

use std::collections::BTreeMap;

use bytes::Bytes;
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Group, Layout, RequestSamples, Tenant};
use tributary_otlp::{ConfigVersion, GroupNumber, RequestDeltas};
use tributary_proto::{ProducerId, Seq, ShardId};
use tributary_receivers::SourceOffset;
use tributary_time::{Millis, NanoTimestamp, Timestamp};
use tributary_wal::Index;

use crate::dedup::{Fingerprint, Uptime};
use crate::input::answer::TraceResponse;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    /// A process started, with a producer id of its own.
    Boot {
        producer: ProducerId,
    },
    Definitions(DefinitionsRecord),
    Request(RequestRecord),
    /// Samples of the node's own metrics or of remote write, which are stored as they are.
    Samples {
        producer: ProducerId,
        content: RequestSamples,
    },
    Flush(FlushRecord),
    Checkpoint(JournalCheckpoint),
    /// All messages of the producer are in the outbox, including the one that closes it.
    Closed {
        producer: ProducerId,
    },
}

/// The groups and layouts that a producer's requests refer to, in this segment of the journal. Each
/// segment has its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DefinitionsRecord {
    pub(crate) producer: ProducerId,
    pub(crate) layouts: Vec<Layout>,
    pub(crate) groups: Vec<GroupDefinition>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupDefinition {
    pub(crate) number: GroupNumber,
    pub(crate) tenant: Tenant,
    pub(crate) group: Group,
}

/// The journal record of a request: its counts and its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestRecord {
    pub(crate) header: RequestHeader,
    /// The encoded [`RequestDeltas`]. They refer to groups and a layout that earlier records
    /// define.
    pub(crate) deltas: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestHeader {
    pub(crate) producer: ProducerId,
    pub(crate) tenant: Tenant,
    /// Hash of the tenant and the decompressed body, by which a repeated request is recognized.
    pub(crate) fingerprint: Fingerprint,
    pub(crate) config: ConfigVersion,
    pub(crate) arrival: NanoTimestamp,
    /// The edge's uptime when the request arrived, from which the expiry of the fingerprint is
    /// measured.
    pub(crate) uptime: Uptime,
    pub(crate) answer: TraceResponse,
    pub(crate) offset: Option<SourceOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FlushRecord {
    pub(crate) producer: ProducerId,
    pub(crate) scope: FlushScope,
    pub(crate) watermark: Timestamp,
    /// The last batch number given to each shard before this flush.
    pub(crate) last_seqs: LastSeqs,
    /// For each series of each request in this flush, whether its shard had the labels already, so
    /// that the batch names the series only by its id. The list is empty if that holds for no
    /// series.
    pub(crate) known_series: Vec<bool>,
    /// The number of batches for each shard that has any in this flush.
    pub(crate) batches: BTreeMap<ShardId, u32>,
}

/// The state of the journal at this point, so that earlier records can be trimmed. A producer that
/// is missing here is closed, and the batches of a flush that is missing here are in the outbox.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct JournalCheckpoint {
    pub(crate) producers: Vec<ProducerCheckpoint>,
    /// The flushes whose batches are not in the outbox yet, by their index in the journal, in
    /// order.
    pub(crate) unstored: Vec<Index>,
    /// The offsets up to which the partitions of Kafka are counted.
    pub(crate) offsets: Vec<SourceOffset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProducerCheckpoint {
    pub(crate) producer: ProducerId,
    /// True if journal records from this producer's lifetime are damaged, so that its batches may
    /// have gaps.
    pub(crate) is_damaged: bool,
    /// The last batch number given to each shard.
    pub(crate) last_seqs: LastSeqs,
}

/// The subset of a producer's open windows that a flush contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushScope {
    /// Windows that end at or before the watermark, and those that end more than `ahead` after
    /// it: otherwise a span with a time in the future would keep the journal from being trimmed.
    Ended { ahead: Millis },
    /// Only the oldest ended windows, up to the watermark. It is used if all ended windows together
    /// would make batches that are too large.
    FirstPart,
    /// All windows, since the producer's process has ended.
    All,
}

/// The last batch number given to each shard, by shard.
pub(crate) type LastSeqs = Vec<Seq>;

const RECORD_V1: u8 = 3;
const BOOT: u8 = 1;
const REQUEST: u8 = 2;
const CLOSED: u8 = 5;
const DEFINITIONS: u8 = 6;
const SAMPLES: u8 = 7;
const CHECKPOINT: u8 = 8;
const REQUEST_WITH_OFFSET: u8 = 10;
const FLUSH: u8 = 11;

impl Record {
    pub(crate) fn encode(&self) -> Vec<u8> {
        // Samples can be large, and a growing buffer could take twice their size.
        let capacity = match self {
            Record::Samples { content, .. } => content.bytes(),
            _ => 0,
        };
        let mut w = Writer::onto(Vec::with_capacity(capacity));
        w.u8(RECORD_V1);
        match self {
            Record::Boot { producer } => {
                w.u8(BOOT);
                w.fixed(producer.to_bytes());
            }
            Record::Definitions(define) => {
                w.u8(DEFINITIONS);
                define.encode(&mut w);
            }
            Record::Request(request) => {
                request.header.encode(&mut w);
                w.raw(&request.deltas);
            }
            Record::Samples { producer, content } => {
                w.u8(SAMPLES);
                w.fixed(producer.to_bytes());
                content.encode(&mut w);
            }
            Record::Flush(flush) => {
                w.u8(FLUSH);
                flush.encode(&mut w);
            }
            Record::Checkpoint(checkpoint) => {
                w.u8(CHECKPOINT);
                checkpoint.encode(&mut w);
            }
            Record::Closed { producer } => {
                w.u8(CLOSED);
                w.fixed(producer.to_bytes());
            }
        }
        w.into_bytes()
    }

    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        match r.u8()? {
            RECORD_V1 => {}
            other => return Err(DecodeError::UnknownVersion(other)),
        }
        let record = match r.u8()? {
            BOOT => Record::Boot { producer: producer(&mut r)? },
            DEFINITIONS => Record::Definitions(DefinitionsRecord::decode(&mut r)?),
            kind @ (REQUEST | REQUEST_WITH_OFFSET) => {
                let header = RequestHeader::decode(&mut r, kind)?;
                let deltas = bytes.slice(bytes.len() - r.left()..);
                return Ok(Record::Request(RequestRecord { header, deltas }));
            }
            SAMPLES => {
                let producer = producer(&mut r)?;
                Record::Samples { producer, content: RequestSamples::decode(&mut r)? }
            }
            FLUSH => Record::Flush(FlushRecord::decode(&mut r)?),
            CHECKPOINT => Record::Checkpoint(JournalCheckpoint::decode(&mut r)?),
            CLOSED => Record::Closed { producer: producer(&mut r)? },
            _ => return Err(DecodeError::Bad("record kind")),
        };
        r.finish()?;
        Ok(record)
    }
}

impl DefinitionsRecord {
    fn encode(&self, w: &mut Writer) {
        w.fixed(self.producer.to_bytes());
        w.varint_u64(self.layouts.len() as u64);
        for layout in &self.layouts {
            layout.encode(w);
        }
        w.varint_u64(self.groups.len() as u64);
        for GroupDefinition { number, tenant, group } in &self.groups {
            w.varint_u64(number.0.into());
            w.str(tenant.as_str());
            group.encode(w);
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let producer = producer(r)?;
        let mut layouts = Vec::new();
        for _ in 0..r.varint()? {
            layouts.push(Layout::decode(r)?);
        }
        let mut groups = Vec::new();
        for _ in 0..r.varint()? {
            let number = u32::try_from(r.varint()?).map_err(|_| DecodeError::Bad("group"))?;
            let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
            groups.push(GroupDefinition {
                number: GroupNumber(number),
                tenant,
                group: Group::decode(r)?,
            });
        }
        Ok(DefinitionsRecord { producer, layouts, groups })
    }
}

impl RequestHeader {
    /// Encodes a request's record.
    pub(crate) fn record(&self, deltas: &RequestDeltas) -> Bytes {
        let mut w = Writer::onto(Vec::with_capacity(128 + 8 * deltas.cells.len()));
        w.u8(RECORD_V1);
        self.encode(&mut w);
        deltas.encode(&mut w);
        w.into_bytes().into()
    }

    fn encode(&self, w: &mut Writer) {
        w.u8(if self.offset.is_some() { REQUEST_WITH_OFFSET } else { REQUEST });
        w.fixed(self.producer.to_bytes());
        w.str(self.tenant.as_str());
        w.fixed(self.fingerprint.0.to_le_bytes());
        w.varint_u64(self.config.0);
        w.varint_u64(self.arrival.as_ns());
        w.varint_u64(self.uptime.0);
        let TraceResponse { accepted, late, future } = self.answer;
        for spans in [accepted, late, future] {
            w.varint_u64(spans);
        }
        if let Some(offset) = &self.offset {
            offset.encode(w);
        }
    }

    fn decode(r: &mut Reader<'_>, kind: u8) -> Result<Self, DecodeError> {
        Ok(RequestHeader {
            producer: producer(r)?,
            tenant: Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?,
            fingerprint: Fingerprint(u128::from_le_bytes(r.fixed()?)),
            config: ConfigVersion(r.varint()?),
            arrival: NanoTimestamp::from_ns(r.varint()?),
            uptime: Uptime(r.varint()?),
            answer: TraceResponse { accepted: r.varint()?, late: r.varint()?, future: r.varint()? },
            offset: if kind == REQUEST_WITH_OFFSET { Some(SourceOffset::decode(r)?) } else { None },
        })
    }
}

impl FlushRecord {
    fn encode(&self, w: &mut Writer) {
        w.fixed(self.producer.to_bytes());
        self.scope.encode(w);
        w.signed(self.watermark.as_ms());
        encode_last_seqs(&self.last_seqs, w);
        encode_bits(&self.known_series, w);
        w.varint(self.batches.len() as u64);
        for (shard, count) in &self.batches {
            w.varint(shard.0);
            w.varint(*count);
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(FlushRecord {
            producer: producer(r)?,
            scope: FlushScope::decode(r)?,
            watermark: Timestamp::from_ms(r.signed()?),
            last_seqs: decode_last_seqs(r)?,
            known_series: decode_bits(r)?,
            batches: batch_counts(r)?,
        })
    }
}

impl JournalCheckpoint {
    fn encode(&self, w: &mut Writer) {
        w.varint(self.producers.len() as u64);
        for ProducerCheckpoint { producer, is_damaged, last_seqs } in &self.producers {
            w.fixed(producer.to_bytes());
            w.u8(u8::from(*is_damaged));
            encode_last_seqs(last_seqs, w);
        }
        w.varint(self.unstored.len() as u64);
        for at in &self.unstored {
            w.varint(at.0);
        }
        for offset in &self.offsets {
            offset.encode(w);
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let producers =
            (0..r.varint()?).map(|_| ProducerCheckpoint::decode(r)).collect::<Result<_, _>>()?;
        let unstored = (0..r.varint()?).map(|_| r.varint().map(Index)).collect::<Result<_, _>>()?;
        let mut offsets = Vec::new();
        while !r.is_empty() {
            offsets.push(SourceOffset::decode(r)?);
        }
        Ok(JournalCheckpoint { producers, unstored, offsets })
    }
}

impl ProducerCheckpoint {
    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let producer = producer(r)?;
        let is_damaged = match r.u8()? {
            0 => false,
            1 => true,
            _ => return Err(DecodeError::Bad("whether a producer is damaged")),
        };
        Ok(ProducerCheckpoint { producer, is_damaged, last_seqs: decode_last_seqs(r)? })
    }
}

const ENDED: u8 = 1;
const ALL: u8 = 2;
const FIRST_PART: u8 = 3;

impl FlushScope {
    fn encode(self, w: &mut Writer) {
        match self {
            FlushScope::Ended { ahead } => {
                w.u8(ENDED);
                w.signed(ahead.as_ms());
            }
            FlushScope::FirstPart => w.u8(FIRST_PART),
            FlushScope::All => w.u8(ALL),
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        match r.u8()? {
            ENDED => Ok(FlushScope::Ended { ahead: Millis::from_ms(r.signed()?) }),
            ALL => Ok(FlushScope::All),
            FIRST_PART => Ok(FlushScope::FirstPart),
            _ => Err(DecodeError::Bad("scope of a flush")),
        }
    }
}

fn producer(r: &mut Reader<'_>) -> Result<ProducerId, DecodeError> {
    let bytes: [u8; ProducerId::BYTES] = r.fixed()?;
    ProducerId::from_bytes(&bytes).ok_or(DecodeError::Bad("producer"))
}

fn batch_counts(r: &mut Reader<'_>) -> Result<BTreeMap<ShardId, u32>, DecodeError> {
    let mut counts = BTreeMap::new();
    for _ in 0..r.varint()? {
        let shard = u16::try_from(r.varint()?).map_err(|_| DecodeError::Bad("shard"))?;
        if counts.keys().next_back() >= Some(&ShardId(shard)) {
            return Err(DecodeError::Bad("shard: out of order"));
        }
        let count = u32::try_from(r.varint()?).ok().filter(|count| *count > 0);
        counts.insert(ShardId(shard), count.ok_or(DecodeError::Bad("batches of a flush"))?);
    }
    Ok(counts)
}

fn encode_bits(bits: &[bool], w: &mut Writer) {
    w.varint_u64(bits.len() as u64);
    for chunk in bits.chunks(8) {
        w.u8(chunk.iter().rfold(0, |byte, bit| byte << 1 | u8::from(*bit)));
    }
}

fn decode_bits(r: &mut Reader<'_>) -> Result<Vec<bool>, DecodeError> {
    let count = usize::try_from(r.varint()?).map_err(|_| DecodeError::Truncated)?;
    let bytes = r.raw(count.div_ceil(8))?;
    let is_set = |at: usize| bytes[at / 8] >> (at % 8) & 1 == 1;
    if (count..8 * bytes.len()).any(is_set) {
        return Err(DecodeError::Bad("bits: one is set after the last"));
    }
    Ok((0..count).map(is_set).collect())
}

fn encode_last_seqs(last_seqs: &LastSeqs, w: &mut Writer) {
    w.varint(last_seqs.len() as u64);
    for seq in last_seqs {
        w.varint(seq.0);
    }
}

fn decode_last_seqs(r: &mut Reader<'_>) -> Result<LastSeqs, DecodeError> {
    (0..r.varint()?).map(|_| r.varint().map(Seq)).collect()
}

#[cfg(test)]
mod tests {
    use tributary_model::{Labels, LayoutId, SpanKind, StatusCode, WindowEnd};
    use tributary_otlp::GroupIndex;
    use tributary_proto::{BootId, EdgeId};

    use super::*;

    fn records() -> [Record; 10] {
        let producer = ProducerId { edge: EdgeId([3; 16]), boot: BootId([4; 8]) };
        let last_seqs = vec![Seq(0), Seq(700)];
        let batches = BTreeMap::from([(ShardId(0), 1), (ShardId(300), 3)]);
        let flush = |scope| {
            let last_seqs = last_seqs.clone();
            let batches = batches.clone();
            let known_series: Vec<_> = (0..9).map(|at| at % 4 == 0).collect();
            let watermark = Timestamp::from_ms(-1);
            FlushRecord { producer, scope, watermark, last_seqs, known_series, batches }
        };
        let checkpoint =
            |is_damaged| ProducerCheckpoint { producer, is_damaged, last_seqs: last_seqs.clone() };
        let group = Group {
            service: "shop".into(),
            span_name: "pay".into(),
            kind: SpanKind::Server,
            status: StatusCode::Error,
            dimensions: Labels::from_pairs([("zone", "b")]),
            ..Group::default()
        };
        let groups =
            vec![GroupDefinition { number: GroupNumber(300), tenant: Tenant::default(), group }];
        let layouts = vec![Layout::new(Millis::from_secs(10), vec![5, 9]).expect("ascends")];
        let header = RequestHeader {
            offset: None,
            producer,
            tenant: Tenant::default(),
            fingerprint: Fingerprint(0x0102),
            config: ConfigVersion(7),
            arrival: NanoTimestamp::from_ns(1_700_000_000_000_000_000),
            uptime: Uptime(5000),
            answer: TraceResponse { accepted: 1, late: 2, future: 300 },
        };
        let mut deltas = RequestDeltas::new(LayoutId(1));
        let window = deltas.add_window(WindowEnd(10_000));
        deltas.add_cell(
            GroupIndex(0),
            GroupNumber(300),
            window,
            tributary_otlp::Observation {
                weight: tributary_model::Weight::ONE,
                bucket: Some(2),
                value: 12,
            },
        );
        let request = Record::decode(&header.record(&deltas)).expect("its own");
        let mut content = tributary_model::RequestSamplesBuilder::new(&Tenant::default());
        content.add(&mut vec![("a", "b")], &[(Timestamp::from_ms(1), 2.0.into())]);
        let content = content.finish();
        [
            Record::Boot { producer },
            Record::Definitions(DefinitionsRecord { producer, layouts, groups }),
            request,
            Record::Samples { producer, content },
            Record::Flush(flush(FlushScope::Ended { ahead: Millis::from_secs(30) })),
            Record::Flush(flush(FlushScope::All)),
            Record::Flush(flush(FlushScope::FirstPart)),
            Record::Checkpoint(JournalCheckpoint {
                offsets: Vec::new(),
                producers: vec![checkpoint(false), checkpoint(true)],
                unstored: vec![Index(500)],
            }),
            Record::Checkpoint(JournalCheckpoint::default()),
            Record::Closed { producer },
        ]
    }

    #[test]
    fn records_round_trip() {
        for record in records() {
            assert_eq!(Record::decode(&record.encode().into()), Ok(record));
        }
    }

    #[test]
    fn the_encoding_does_not_change() {
        let hex = |record: &Record| -> String {
            record.encode().iter().map(|byte| format!("{byte:02x}")).collect()
        };
        // The producer's bytes are replaced by a word, to make the expected text readable.
        let named = format!("{}{}", "03".repeat(16), "04".repeat(8));
        let written = records().each_ref().map(|record| hex(record).replace(&named, " producer "));
        assert_eq!(written, PINNED);
    }

    #[test]
    fn the_encoding_of_offsets_does_not_change() {
        let offset = SourceOffset { partition: 1, offset: 300, time: Timestamp::from_ms(2) };
        let pinned = "0100000000000000ac0204";
        let [_, _, Record::Request(mut request), ..] = records() else { panic!("no request") };
        request.header.offset = Some(offset);
        let checkpoint = JournalCheckpoint { offsets: vec![offset], ..Default::default() };
        for (record, kind, before) in [
            (Record::Request(request), "030a", "88270102ac02"),
            (Record::Checkpoint(checkpoint), "0308", "03080000"),
        ] {
            let hex = tributary_model::codec::hex(&record.encode());
            assert!(hex.starts_with(kind) && hex.contains(&[before, pinned].concat()), "{hex}");
            assert_eq!(Record::decode(&record.encode().into()), Ok(record));
        }
    }

    #[test]
    fn a_flush_that_names_a_shard_twice_is_rejected() {
        let flush = records().into_iter().find(|record| matches!(record, Record::Flush(_)));
        let mut bytes = flush.expect("there are flushes").encode();
        let shards = bytes.len() - 5;
        bytes.splice(shards.., [5, 1, 5, 1]);
        let refused = Record::decode(&bytes.into());
        assert_eq!(refused, Err(DecodeError::Bad("shard: out of order")));
    }

    #[test]
    fn an_unknown_record_is_rejected() {
        let read = |bytes: &'static [u8]| Record::decode(&Bytes::from_static(bytes));
        assert_eq!(read(&[1, 1]), Err(DecodeError::UnknownVersion(1)));
        assert_eq!(read(&[3, 99]), Err(DecodeError::Bad("record kind")));
    }

    const PINNED: [&str; 10] = [
        "0301 producer ",
        "0306 producer 0103904e02050401ac020764656661756c74000473686f7003706179020201047a6f6e65016200",
        "0302 producer 0764656661756c7402010000000000000000000000000000078080a8b1e39fe7cb1788270102ac020100000000000000\
    01a09c0101ac0205040c",
        "0307 producer 0764656661756c7401010161016201020000000000000040",
        "030b producer 01e0d403010200bc05091101020001ac0203",
        "030b producer 02010200bc05091101020001ac0203",
        "030b producer 03010200bc05091101020001ac0203",
        "030802 producer 000200bc05 producer 010200bc0501f403",
        "03080000",
        "0305 producer ",
    ];
}
