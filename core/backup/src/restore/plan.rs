//! Finds out what a restore would bring back, and what it would lack. It writes nothing.

use tracing::{info, warn};
use tributary_access::stored::Stored;
use tributary_metadata::{ClusterMetadata, RuleStates};
use tributary_model::rfc3339;
use tributary_proto::link::Levels;
use tributary_time::Timestamp;
use tributary_tls::pki::{CertificateAuthority, TrustedCas};

use crate::error::{BackupError, Result, unless_damaged};
use crate::gap::Gap;
use crate::objects::bucket::Bucket;
use crate::objects::metadata_object;
use crate::objects::names::{MANIFESTS, METADATA, RULES, StateName, newest_until};
use crate::objects::restore_record::{NextBackup, RestoreRecord, valid_until};
use crate::objects::retention::earliest_time;
use crate::objects::selection::{Selector, all_shards, expect_uploaded};

pub(super) struct Plan {
    pub(super) metadata: ClusterMetadata,
    pub(super) ca: Option<CertificateAuthority>,
    pub(super) rule_states: RuleStates,
    pub(super) gaps: Vec<Gap>,
    /// The time up to which all shards with tables are restored.
    pub(super) end: Timestamp,
    table_bytes: u64,
    log_bytes: u64,
}

/// The decoded content of the newest intact object with cluster metadata or rule states.
struct State<T> {
    content: T,
    time: Timestamp,
    has_damaged_successor: bool,
}

impl Plan {
    pub(super) async fn read(
        source: &Bucket,
        records: &[RestoreRecord],
        until: Option<Timestamp>,
    ) -> Result<Plan> {
        let mut plan = Plan::from_metadata(source, records, until).await?;
        let shards = all_shards(plan.metadata.membership.shards);
        let mut selector = Selector::default();
        let mut chains = selector.select(source, &shards, until.unwrap_or(Timestamp::MAX)).await?;
        // A restore to a point in time, now or since that upload, leaves out entries on purpose.
        let generation = plan.metadata.membership.generation;
        let went_back =
            |record: &RestoreRecord| record.generation > generation && record.until.is_some();
        if until.is_none() && !records.iter().any(went_back) {
            expect_uploaded(&mut chains, &plan.metadata.backup);
        }
        plan.gaps.extend(Gap::in_shards(shards.into_keys(), &chains));
        plan.end = chains.values().map(|chain| chain.time).min().unwrap_or(plan.end);
        plan.table_bytes = chains.values().map(|chain| chain.table_bytes).sum();
        let log = selector
            .log_with(|range| chains.get(&range.shard).is_some_and(|chain| chain.needs(range)));
        plan.log_bytes = log.iter().map(|(_, bytes)| bytes).sum();
        Ok(plan)
    }

    /// Adds a gap to the plan if the cluster has since continued in another backup, whose data this
    /// restore would lack. That backup is either named by a restore record, or is `backup`, to
    /// which the restored cluster is going to upload.
    pub(super) async fn check_successor(
        &mut self,
        records: &[RestoreRecord],
        backup: Option<&Bucket>,
        until: Option<Timestamp>,
    ) -> Result<()> {
        // A restore to a new point in time before that leaves out the later data on purpose.
        let reaches = |time: Timestamp| until.is_none_or(|until| until >= time);
        let last = records.iter().rfind(|record| record.next_backup != NextBackup::None);
        if let Some(record) = last
            && let NextBackup::Other { url } = &record.next_backup
            && (reaches(record.time) || until == record.until)
        {
            self.gaps.push(Gap::LaterBackup { url: url.clone(), after: record.time });
        } else if let Some(backup) = backup {
            let names: Vec<StateName> = backup.names(METADATA).await?;
            let generation = self.metadata.membership.generation;
            let later = names.iter().find(|name| name.generation > generation);
            if let Some(name) = later.filter(|name| reaches(name.time)) {
                self.gaps.push(Gap::LaterBackup { url: backup.url.clone(), after: name.time });
            }
        }
        Ok(())
    }

