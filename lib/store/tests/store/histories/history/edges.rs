//! Simulated edges. Each resends its unacknowledged batches, in order, before it sends a new one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use tributary_model::DeltaSet;
use tributary_proto::{
    Ack, DeltaBatch, Digest, ProducerId, ProducerMessage, ProposeError, Seq, ShardId,
};
use tributary_store::{
    DeleteCommand, DeleteId, ExpireSeries, RetentionCutoffs, SetRetention, ShardCommand,
};
use tributary_time::{Millis, Timestamp};

use super::{MessageKind, PlannedMessage};
use crate::histories::names::{Names, SHARDS, producer};
use crate::histories::oracle::plain::{Deletion, Plain};
use crate::histories::wire;

/// The maximum number of batches that an edge resends at a time during a disk fault. Each of them
/// may or may not be applied.
const CAREFUL: usize = 2;

/// A command for a shard, and its content in the oracle's representation.
#[derive(Clone, Debug)]
pub(crate) struct Proposal {
    pub(crate) shard: usize,
    pub(crate) entry: ShardCommand,
    pub(crate) data: Arc<Plain>,
    pub(crate) deletes: Arc<Deletion>,
    /// The arrival time, by the clock of the core that proposes the command.
    pub(crate) came_ms: i64,
    /// Whether the command is valid, so that a shard applies it when it is next in sequence.
    pub(crate) is_valid: bool,
}

#[derive(Default)]
pub(crate) struct Edges {
    /// The state of each edge, by shard number and edge number.
    by_shard_and_edge: BTreeMap<(usize, usize), Edge>,
}

#[derive(Default)]
struct Edge {
    boot: u64,
    is_closed: bool,
    /// Every batch of this boot.
    made: Vec<Proposal>,
    /// The number of batches that were acknowledged.
    answered: usize,
    /// The number of batches that were sent in this step.
    sent: usize,
}

impl Edges {
    pub(crate) fn resolve(
        &mut self,
        planned: &PlannedMessage,
        names: &Names,
        is_careful: bool,
    ) -> Vec<Proposal> {
        let edge = self.by_shard_and_edge.entry((planned.shard, planned.edge)).or_default();
        if edge.is_closed
            && matches!(
                planned.kind,
                MessageKind::DeltaBatch { .. } | MessageKind::Watermark { .. }
            )
        {
            *edge = Edge { boot: edge.boot + 1, ..Edge::default() };
        }
        let mut proposals = Vec::new();
        if matches!(
            planned.kind,
            MessageKind::DeltaBatch { .. } | MessageKind::Watermark { .. } | MessageKind::Close
        ) {
            proposals = edge.waiting(if is_careful { CAREFUL } else { usize::MAX });
            if is_careful && !proposals.is_empty() {
                return proposals;
            }
        }
        proposals.extend(edge.speak(planned, names));
        proposals
    }

    /// Returns the unacknowledged batches of all edges.
    pub(crate) fn rest(&mut self, is_careful: bool) -> Vec<Proposal> {
        let most = if is_careful { CAREFUL } else { usize::MAX };
        self.by_shard_and_edge.values_mut().flat_map(|edge| edge.waiting(most)).collect()
    }

    pub(crate) fn heard(&mut self, proposal: &Proposal, response: &Result<Ack, ProposeError>) {
        let Some(said_by) = proposal.entry.producer() else { return };
        let number = usize::from(said_by.edge.0[0]);
        let Some(edge) = self.by_shard_and_edge.get_mut(&(proposal.shard, number)) else { return };
        // Responses to an earlier boot of the edge are ignored.
        if producer(number, edge.boot) == said_by
            && let Ok(response) = response
        {
            edge.heard(proposal, *response);
        }
    }

    /// Starts new producers on all edges, after a shard has lost its record of the old ones.
    pub(crate) fn begin_anew(&mut self, shard: usize) {
        for (_, edge) in
            self.by_shard_and_edge.iter_mut().filter(|((edge_shard, _), _)| *edge_shard == shard)
        {
            *edge = Edge { boot: edge.boot + 1, ..Edge::default() };
        }
    }

    /// Ends a step, after all its responses have arrived.
    pub(crate) fn settle(&mut self) {
        for edge in self.by_shard_and_edge.values_mut() {
            edge.sent = 0;
        }
    }
}

impl Edge {
    fn waiting(&mut self, most: usize) -> Vec<Proposal> {
        let from = self.sent.max(self.answered);
        let waiting: Vec<_> = self.made[from..].iter().take(most).cloned().collect();
        self.sent = from + waiting.len();
        waiting
    }

