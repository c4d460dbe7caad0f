//! Pauses the rules of a tenant, at an operator's command or because they crash the cores
//! (decision 0139).
//!
//! A tenant's own rules and its SLOs are paused separately. Paused files are not even parsed. The
//! saved states of their rule groups stay, so that they catch up when they are resumed.

use tracing::error;
use tributary_metadata::{
    AuditEvent, DocumentChanges, Documents, MetadataCommand, document_digest,
};
use tributary_model::{Tenant, rfc3339};
use tributary_proto::link::Levels;
use tributary_raft::ChangeError;
use tributary_runtime::Crash;
use tributary_time::{Millis, Timestamp};

use super::document::{Key, Kind, pack, unpack};
pub(crate) use super::encoding::proto::Pause;
use super::{Rules, RulesError};
use crate::evaluation::Lane;

/// A second crash within this time pauses a lane. One alone may be the fault of the hardware.
const REPEATED_WITHIN: Millis = Millis::HOUR;

/// The pauses of one tenant that are in effect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pauses {
    pub(crate) own: Option<Pause>,
    /// The pause of the SLOs and of the search for incidents.
    pub(crate) slos: Option<Pause>,
}

impl Pauses {
    pub(super) fn set(&mut self, lane: &Lane, pause: Pause) {
        *(if lane.is_built_in { &mut self.slos } else { &mut self.own }) = Some(pause);
    }

    pub(crate) fn of(&self, tenant: &Tenant) -> impl Iterator<Item = (Lane, &Pause)> + use<'_> {
        let lanes = [(Lane::own(tenant), &self.own), (Lane::built_in(tenant), &self.slos)];
        lanes.into_iter().filter_map(|(lane, pause)| Some((lane, pause.as_ref()?)))
    }
}

impl Rules {
    /// Pauses a tenant's own rules, and with `includes_slos` also its SLOs and incidents.
    pub async fn pause(&self, tenant: &Tenant, includes_slos: bool) -> Result<(), RulesError> {
        if self.cluster.membership().level < Levels::SHARED_EVALUATION {
            return Err(RulesError::Invalid(
                "release 0.2.0 cannot pause rules: first run 'tributary ctl upgrade finish'".into(),
            ));
        }
        let _guard = self.lock_changes(tenant).await?;
        if !self.catalogue().has_tenant(tenant) {
            return Err(RulesError::NotFound(format!(
                "the tenant {tenant} has no rules: see 'tributary ctl tenant list'"
            )));
        }
        let time_ms = self.clock.now().as_ms();
        let pause = pack(&Pause { time_ms, crash: String::new(), is_paused: true });
        let mut lanes = vec![Lane::own(tenant)];
        lanes.extend((includes_slos && !tenant.is_system()).then(|| Lane::built_in(tenant)));
        let details = lanes.iter().map(Lane::name).collect::<Vec<_>>().join(", ");
        let event = AuditEvent::new("rules.pause", details).with_tenant(tenant);
        let stored = self.cluster.metadata().rule_files.clone();
        // A pause that is in effect keeps its time and its cause.
        lanes.retain(|lane| !stored_pause(&stored, lane).is_some_and(|pause| pause.is_paused));
        let documents = lanes.iter().map(|lane| (key(lane), Some(pause.clone()))).collect();
        Ok(self.cluster.audited(event, self.put_pauses(documents)).await??)
    }

    /// Ends all pauses of a tenant. Returns whether it had any.
    pub async fn resume(&self, tenant: &Tenant) -> Result<bool, RulesError> {
        let _guard = self.lock_changes(tenant).await?;
        if self.pauses(tenant).is_empty() {
            return Ok(false);
        }
        let lanes = [Lane::own(tenant), Lane::built_in(tenant)];
        let documents = lanes.iter().map(|lane| (key(lane), None)).collect();
        let event = AuditEvent::new("rules.resume", "").with_tenant(tenant);
        self.cluster.audited(event, self.put_pauses(documents)).await??;
        Ok(true)
    }

    /// A sentence for each pause of a tenant's rules, which says why and how it ends.
    pub fn pauses(&self, tenant: &Tenant) -> Vec<String> {
        let catalogue = self.catalogue();
        let pauses = catalogue.pauses(tenant);
        pauses.of(tenant).map(|(lane, pause)| sentence(&lane, pause)).collect()
    }