    pub(super) fn print(&self, source: &Bucket) {
        let membership = &self.metadata.membership;
        let [tables, log] = [self.table_bytes, self.log_bytes].map(|bytes| bytes.div_ceil(1 << 20));
        info!(
            "the plan is to restore the cluster {} from {} as of {}: {} shards, {tables} MiB of tables and {log} MiB of log, {}",
            membership.cluster,
            source.url,
            rfc3339::format(self.end),
            membership.shards,
            if self.gaps.is_empty() { "without a gap" } else { "with these gaps" },
        );
        for gap in &self.gaps {
            warn!("{gap}");
        }
    }

    /// Starts a plan with the cluster metadata and the rule states as of `until`, without reading
    /// the shards. The nodes in it are the latest ones, since these are the ones that run now.
    pub(super) async fn from_metadata(
        source: &Bucket,
        records: &[RestoreRecord],
        until: Option<Timestamp>,
    ) -> Result<Plan> {
        let has_marker = source.marker().await?.is_some();
        let names: Vec<StateName> = source.names(METADATA).await?;
        let url = source.url.clone();
        let latest = match newest(source, &names, Timestamp::MAX, metadata_object::decode).await? {
            Some(latest) => latest,
            None if names.is_empty() => return Err(BackupError::NoBackup { url }),
            None => return Err(BackupError::damaged(names[names.len() - 1])),
        };
        let (ClusterMetadata { membership, .. }, _) = &latest.content;
        Levels::SUPPORTED.check("this core", membership.level)?;
        if !has_marker {
            warn!("{url} lacks backup.json, so it is not known whether this release has made it");
        }
        if let Some(until) = until {
            check_reach(source, &names, until).await?;
        }
        let generation_at = |time| Some(newest_until(&names, time)?.generation);
        let until = valid_until(records, until.unwrap_or(Timestamp::MAX), generation_at);
        let then = newest(source, &names, until, metadata_object::decode).await?;
        let State { content: (then, _), time, has_damaged_successor } =
            then.ok_or_else(|| BackupError::damaged(names[0]))?;
        let (mut metadata, ca) = latest.content;
        let saved = ca.as_ref().and_then(|ca| TrustedCas::from_pem(&ca.certificate));
        if saved.is_some_and(|saved| metadata.return_to_ca(saved)) {
            warn!("the backup lacks the new CA: run 'tributary ctl ca rotate' after the restore");
        }
        metadata.membership.settings = then.membership.settings;
        metadata.tenant_registry = then.tenant_registry;
        metadata.rule_files = then.rule_files;
        // The rules catch up from earlier states, so damaged ones are no gap.
        let rules = newest(source, &source.names(RULES).await?, until, Stored::decode).await?;
        let gaps =
            if has_damaged_successor { vec![Gap::Metadata { after: time }] } else { Vec::new() };
        Ok(Plan {
            metadata,
            ca,
            rule_states: rules.map(|rules| rules.content).unwrap_or_default(),
            gaps,
            end: time,
            table_bytes: 0,
            log_bytes: 0,
        })
    }
}

async fn check_reach(source: &Bucket, metadata: &[StateName], until: Timestamp) -> Result<()> {
    let first_metadata = metadata.iter().map(|name| name.time).min();
    match earliest_time(&source.names(MANIFESTS).await?).max(first_metadata) {
        Some(earliest) if earliest > until => Err(BackupError::TooEarly {
            until: rfc3339::format(until),
            earliest: rfc3339::format(earliest),
        }),
        _ => Ok(()),
    }
}

/// Reads the newest intact object among `names` that was written by `until`. The objects hold
/// cluster metadata or rule states, and damaged ones are skipped.
async fn newest<T>(
    source: &Bucket,
    names: &[StateName],
    until: Timestamp,
    decode: fn(&[u8]) -> Option<T>,
) -> Result<Option<State<T>>> {
    let mut has_damaged_successor = false;
    for name in names.iter().rev().filter(|name| name.time <= until).collect::<Vec<_>>() {
        let stored = match source.state(*name).await {
            Err(error @ BackupError::OtherKey { .. }) if name.folder == RULES => {
                warn!("the states of rules and the incidents are left out: {error}");
                return Ok(None);
            }
            read => unless_damaged(read)?,
        };
        if let Some(content) = stored.as_deref().and_then(decode) {
            return Ok(Some(State { content, time: name.time, has_damaged_successor }));
        }
        warn!("{}", BackupError::damaged(name));
        has_damaged_successor = true;
    }
    Ok(None)
}
