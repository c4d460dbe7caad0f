//! The periods for which the cluster knows that it may lack acknowledged data (decision 0087).

use std::collections::BTreeSet;
use std::fmt;

use tributary_model::{Tenant, rfc3339};
use tributary_time::{Millis, Timestamp};

use crate::rejection::Rejection;

/// The number of losses at which the list is full. A new one then replaces the oldest acknowledged
/// one, or widens the last one.
const MAX_LOSSES: usize = 32;
/// The most edges that one loss names.
const MAX_EDGES: usize = 8;

/// All recorded losses, in the order of their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses(pub(crate) Vec<DataLoss>);

/// The record that some shards may lack data that arrived in a period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataLoss {
    /// The number by which an operator names the loss. It is zero until the loss is recorded.
    pub id: u64,
    /// The beginning of the period, or the epoch if it is unknown.
    pub from: Timestamp,
    pub to: Timestamp,
    pub shards: BTreeSet<u16>,
    pub causes: BTreeSet<LossCause>,
    /// The names of the first edges that have reported the loss.
    pub edges: BTreeSet<String>,
    pub is_acknowledged: bool,
    /// The tenants whose queries warn of the loss. `None` stands for all tenants.
    pub tenants: Option<BTreeSet<Tenant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossCause {
    IncompleteBackup,
    PointInTime,
    MissingBatches,
    DamagedJournal,
    SkippedEntry,
    LostMajority,
    OutsideScope,
}

impl Losses {
    pub fn all(&self) -> &[DataLoss] {
        &self.0
    }

    pub fn unacknowledged(&self) -> impl Iterator<Item = &DataLoss> {
        self.0.iter().filter(|loss| !loss.is_acknowledged)
    }

    /// Whether a recorded data loss already covers `loss`. Edges notice a loss of any cause as
    /// missing batches, so an acknowledged loss covers such reports whatever its own cause, and
    /// does not reappear with each further edge.
    pub fn has(&self, loss: &DataLoss) -> bool {
        let may_be_consequence = loss.causes.iter().eq(&[LossCause::MissingBatches]);
        // Each edge that leaves its scope is named, also right after an acknowledgement.
        let names_offender = |known: &DataLoss| {
            !known.is_acknowledged
                && (loss.edges.is_subset(&known.edges) || known.edges.len() == MAX_EDGES)
        };
        self.0.iter().any(|known| {
            (!loss.causes.contains(&LossCause::OutsideScope) || names_offender(known))
                && known.from <= loss.from
                && loss.to <= known.to
                && loss.shards.is_subset(&known.shards)
                && (known.tenants == loss.tenants
                    || (known.tenants.is_none() && may_be_consequence))
                && ((known.is_acknowledged && may_be_consequence)
                    || loss.causes.is_subset(&known.causes))
        })
    }

    /// Adds a data loss, or widens an unacknowledged one of the same tenants whose period overlaps.
    /// A loss that is limited to some tenants is merged even without an overlap, so that an edge
    /// with a scope cannot fill the list.
    pub fn record(&mut self, loss: DataLoss) {
        if self.has(&loss) {
            return;
        }
        let general = self.unacknowledged().filter(|known| known.tenants.is_none());
        let is_full = general.count() == MAX_LOSSES || loss.tenants.is_some();
        let is_same_event = |known: &DataLoss| {
            !known.is_acknowledged
                && known.tenants == loss.tenants
                && (is_full || known.overlaps(loss.from, loss.to))
        };
        if let Some(position) = self.0.iter().rposition(is_same_event) {
            return self.0[position].widen(loss);
        }
        let id = self.0.last().map_or(1, |last| last.id + 1);
        if self.0.len() >= MAX_LOSSES
            && let Some(oldest) = self.0.iter().position(|known| known.is_acknowledged)
        {
            self.0.remove(oldest);
        }
        self.0.push(DataLoss { id, ..loss });
    }

    pub(crate) fn acknowledge(&mut self, id: u64) -> Result<(), Rejection> {
        let loss = self.0.iter_mut().find(|loss| loss.id == id);
        loss.ok_or(Rejection::UnknownLoss(id))?.is_acknowledged = true;
        Ok(())
    }
}

impl DataLoss {
    /// Widens the period to whole minutes, so that the reports about one event overlap.
    pub fn new(
        cause: LossCause,
        from: Timestamp,
        to: Timestamp,
        shards: impl IntoIterator<Item = u16>,
    ) -> Self {
        let start_of_minute = |time: Timestamp| time.max(Timestamp::EPOCH).floor(Millis::MINUTE);
        DataLoss {
            id: 0,
            from: start_of_minute(from.min(to)),
            to: start_of_minute(to).saturating_add(Millis::MINUTE),
            shards: shards.into_iter().collect(),
            causes: [cause].into(),
            edges: BTreeSet::new(),
            is_acknowledged: false,
            tenants: None,
        }
    }

