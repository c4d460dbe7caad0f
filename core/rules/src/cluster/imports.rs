//! Tells the evaluator of a tenant that samples are being imported, so that they page no one, and
//! are not sent on to other servers (decision 0145).

use tributary_metadata::RuleChange;
use tributary_model::Tenant;
use tributary_proto::link::Levels;
use tributary_store::{LateKind, LatePeriod};
use tributary_time::{Millis, Timestamp};

use super::document::{Kind, pack, unpack};
use super::encoding::proto::Import;
use super::{Rules, RulesError};

/// The interval at which a running import is noted again.
const NOTE_INTERVAL: Millis = Millis::from_secs(30);
/// The time after a note for which samples may belong to the import. They need a moment from the
/// core's built-in edge to their shards.
const NOTE_LIFETIME: Millis = Millis::MINUTE;

impl Rules {
    /// Notes that a request of an import has arrived, which has samples up to `until`. It has to succeed
    /// before the samples are stored.
    pub async fn note_import(&self, tenant: &Tenant, until: Timestamp) -> Result<(), RulesError> {
        let now = self.clock.now();
        let until_within = |time| {
            let (noted_at, until) = self.import_note(tenant)?;
            (Millis::ZERO..time).contains(&now.saturating_since(noted_at)).then_some(until)
        };
        if self.cluster.membership().level < Levels::LATE_PERIODS
            || until_within(NOTE_INTERVAL) >= Some(until)
        {
            return Ok(());
        }
        // Another import may be running too.
        let until = until_within(NOTE_LIFETIME).map_or(until, |other| other.max(until));
        let note = pack(&Import { noted_ms: now.as_ms(), until_ms: until.as_ms() });
        let states = [(Kind::Import.key(tenant, ""), Some(note))].into();
        self.cluster.change_rule_states(&RuleChange::PutStates { evaluator: None, states }).await?;
        Ok(())
    }

    /// The time from which the data of a late period that has just been read cannot come from an import.
    /// `None` if all of it may.
    pub(crate) fn not_imported_from(
        &self,
        tenant: &Tenant,
        period: &LatePeriod,
    ) -> Option<Timestamp> {
        let metadata = self.cluster.metadata();
        let sender = period.edge.and_then(|edge| metadata.edges.get(&edge.to_string()));
        // The note of a clock that was ahead must not silence what comes later.
        let covers = |(noted_at, _): &(Timestamp, Timestamp)| {
            period.kind == LateKind::Samples
                && sender.is_none_or(|sender| sender.name.is_core())
                && period.received <= *noted_at + NOTE_LIFETIME
                && *noted_at <= self.clock.now() + NOTE_LIFETIME
        };
        match self.import_note(tenant).filter(covers) {
            Some((_, until)) => (until < period.to).then(|| period.from.max(until + Millis::ONE)),
            None => Some(period.from),
        }
    }

    /// When an import was last noted, and the time up to which it has samples.
    fn import_note(&self, tenant: &Tenant) -> Option<(Timestamp, Timestamp)> {
        let saved = self.cluster.rule_states().states.get(&Kind::Import.key(tenant, "")).cloned();
        let Import { noted_ms, until_ms } = unpack(&saved?).ok()?;
        Some((Timestamp::from_ms(noted_ms), Timestamp::from_ms(until_ms)))
    }
}