    fn heard(&mut self, proposal: &Proposal, response: Ack) {
        let is_done = matches!(response, Ack::Applied | Ack::Duplicate);
        let ShardCommand::FromEdge(entry) = &proposal.entry else { return };
        match entry {
            _ if response == Ack::ProducerClosed => self.is_closed = true,
            ProducerMessage::Close { .. } => self.is_closed |= is_done,
            ProducerMessage::Batch(batch) if is_done => {
                // A shard that has lost data accepts a batch whose number is too high.
                let answered = self.answered.max(batch.seq.0 as usize);
                self.answered = answered.min(self.made.len());
            }
            _ => {}
        }
    }

    fn speak(&mut self, planned: &PlannedMessage, names: &Names) -> Option<Proposal> {
        let producer = producer(planned.edge, self.boot);
        let made = self.made.len() as u64;
        let counted = |back: &u64| (self.answered as u64).checked_sub(*back).filter(|seq| *seq > 0);
        let batch = |seq, data: &Plain| Proposal::batch(producer, planned.shard, seq, data, names);
        let entry = match &planned.kind {
            MessageKind::DeltaBatch { data, promise_ms } => {
                let mut proposal = batch(made + 1, data);
                proposal.change(|batch| batch.watermark_ms = *promise_ms);
                self.made.push(proposal.clone());
                self.sent = self.made.len();
                return Some(proposal);
            }
            MessageKind::Repeat { back } => {
                return Some(self.made[counted(back)? as usize - 1].clone());
            }
            MessageKind::Fork { back, data } => return Some(batch(counted(back)?, data)),
            MessageKind::Gap { ahead, data } => return Some(batch(made + 1 + ahead, data)),
            MessageKind::WrongDigest { data } => {
                return Some(batch(made + 1, data).spoiled(|batch| batch.digest.0 ^= 1));
            }
            MessageKind::Stray { data, strays } => {
                let mut content = DeltaSet::default();
                wire::add(&mut content, names, planned.shard, data);
                wire::add(&mut content, names, (planned.shard + 1) % SHARDS, strays);
                return Some(batch(made + 1, data).spoiled(|batch| {
                    batch.digest = Digest(content.digest());
                    batch.payload = Bytes::from(content.encode());
                }));
            }
            MessageKind::WrongShard { data } => {
                let other = ShardId(((planned.shard + 1) % SHARDS) as u16);
                return Some(batch(made + 1, data).spoiled(|batch| batch.shard = other));
            }
            MessageKind::Garbage { bytes } => {
                let payload = Bytes::copy_from_slice(bytes);
                let proposal = batch(made + 1, &Plain::default());
                return Some(proposal.spoiled(|batch| batch.payload = payload));
            }
            MessageKind::Watermark { promise_ms } => watermark(producer, made, *promise_ms),
            MessageKind::OldWatermark { back, promise_ms } => {
                watermark(producer, made.saturating_sub(*back), *promise_ms)
            }
            MessageKind::EarlyWatermark { ahead, promise_ms } => {
                watermark(producer, made + ahead, *promise_ms)
            }
            MessageKind::Exemplars { data } => {
                let payload = wire::exemplars(names, planned.shard, data).into();
                let proposal = Proposal::new(
                    planned.shard,
                    ProducerMessage::Exemplars { producer, payload }.into(),
                );
                return Some(Proposal { data: Arc::new(data.clone()), ..proposal });
            }
            MessageKind::Cut { tenant, cuts_ms } => {
                let tenant = names.tenants[*tenant].as_str().to_owned();
                let [raw, minutes, hours, exemplars, samples] = cuts_ms.map(Timestamp::from_ms);
                let kept = RetentionCutoffs { raw, minutes, hours, exemplars, samples };
                let entry = SetRetention { tenant, cutoffs: kept }.into();
                return Some(Proposal::new(planned.shard, entry));
            }
            MessageKind::DeleteCommand { number, deletes } => {
                return Some(Proposal::delete(planned.shard, *number, deletes, names));
            }
            MessageKind::ExpireSeries { forgets } => {
                return Some(Proposal::forget(planned.shard, forgets, names));
            }
            MessageKind::ExpireProducers { until_ms } => {
                let forget = ShardCommand::ExpireProducers { until: Timestamp::from_ms(*until_ms) };
                return Some(Proposal::new(planned.shard, forget));
            }
            MessageKind::Close => ProducerMessage::Close { producer, after: Seq(0) },
        };
        Some(Proposal::new(planned.shard, entry.into()))
    }
}

