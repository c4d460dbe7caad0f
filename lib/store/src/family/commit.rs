//! The shard's metadata: the last checkpoint, producers, retention cutoffs, layouts, tombstones and
//! runs. Commands are checked against it, and a checkpoint writes it in the same batch as the data.

use std::collections::VecDeque;

use tributary_model::codec::{DecodeError, Reader};
use tributary_model::{Layout, Tenant};
use tributary_proto::{Digest, ProducerId, Seq};
use tributary_time::Timestamp;

use super::tombstone::Tombstone;
use super::{Damaged, RetentionCutoffs, read_time};
use crate::late_periods::LatePeriods;
use crate::log_position::{Leader, LogPosition};
use crate::run::{Run, RunRows};

/// The last checkpoint that the database contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CheckpointRow {
    /// Number of the checkpoint, counted from 1.
    pub(crate) id: u64,
    /// Number of log entries that the checkpoint contains.
    pub(crate) applied: u64,
    /// The leader that proposed the last applied entry.
    pub(crate) leader: Leader,
}

/// The state that a shard keeps for a producer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ProducerState {
    pub(crate) last: Seq,
    pub(crate) watermark: Timestamp,
    pub(crate) closed: bool,
    /// Whether the producer is closed only until its next message.
    pub(crate) is_suspended: bool,
    /// The digests of the producer's most recent batches, in order, up to batch number `last`. They
    /// tell a repeated batch from a different one with the same number.
    pub(crate) digests: VecDeque<Digest>,
}

/// The summary that a shard keeps of the producers that it has removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ExpiredProducers {
    /// Closed producers whose watermark is not above this time have been removed.
    pub(crate) until: Timestamp,
    /// The highest watermark of the removed producers.
    pub(crate) max_watermark: Timestamp,
}

impl Default for ExpiredProducers {
    fn default() -> Self {
        ExpiredProducers { until: Timestamp::MIN, max_watermark: Timestamp::MIN }
    }
}

/// Number of batch digests that are kept for each producer. An older batch that arrives again
/// counts as a conflict. Edges repeat only unacknowledged batches, and never have so many of them.
pub(crate) const DIGESTS_KEPT: usize = 128;

const COMMIT_KEY: &[u8] = b"commit";
const PRODUCER_PREFIX: &[u8] = b"source/";
/// The key prefix of a tenant's [`super::RetentionCutoffs`]. The tenant follows it.
const CUTOFFS_PREFIX: &[u8] = b"kept/";
const LAYOUT_PREFIX: &[u8] = b"layout/";
const LAYOUT_V1: u8 = 2;
/// The key prefix of a tombstone. The number of the log entry that made the delete follows it.
const TOMBSTONE_PREFIX: &[u8] = b"deleted/";
/// The key prefix of a run's description. The number of the run follows it.
const RUN_PREFIX: &[u8] = b"run/";
const RUN_V1: u8 = 1;
const GARBAGE_V1: u8 = 2;
const COMMIT_V1: u8 = 2;
const PRODUCER_V1: u8 = 3;
const EXPIRED_PRODUCERS_KEY: &[u8] = b"forgotten";
const EXPIRED_PRODUCERS_V1: u8 = 1;
const EVALUATOR_EPOCH_KEY: &[u8] = b"evaluator";
const EVALUATOR_EPOCH_V1: u8 = 1;
const INGESTED_PREFIX: &[u8] = b"taken/";
const INGESTED_V1: u8 = 1;
const LATE_PERIODS_PREFIX: &[u8] = b"late/";
const LATE_PERIODS_V1: u8 = 1;

impl CheckpointRow {
    pub(crate) fn position(self) -> LogPosition {
        LogPosition { entries: self.applied, leader: self.leader }
    }

    pub(crate) fn value(self) -> Vec<u8> {
        super::seal(COMMIT_V1, |w| {
            w.varint(self.id);
            w.varint(self.applied);
            w.varint(self.leader.term);
            w.varint(self.leader.node);
        })
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Damaged> {
        super::open(COMMIT_V1, value, |r| {
            let id = r.varint()?;
            let applied = r.varint()?;
            let leader = Leader { term: r.varint()?, node: r.varint()? };
            Ok(CheckpointRow { id, applied, leader })
        })
    }
}

impl ProducerState {
    pub(crate) fn value(&self) -> Vec<u8> {
        super::seal(PRODUCER_V1, |w| {
            w.varint(self.last.0);
            w.signed(self.watermark.as_ms());
            w.u8(u8::from(self.closed) | u8::from(self.is_suspended) << 1);
            w.varint(self.digests.len() as u64);
            for digest in &self.digests {
                w.fixed(digest.0.to_le_bytes());
            }
        })
    }