    /// Creates the loss of what some shards stored after `stored`. Its period begins a minute
    /// earlier, since that data arrived at the edges earlier, and waited there for the end of its
    /// window.
    pub fn after(
        cause: LossCause,
        stored: Timestamp,
        to: Timestamp,
        shards: impl IntoIterator<Item = u16>,
    ) -> Self {
        DataLoss::new(cause, stored.saturating_sub(Millis::MINUTE), to, shards)
    }

    pub fn overlaps(&self, from: Timestamp, to: Timestamp) -> bool {
        self.from <= to && from <= self.to
    }

    pub fn concerns(&self, tenant: &Tenant) -> bool {
        self.tenants.as_ref().is_none_or(|tenants| tenants.contains(tenant))
    }

    /// The period in words, to follow "data that arrived".
    pub fn period(&self) -> String {
        let to = rfc3339::format(self.to);
        match self.from {
            Timestamp::EPOCH => format!("before {to}"),
            from => format!("between {} and {to}", rfc3339::format(from)),
        }
    }

    fn widen(&mut self, other: DataLoss) {
        self.from = self.from.min(other.from);
        self.to = self.to.max(other.to);
        self.shards.extend(other.shards);
        self.causes.extend(other.causes);
        let free = MAX_EDGES.saturating_sub(self.edges.len());
        self.edges.extend(other.edges.into_iter().take(free));
    }
}

/// The text continues the sentence "Data may be missing, since …".
impl fmt::Display for LossCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LossCause::IncompleteBackup => "shards were restored without a complete backup",
            LossCause::PointInTime => "the cluster was restored to an earlier time",
            LossCause::MissingBatches => "shards lack batches that an edge no longer has",
            LossCause::DamagedJournal => "the journal of an edge was damaged",
            LossCause::SkippedEntry => "an operator has skipped a log entry",
            LossCause::LostMajority => "most cores were lost without a backup",
            LossCause::OutsideScope => "the cores have dropped rows outside the scope of an edge",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(from_minute: i64, to_minute: i64, shard: u16) -> DataLoss {
        let from = Timestamp::EPOCH + Millis::from_mins(from_minute) + Millis::ONE;
        let to = Timestamp::EPOCH + Millis::from_mins(to_minute) - Millis::ONE;
        DataLoss::new(LossCause::MissingBatches, from, to, [shard])
    }

    fn open(losses: &Losses) -> Vec<(u64, i64, i64, usize)> {
        let minute = |time: Timestamp| (time - Timestamp::EPOCH) / Millis::MINUTE;
        losses
            .unacknowledged()
            .map(|loss| (loss.id, minute(loss.from), minute(loss.to), loss.shards.len()))
            .collect()
    }

    #[test]
    fn reports_of_one_event_are_one_loss() {
        let mut losses = Losses::default();
        for report in [loss(10, 12, 0), loss(11, 14, 1), loss(20, 21, 0), loss(10, 12, 0)] {
            losses.record(report);
        }
        assert_eq!(open(&losses), [(1, 10, 14, 2), (2, 20, 21, 1)]);
    }

    #[test]
    fn an_acknowledgement_covers_only_the_period_and_the_shards_of_its_loss() {
        let mut losses = Losses::default();
        losses.record(loss(10, 14, 0));
        assert_eq!(losses.acknowledge(2), Err(Rejection::UnknownLoss(2)));
        losses.acknowledge(1).unwrap();
        losses.record(loss(11, 12, 0));
        assert_eq!(open(&losses), []);
        losses.record(loss(11, 12, 1));
        losses.record(loss(13, 15, 0));
        assert_eq!(open(&losses), [(2, 11, 12, 1), (3, 13, 15, 1)]);
    }

    #[test]
    fn an_acknowledgement_does_not_cover_an_unrelated_cause() {
        let with_cause = |cause| DataLoss { causes: [cause].into(), ..loss(10, 14, 0) };
        let mut losses = Losses::default();
        losses.record(with_cause(LossCause::IncompleteBackup));
        losses.acknowledge(1).unwrap();
        assert!(losses.has(&with_cause(LossCause::MissingBatches)));
        assert!(!losses.has(&with_cause(LossCause::DamagedJournal)));
    }

    #[test]
    fn a_flood_of_reports_takes_bounded_space_and_hides_none() {
        let mut losses = Losses::default();
        losses.record(loss(1, 2, 0));
        losses.acknowledge(1).unwrap();
        let reports = (1..1000).map(|number| DataLoss {
            edges: [number.to_string()].into(),
            ..loss(10 * number, 10 * number + 1, 0)
        });
        for report in reports.clone() {
            losses.record(report);
        }
        assert_eq!(losses.all().len(), MAX_LOSSES);
        assert!(losses.all().iter().all(|loss| loss.edges.len() <= MAX_EDGES));
        assert!(reports.into_iter().all(|report| losses.has(&report)));
    }
}