    /// Saves the crash of this core's previous process, if that has not been done yet, and pauses the
    /// lane that has caused it if it is the second one.
    pub(crate) async fn record_crash(&self) -> Result<(), ChangeError> {
        let Some((lane, crash)) = self.unrecorded_crash.lock().clone() else { return Ok(()) };
        self.cluster.change(MetadataCommand::Barrier).await?;
        let stored = self.cluster.metadata().rule_files.clone();
        if self.catalogue().has_tenant(&lane.tenant)
            && let Some(pause) = after_crash(stored_pause(&stored, &lane), &crash)
        {
            let key = key(&lane);
            // Cores that have crashed together get here together. One of them has to try again.
            let can_expect = self.cluster.membership().level >= Levels::RULES_OF_TEAMS;
            let expected = can_expect.then(|| (key.clone(), document_digest(stored.get(&key))));
            let saving = self.cluster.change_without_record(MetadataCommand::PutRuleFiles {
                files: [(key, Some(pack(&pause)))].into(),
                expected: expected.into_iter().collect(),
            });
            if pause.is_paused {
                let details = format!("{} after a crash: {}", lane.name(), crash.cause);
                let event = AuditEvent::new("rules.pause", details).with_tenant(&lane.tenant);
                self.cluster.audited(event, saving).await??;
                error!("{}", sentence(&lane, &pause));
            } else {
                saving.await?;
                error!(
                    tenant = %lane.tenant,
                    cause = crash.cause,
                    "the {} of a tenant have crashed this core, and will be paused if they do so again",
                    subject(&lane)
                );
            }
        }
        self.unrecorded_crash.lock().take();
        *self.catalogue.lock() = Default::default();
        Ok(())
    }

    /// The pauses that are in effect on this core. Until its last crash is recorded, the lane that has
    /// caused it counts as paused. Otherwise a request could crash the core before that, at each start.
    pub(super) fn pauses_in(&self, documents: &Documents) -> Vec<(Lane, Pause)> {
        let stored = Kind::Pause.all(documents).filter_map(|(tenant, name, pause)| {
            Some((Lane::named(&tenant, name)?, unpack::<Pause>(pause).ok()?))
        });
        let crash = self.unrecorded_crash.lock().clone();
        let unrecorded = crash.map(|(lane, crash)| (lane, pause_for(&crash, true)));
        unrecorded.into_iter().chain(stored).filter(|(_, pause)| pause.is_paused).collect()
    }

    async fn put_pauses(&self, files: DocumentChanges) -> Result<(), ChangeError> {
        let command = MetadataCommand::PutRuleFiles { files, expected: [].into() };
        self.cluster.change_without_record(command).await
    }
}

/// The document of a lane after it has caused a crash. `None` if the `earlier` one stays.
fn after_crash(earlier: Option<Pause>, crash: &Crash) -> Option<Pause> {
    let Some(earlier) = earlier else { return Some(pause_for(crash, false)) };
    let apart = crash.at.abs_diff(Timestamp::from_ms(earlier.time_ms));
    let is_new = !earlier.is_paused && apart > Millis::ZERO;
    is_new.then(|| pause_for(crash, apart < REPEATED_WITHIN))
}

fn pause_for(crash: &Crash, is_paused: bool) -> Pause {
    Pause { time_ms: crash.at.as_ms(), crash: crash.cause.clone(), is_paused }
}

fn stored_pause(documents: &Documents, lane: &Lane) -> Option<Pause> {
    unpack(documents.get(&key(lane))?).ok()
}

fn key(lane: &Lane) -> Key {
    Kind::Pause.key(&lane.tenant, lane.name())
}

fn subject(lane: &Lane) -> &'static str {
    if lane.is_built_in { "SLOs and incidents" } else { "rules" }
}

fn sentence(lane: &Lane, pause: &Pause) -> String {
    let tenant = &lane.tenant;
    let since = rfc3339::format(Timestamp::from_ms(pause.time_ms).floor(Millis::SECOND));
    let paused =
        format!("the {} of the tenant {tenant} have been paused since {since}", subject(lane));
    let resume = format!("'tributary ctl rule resume --tenant {tenant}'");
    if pause.crash.is_empty() {
        return format!("{paused} by an operator, who can resume them with {resume}");
    }
    format!(
        "{paused}, because they crash the cores ({}): undo their latest change, and have an operator run {resume}",
        pause.crash
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::encoding::proto::StoredFile;

    /// Release 0.2.0 tries to read each document beside the rule files as one of them.
    #[test]
    fn the_previous_release_cannot_take_a_pause_for_a_rule_file() {
        let pause = Pause { time_ms: 1, crash: "SIGSEGV".into(), is_paused: true };
        assert!(unpack::<StoredFile>(&pack(&pause)).is_err());
    }

    #[test]
    fn only_a_second_crash_within_an_hour_pauses_a_lane() {
        let crash_at = |minutes| Crash {
            suspect: "shop rules".into(),
            cause: "out of memory".into(),
            at: Timestamp::EPOCH + Millis::from_mins(minutes),
        };
        let first = after_crash(None, &crash_at(100));
        let is_paused = |minutes| Some(after_crash(first.clone(), &crash_at(minutes))?.is_paused);
        assert!(first.as_ref().is_some_and(|first| !first.is_paused));
        // Another core may record an earlier crash later, and the same one may be recorded twice.
        assert_eq!([101, 99, 100, 161].map(is_paused), [Some(true), Some(true), None, Some(false)]);
        assert_eq!(after_crash(Some(pause_for(&crash_at(0), true)), &crash_at(500)), None);
    }
}