    pub(crate) fn decode(value: &[u8]) -> Result<Self, Damaged> {
        super::open(PRODUCER_V1, value, |r| {
            let last = Seq(r.varint()?);
            let watermark = read_time(r)?;
            let flags = r.u8()?;
            let closed = flags & 1 != 0;
            let is_suspended = flags & 2 != 0;
            let mut digests = VecDeque::new();
            for _ in 0..r.varint()? {
                digests.push_back(Digest(u128::from_le_bytes(r.fixed()?)));
            }
            Ok(ProducerState { last, watermark, closed, is_suspended, digests })
        })
    }
}

/// A row of the family `commit`, which is read in full when a shard opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StateRow {
    Checkpoint(CheckpointRow),
    Producer(ProducerId, ProducerState),
    RetentionCutoffs(Tenant, RetentionCutoffs),
    /// A tenant's bucket layout, and the time at which a batch with this layout was last received.
    Layout(Tenant, Layout, Timestamp),
    Tombstone(Tombstone),
    Run(Tenant, Run),
    /// The rows of a run that is unfinished, or has been replaced. They are deleted after a crash.
    Garbage(RunRows),
    ExpiredProducers(ExpiredProducers),
    /// The epoch of the newest evaluator of rules that has written to the shard.
    EvaluatorEpoch(u64),
    /// Number of samples ingested for a month, which is given by its start.
    IngestedSamples(Tenant, Timestamp, u64),
    /// It needs format level 3.
    LatePeriods(Tenant, LatePeriods),
}

impl StateRow {
    pub(crate) fn producer_key(producer: ProducerId) -> Vec<u8> {
        [PRODUCER_PREFIX, &producer.to_bytes()].concat()
    }

    pub(crate) fn run_key(number: u64) -> Vec<u8> {
        [RUN_PREFIX, &number.to_be_bytes()].concat()
    }

    pub(crate) fn key(&self) -> Vec<u8> {
        match self {
            StateRow::Checkpoint(_) => COMMIT_KEY.to_vec(),
            StateRow::Producer(producer, _) => StateRow::producer_key(*producer),
            StateRow::RetentionCutoffs(tenant, _) => {
                [CUTOFFS_PREFIX, tenant.as_str().as_bytes()].concat()
            }
            StateRow::Layout(tenant, layout, _) => {
                let id = layout.id().0.to_be_bytes();
                [LAYOUT_PREFIX, &id, tenant.as_str().as_bytes()].concat()
            }
            StateRow::Tombstone(deleted) => [TOMBSTONE_PREFIX, &deleted.at.to_be_bytes()].concat(),
            StateRow::EvaluatorEpoch(_) => EVALUATOR_EPOCH_KEY.to_vec(),
            StateRow::Run(_, run) => StateRow::run_key(run.number),
            StateRow::Garbage(rows) => StateRow::run_key(rows.number),
            StateRow::ExpiredProducers(_) => EXPIRED_PRODUCERS_KEY.to_vec(),
            StateRow::IngestedSamples(tenant, month, _) => {
                [INGESTED_PREFIX, &month.as_ms().to_be_bytes(), tenant.as_str().as_bytes()].concat()
            }
            StateRow::LatePeriods(tenant, _) => {
                [LATE_PERIODS_PREFIX, tenant.as_str().as_bytes()].concat()
            }
        }
    }

    pub(crate) fn value(&self) -> Vec<u8> {
        match self {
            StateRow::Checkpoint(row) => row.value(),
            StateRow::Producer(_, state) => state.value(),
            StateRow::RetentionCutoffs(_, cutoffs) => cutoffs.value(),
            StateRow::Layout(_, layout, last_used) => super::seal(LAYOUT_V1, |w| {
                layout.encode(w);
                w.signed(last_used.as_ms());
            }),
            StateRow::Tombstone(deleted) => deleted.value(),
            StateRow::EvaluatorEpoch(epoch) => {
                super::seal(EVALUATOR_EPOCH_V1, |w| w.varint(*epoch))
            }
            StateRow::Run(tenant, run) => super::seal(RUN_V1, |w| {
                w.str(tenant.as_str());
                run.encode(w);
            }),
            StateRow::Garbage(rows) => super::seal(GARBAGE_V1, |w| w.u8(rows.is_archived.into())),
            StateRow::ExpiredProducers(ExpiredProducers { until, max_watermark }) => {
                super::seal(EXPIRED_PRODUCERS_V1, |w| {
                    w.signed(until.as_ms());
                    w.signed(max_watermark.as_ms());
                })
            }
            StateRow::IngestedSamples(_, _, samples) => {
                super::seal(INGESTED_V1, |w| w.varint(*samples))
            }
            StateRow::LatePeriods(_, periods) => {
                super::seal(LATE_PERIODS_V1, |w| periods.encode(w))
            }
        }
    }

