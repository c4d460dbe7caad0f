//! A naive model of one shard: its content, and its response to each proposal.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::MAX_AHEAD;
use tributary_proto::{Ack, Digest, ProducerId, ProducerMessage, Seq};
use tributary_store::{DeleteId, RetentionCutoffs, SetRetention, ShardCommand};
use tributary_time::Timestamp;

use super::plain::{Cutoffs, Deletion, Plain};
use crate::histories::calendar::start_of_month;
use crate::histories::history::edges::Proposal;
use crate::histories::names::TENANTS;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    /// The content of all applied proposals.
    pub(crate) plain: Plain,
    /// The retention cutoffs of each tenant.
    cutoffs: BTreeMap<usize, Cutoffs>,
    deleted: Vec<(DeleteId, Arc<Deletion>)>,
    producers: BTreeMap<ProducerId, Producer>,
    /// The watermark up to which closed producers have expired, and the highest watermark among
    /// them.
    forgotten: Option<(i64, Option<i64>)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Producer {
    last: u64,
    /// The digest of each applied batch, by its number.
    digests: BTreeMap<u64, Digest>,
    promised_ms: Option<i64>,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    /// The shard applies the proposal, and responds with `Applied`.
    Taken,
    Answered(Ack),
    Malformed,
}

/// The completeness time, and the watermark of each live producer.
pub(crate) type Completeness = (Option<i64>, Vec<(ProducerId, i64)>);

impl State {
    pub(crate) fn expect(&self, proposal: &Proposal) -> Expected {
        use Ack::{DigestMismatch, Duplicate, OutOfSequence, ProducerClosed};
        let unheard = Producer::default();
        let entry = match &proposal.entry {
            ShardCommand::FromEdge(entry) => entry,
            ShardCommand::FromEvaluator { .. } | ShardCommand::SuspendProducers { .. } => {
                unreachable!("histories have no rules and no restores")
            }
            ShardCommand::SetRetention(cut) => {
                let (tenant, moved) = self.moved(cut);
                let is_known = moved == self.cutoffs(tenant);
                return if is_known { Expected::Answered(Duplicate) } else { Expected::Taken };
            }
            ShardCommand::DeleteCommand(delete) => {
                let is_known = self.deleted.iter().any(|(id, _)| *id == delete.id);
                return if is_known { Expected::Answered(Duplicate) } else { Expected::Taken };
            }
            ShardCommand::ExpireSeries(_) => return Expected::Taken,
            ShardCommand::ExpireProducers { until } => {
                let is_new = self.forgets_until(until.as_ms()).is_some();
                return if is_new { Expected::Taken } else { Expected::Answered(Duplicate) };
            }
        };
        if !self.producers.contains_key(&entry.producer()) && self.is_forgotten(entry) {
            return Expected::Answered(ProducerClosed);
        }
        let producer = self.producers.get(&entry.producer()).unwrap_or(&unheard);
        let last = producer.last;
        let response = match entry {
            ProducerMessage::Close { .. } if producer.is_closed => Duplicate,
            _ if producer.is_closed => ProducerClosed,
            ProducerMessage::Close { .. } | ProducerMessage::Exemplars { .. } => {
                return Expected::Taken;
            }
            ProducerMessage::Watermark { after: seq, .. } if seq.0 > last => {
                OutOfSequence(Seq(last + 1))
            }
            ProducerMessage::Watermark { after: seq, .. } if seq.0 < last => Duplicate,
            ProducerMessage::Batch(batch) if batch.seq.0 > last + 1 => OutOfSequence(Seq(last + 1)),
            ProducerMessage::Batch(batch) if batch.seq.0 <= last => {
                let is_known = producer.digests.get(&batch.seq.0) == Some(&batch.digest);
                if is_known { Duplicate } else { DigestMismatch }
            }
            _ if !proposal.is_valid => return Expected::Malformed,
            _ => return Expected::Taken,
        };
        Expected::Answered(response)
    }

    /// Applies a proposal for which `expect` has returned `Taken`.
    pub(crate) fn take(&mut self, proposal: &Proposal) {
        let entry = match &proposal.entry {
            ShardCommand::FromEdge(entry) => entry,
            ShardCommand::FromEvaluator { .. } | ShardCommand::SuspendProducers { .. } => {
                unreachable!("histories have no rules and no restores")
            }
            ShardCommand::SetRetention(cut) => {
                let (tenant, cutoffs) = self.moved(cut);
                self.cutoffs.insert(tenant, cutoffs);
                return self.forget_expired_deletes(tenant);
            }
            ShardCommand::ExpireSeries(_) => {
                let gone = start_of_month(self.cutoffs(proposal.deletes.tenant).hours);
                let until = start_of_month(proposal.deletes.to).min(gone);
                return self.plain.forget(&proposal.deletes, until);
            }
            ShardCommand::ExpireProducers { until } => return self.forget_producers(until.as_ms()),
            ShardCommand::DeleteCommand(delete) => {
                let cutoffs = self.cutoffs(proposal.deletes.tenant);
                self.plain.delete(&proposal.deletes, &cutoffs);
                self.deleted.push((delete.id, proposal.deletes.clone()));
                return self.forget_expired_deletes(proposal.deletes.tenant);
            }
        };
        let data = match entry {
            ProducerMessage::Batch(_) => {
                proposal.data.timely(proposal.came_ms, |tenant| self.cutoffs(tenant))
            }
            ProducerMessage::Exemplars { .. } => (*proposal.data).clone(),
            _ => Plain::default(),
        };
        let is_forgotten = self.is_forgotten(entry);
        let producer = self.producers.entry(entry.producer()).or_default();
        let promised_ms = match entry {
            ProducerMessage::Batch(batch) => {
                producer.last = batch.seq.0;
                producer.digests.insert(batch.seq.0, batch.digest);
                Some(batch.watermark_ms)
            }
            ProducerMessage::Watermark { watermark_ms, .. } => {
                // Only a watermark without a batch goes back, and only after a large step of a
                // clock.
                if *watermark_ms > i64::MIN && !is_forgotten {
                    producer
                        .promised_ms
                        .take_if(|known_ms| *known_ms > watermark_ms + MAX_AHEAD.as_ms());
                }
                Some(*watermark_ms)
            }
            ProducerMessage::Exemplars { .. } | ProducerMessage::Gap { .. } => None,
            ProducerMessage::Close { .. } => {
                producer.is_closed = true;
                producer.digests.clear();
                None
            }
        };
        producer.promised_ms = producer.promised_ms.max(promised_ms);
        self.plain.add(&data);
    }