impl Proposal {
    fn new(shard: usize, entry: ShardCommand) -> Self {
        let data = Arc::default();
        let deletes = Arc::default();
        Proposal { shard, entry, data, deletes, came_ms: i64::MAX, is_valid: true }
    }

    fn delete(shard: usize, number: u128, deletes: &Deletion, names: &Names) -> Self {
        let groups = names.groups(shard, deletes.tenant);
        let series = names.series(shard, deletes.tenant);
        let delete = DeleteCommand {
            id: DeleteId(number),
            tenant: names.tenants[deletes.tenant].clone(),
            groups: deletes.groups.iter().map(|group| groups[*group].0).collect(),
            series: deletes.series.iter().map(|index| series[*index].0).collect(),
            services: Vec::new(),
            range: wire::range(deletes.from, deletes.to),
        };
        Proposal { deletes: Arc::new(deletes.clone()), ..Proposal::new(shard, delete.into()) }
    }

    fn forget(shard: usize, forgets: &Deletion, names: &Names) -> Self {
        let groups = names.groups(shard, forgets.tenant);
        let forget = ExpireSeries {
            tenant: names.tenants[forgets.tenant].clone(),
            groups: forgets.groups.iter().map(|group| groups[*group].0).collect(),
            until: Timestamp::from_ms(forgets.to),
            after: None,
        };
        Proposal { deletes: Arc::new(forgets.clone()), ..Proposal::new(shard, forget.into()) }
    }

    pub(crate) fn batch(
        producer: ProducerId,
        shard: usize,
        seq: u64,
        data: &Plain,
        names: &Names,
    ) -> Self {
        let mut content = DeltaSet::default();
        wire::add(&mut content, names, shard, data);
        let entry = ProducerMessage::Batch(DeltaBatch {
            producer,
            shard: ShardId(shard as u16),
            seq: Seq(seq),
            digest: Digest(content.digest()),
            watermark_ms: 0,
            payload: Bytes::from(content.encode()),
        });
        // Sometimes the core's clock lags, so that all samples but the first are too far in the
        // future.
        let first_ms = data.points.keys().map(|(.., time_ms)| *time_ms).min();
        let came_ms = match first_ms {
            Some(first_ms) if content.digest() % 8 == 0 => {
                first_ms.saturating_sub(Millis::from_mins(10).as_ms())
            }
            _ => i64::MAX,
        };
        Proposal { data: Arc::new(data.clone()), came_ms, ..Proposal::new(shard, entry.into()) }
    }

    fn change(&mut self, change: impl FnOnce(&mut DeltaBatch)) {
        if let ShardCommand::FromEdge(ProducerMessage::Batch(batch)) = &mut self.entry {
            change(batch);
        }
    }

    /// Corrupts the batch, so that the shard must reject all of it.
    fn spoiled(mut self, spoil: impl FnOnce(&mut DeltaBatch)) -> Self {
        self.change(spoil);
        Proposal { is_valid: false, data: Arc::default(), ..self }
    }
}

fn watermark(producer: ProducerId, after: u64, watermark_ms: i64) -> ProducerMessage {
    ProducerMessage::Watermark { producer, after: Seq(after), watermark_ms }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match &self.entry {
            ShardCommand::FromEvaluator { .. }
            | ShardCommand::SuspendProducers { .. }
            | ShardCommand::FromEdge(ProducerMessage::Gap { .. }) => {
                unreachable!("histories have no rules and no restores")
            }
            ShardCommand::SetRetention(cut) => return write!(f, "{cut:?} to shard {}", self.shard),
            ShardCommand::DeleteCommand(delete) => {
                return write!(f, "delete {} to shard {}", delete.id.0, self.shard);
            }
            ShardCommand::ExpireSeries(_) => {
                return write!(f, "forget some of shard {}", self.shard);
            }
            ShardCommand::ExpireProducers { .. } => {
                return write!(f, "forget sources of shard {}", self.shard);
            }
            ShardCommand::FromEdge(ProducerMessage::Watermark { after, .. }) => {
                format!("a promise after {after}")
            }
            ShardCommand::FromEdge(ProducerMessage::Exemplars { .. }) => "exemplars".to_owned(),
            ShardCommand::FromEdge(ProducerMessage::Close { .. }) => "the end".to_owned(),
            ShardCommand::FromEdge(ProducerMessage::Batch(batch)) => format!("slice {}", batch.seq),
        };
        let number = self.entry.producer().map_or(0, |producer| producer.edge.0[0]);
        write!(f, "{what} of edge {number} to shard {}", self.shard)
    }
}