    pub(crate) fn decode(key: &[u8], value: &[u8]) -> Result<Self, Damaged> {
        let bad_key = DecodeError::Bad("key");
        let tenant = |name: &[u8]| {
            str::from_utf8(name).ok().and_then(|name| Tenant::new(name).ok()).ok_or(bad_key)
        };
        if key == COMMIT_KEY {
            Ok(StateRow::Checkpoint(CheckpointRow::decode(value)?))
        } else if let Some(producer) = key.strip_prefix(PRODUCER_PREFIX) {
            let producer = ProducerId::from_bytes(producer).ok_or(bad_key)?;
            Ok(StateRow::Producer(producer, ProducerState::decode(value)?))
        } else if let Some(name) = key.strip_prefix(CUTOFFS_PREFIX) {
            Ok(StateRow::RetentionCutoffs(tenant(name)?, RetentionCutoffs::decode(value)?))
        } else if let Some((_, name)) =
            key.strip_prefix(LAYOUT_PREFIX).and_then(|rest| rest.split_first_chunk::<8>())
        {
            let (layout, last_used) =
                super::open(LAYOUT_V1, value, |r| Ok((Layout::decode(r)?, read_time(r)?)))?;
            Ok(StateRow::Layout(tenant(name)?, layout, last_used))
        } else if let Some(at) = key.strip_prefix(TOMBSTONE_PREFIX) {
            let at = u64::from_be_bytes(at.try_into().map_err(|_| bad_key)?);
            Ok(StateRow::Tombstone(Tombstone::decode(at, value)?))
        } else if key == EVALUATOR_EPOCH_KEY {
            Ok(StateRow::EvaluatorEpoch(super::open(EVALUATOR_EPOCH_V1, value, Reader::varint)?))
        } else if let Some(number) = key.strip_prefix(RUN_PREFIX) {
            let number = u64::from_be_bytes(number.try_into().map_err(|_| bad_key)?);
            if value.first() == Some(&GARBAGE_V1) {
                let is_archived = super::open(GARBAGE_V1, value, Reader::u8)? > 0;
                return Ok(StateRow::Garbage(RunRows { number, is_archived }));
            }
            super::open(RUN_V1, value, |r| {
                Ok(StateRow::Run(tenant(r.bytes()?)?, Run::decode(number, r)?))
            })
        } else if key == EXPIRED_PRODUCERS_KEY {
            let expired = super::open(EXPIRED_PRODUCERS_V1, value, |r| {
                Ok(ExpiredProducers { until: read_time(r)?, max_watermark: read_time(r)? })
            });
            Ok(StateRow::ExpiredProducers(expired?))
        } else if let Some((month, name)) =
            key.strip_prefix(INGESTED_PREFIX).and_then(|rest| rest.split_first_chunk())
        {
            let samples = super::open(INGESTED_V1, value, Reader::varint)?;
            let month = Timestamp::from_ms(i64::from_be_bytes(*month));
            Ok(StateRow::IngestedSamples(tenant(name)?, month, samples))
        } else if let Some(name) = key.strip_prefix(LATE_PERIODS_PREFIX) {
            let periods = super::open(LATE_PERIODS_V1, value, LatePeriods::decode)?;
            Ok(StateRow::LatePeriods(tenant(name)?, periods))
        } else {
            Err(bad_key.into())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_model::{GroupId, SeriesId};
    use tributary_proto::{BootId, EdgeId};
    use tributary_time::Millis;

    use super::*;
    use crate::delete::{DeleteCommand, DeleteId, TimeRange};
    use crate::family::Tier;
    use crate::run::{Content, SeriesKind};

    #[test]
    fn the_bytes_are_pinned() {
        let time = Timestamp::from_ms;
        let producer = ProducerId { edge: EdgeId([1; 16]), boot: BootId([2; 8]) };
        let state = ProducerState {
            last: Seq(900),
            watermark: time(-5),
            closed: false,
            is_suspended: false,
            digests: [Digest(1), Digest(u128::MAX)].into(),
        };
        let closed = ProducerState { closed: true, digests: VecDeque::new(), ..state.clone() };
        let tenant = Tenant::new("shop").expect("valid");
        let shop = tenant.clone();
        let layout = Layout::new(Millis::MINUTE, vec![1_000, 1_000_000]).expect("ascends");
        let tier = Some(Tier::Hours);
        let hours = Content::Deltas { kind: SeriesKind::Aggregates, layout: layout.id(), tier };
        let run = Run::new(7, hours, Timestamp::EPOCH - Millis::DAY, 300);
        let deleted = |is_expired_series, at| {
            let delete = DeleteCommand {
                id: DeleteId(7),
                tenant: shop.clone(),
                groups: vec![GroupId(1), GroupId(2)],
                series: vec![SeriesId(3)],
                services: vec!["cart".into()],
                range: TimeRange { from: time(-1), to: time(300) },
            };
            let delete = Arc::new(delete);
            let cutoffs = RetentionCutoffs::default();
            let commit = Some(4);
            let applied_at = None;
            StateRow::Tombstone(Tombstone {
                delete,
                is_expired_series,
                cutoffs,
                at,
                commit,
                applied_at,
            })
        };
        let state_rows = [
            StateRow::Checkpoint(CheckpointRow {
                id: 3,
                applied: 300,
                leader: Leader { term: 5, node: 6 },
            }),
            StateRow::Producer(producer, state),
            StateRow::Producer(producer, closed),
            StateRow::RetentionCutoffs(
                tenant.clone(),
                RetentionCutoffs { raw: time(3), minutes: time(-1), ..RetentionCutoffs::default() },
            ),
            StateRow::Layout(tenant.clone(), layout, time(5)),
            deleted(false, 9),
            deleted(true, 10),
            StateRow::Run(shop.clone(), Run { entries: 9, ..run }),
            StateRow::Garbage(RunRows { number: 8, is_archived: true }),
            StateRow::EvaluatorEpoch(7),
            StateRow::ExpiredProducers(ExpiredProducers {
                until: time(-1),
                max_watermark: time(300),
            }),
            StateRow::IngestedSamples(shop.clone(), time(-1), 300),
        ];
        let hex =
            |bytes: Vec<u8>| -> String { bytes.iter().map(|byte| format!("{byte:02x}")).collect() };
        for row in &state_rows {
            assert_eq!(StateRow::decode(&row.key(), &row.value()).as_ref(), Ok(row));
        }
        let rows = state_rows.map(|row| [hex(row.key()), hex(row.value())]);
        assert_eq!(rows, PINNED);
    }

    const PINNED: [[&str; 2]; 12] = [
        ["636f6d6d6974", "0203ac020506db59872b"],
        [
            "736f757263652f010101010101010101010101010101010202020202020202",
            "03840709000201000000000000000000000000000000ffffffffffffffffffffffffffffffffa6181e0a",
        ],
        ["736f757263652f010101010101010101010101010101010202020202020202", "03840709010028f72df8"],
        [
            "6b6570742f73686f70",
            "020601ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff011a3fc0ba",
        ],
        ["6c61796f75742fe1830dab3ab6b68073686f70", "0203e0d40302e807d8fc3c0aa3fb3aed"],
        [
            "64656c657465642f0000000000000009",
            "0504ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff01070000000000000000000000000000000473686f7001d804020100000000000000000000000000000002000000000000000000000000000000010300000000000000000000000000000001046361727498c512e5",
        ],
        [
            "64656c657465642f000000000000000a",
            "0604ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff01ffffffffffffffffff01070000000000000000000000000000000473686f7001d8040201000000000000000000000000000000020000000000000000000000000000000103000000000000000000000000000000010463617274a84bbd62",
        ],
        [
            "72756e2f0000000000000007",
            "010473686f7001030280b6b63aab0d83e1ffefb252ac02ac0200feffffffffffffffff01ffffffffffffffffff01ffffffffffffffffffffffffffffffff000000000000000000000000000000000900000000000000e57ae242",
        ],
        ["72756e2f0000000000000008", "0201eb40e804"],
        ["6576616c7561746f72", "01071db6a6c6"],
        ["666f72676f7474656e", "0101d8044059b6d6"],
        ["74616b656e2fffffffffffffffff73686f70", "01ac02ec213f12"],
    ];
}