    /// The ranges in which a group was deleted.
    pub(crate) fn deleted(&self, tenant: usize, group: usize) -> Vec<(i64, i64)> {
        self.deleted
            .iter()
            .map(|(_, deletion)| deletion)
            .filter(|deletion| deletion.tenant == tenant && deletion.groups.contains(&group))
            .map(|deletion| (deletion.from, deletion.to))
            .collect()
    }

    pub(crate) fn cutoffs(&self, tenant: usize) -> Cutoffs {
        self.cutoffs.get(&tenant).copied().unwrap_or(Cutoffs::NONE)
    }

    /// Returns the content that can still be read under the retention cutoffs.
    pub(crate) fn kept(&self) -> Plain {
        self.plain.kept(|tenant| self.cutoffs(tenant))
    }

    /// The tenant of the command, and its cutoffs afterwards.
    fn moved(&self, cut: &SetRetention) -> (usize, Cutoffs) {
        let tenant = TENANTS.iter().position(|name| *name == cut.tenant).expect("one of them");
        let RetentionCutoffs { raw, minutes, hours, exemplars, samples } = cut.cutoffs;
        let cutoffs = [raw, minutes, hours, exemplars, samples].map(Timestamp::as_ms);
        (tenant, self.cutoffs(tenant).moved(cutoffs))
    }

    /// Forgets the deletes whose whole range has expired.
    fn forget_expired_deletes(&mut self, tenant: usize) {
        let cutoffs = self.cutoffs(tenant);
        let gone = cutoffs.hours.min(cutoffs.exemplars).min(cutoffs.samples);
        self.deleted.retain(|(_, deletion)| deletion.tenant != tenant || deletion.to > gone);
    }

    /// Limits `until_ms` to the lowest watermark of the live producers. Returns `None` if producers
    /// have already expired up to that time.
    fn forgets_until(&self, until_ms: i64) -> Option<i64> {
        let live = self.producers.values().filter(|producer| !producer.is_closed);
        let live = live.map(|producer| producer.promised_ms.unwrap_or(i64::MIN));
        let until_ms = live.min().map_or(until_ms, |live_ms| live_ms.min(until_ms));
        let before_ms = self.forgotten.map_or(i64::MIN, |(before_ms, _)| before_ms);
        (until_ms > before_ms).then_some(until_ms)
    }

    fn forget_producers(&mut self, until_ms: i64) {
        let until_ms = self.forgets_until(until_ms).expect("it was taken");
        let mut max_watermark_ms =
            self.forgotten.and_then(|(_, max_watermark_ms)| max_watermark_ms);
        self.producers.retain(|_, producer| {
            let has_time = producer.promised_ms > Some(i64::MIN) || producer.last == 0;
            let is_gone = producer.is_closed && has_time && producer.promised_ms <= Some(until_ms);
            if is_gone {
                max_watermark_ms = max_watermark_ms.max(producer.promised_ms);
            }
            !is_gone
        });
        self.forgotten = Some((until_ms, max_watermark_ms));
    }

    fn is_forgotten(&self, entry: &ProducerMessage) -> bool {
        let promised_ms = match entry {
            ProducerMessage::Batch(batch) => batch.watermark_ms,
            ProducerMessage::Watermark { watermark_ms, .. } => *watermark_ms,
            _ => return false,
        };
        let is_old = |(until_ms, _)| promised_ms > i64::MIN && promised_ms <= until_ms;
        self.forgotten.is_some_and(is_old)
    }

    pub(crate) fn completeness(&self) -> Completeness {
        let live = self.producers.iter().filter(|(_, producer)| !producer.is_closed);
        let live: Vec<_> =
            live.map(|(id, producer)| (*id, producer.promised_ms.unwrap_or(i64::MIN))).collect();
        let slowest = live.iter().map(|(_, promised_ms)| *promised_ms).min();
        // A watermark of `i64::MIN` makes nothing complete.
        let promised = self.producers.values().filter_map(|producer| producer.promised_ms);
        let promised =
            promised.chain(self.forgotten.and_then(|(_, max_watermark_ms)| max_watermark_ms));
        let furthest = promised.filter(|promised_ms| *promised_ms > i64::MIN).max();
        (slowest.or(furthest), live)
    }
}
