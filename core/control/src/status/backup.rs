//! What an operator sees of the backup.

use tributary_admin_proto::{BackupStatus, CoreStatus, VerificationStatus};
use tributary_metadata::{BackupGap, ClusterMetadata, Verification};
use tributary_model::rfc3339;
use tributary_time::{Millis, Timestamp};

/// The backup may lag by this much without a warning.
const MAX_LAG: Millis = Millis::from_mins(2);

/// The status of the backup. `None` if no core has a backup URL.
pub(super) fn backup_status(state: &ClusterMetadata) -> Option<BackupStatus> {
    let backup = &state.backup;
    let membership = &state.membership;
    let pending = backup
        .all_shards(membership)
        .filter(|shard| shard.is_none_or(|shard| shard.tables_round < backup.tables_round));
    let Verification { round, ended, read_bytes, total_bytes, problems } =
        backup.verification.clone();
    Some(BackupStatus {
        url: membership.backup_url()?.to_owned(),
        complete_ms: backup.complete_until(membership).map(Timestamp::as_ms),
        pending_shards: pending.count() as u32,
        verified_ms: (backup.verified > Timestamp::EPOCH).then_some(backup.verified.as_ms()),
        verification: Some(VerificationStatus {
            round,
            is_finished: ended > Timestamp::EPOCH,
            read_bytes,
            total_bytes,
            problems,
        }),
    })
}

pub(super) fn backup_warnings(
    state: &ClusterMetadata,
    now: Timestamp,
    cores: &[CoreStatus],
) -> Vec<String> {
    let failing = cores.iter().filter(|core| !core.backup_problem.is_empty());
    let mut warnings: Vec<_> =
        failing.map(|core| format!("{} {}", core.name, core.backup_problem)).collect();
    let Some(url) = state.membership.backup_url() else { return warnings };
    for (_, core) in state.membership.staying().filter(|(_, core)| core.backup_url != url) {
        warnings.push(format!(
            "{} does not have the backup URL {url}: give all cores the same section 'backup'",
            core.name
        ));
    }
    if let Some(lag) = state.backup.complete_until(&state.membership).map(|then| now - then)
        && lag > MAX_LAG
    {
        warnings.push(format!(
            "the backup lags by {} s, and the edges keep what it lacks: see the logs of the cores",
            lag.as_secs()
        ));
    }
    if let Some(BackupGap { from, to }) = state.backup.gap.filter(|gap| now - gap.to < Millis::DAY)
    {
        let [from, to] = [from, to].map(rfc3339::format);
        warnings.push(format!(
                "the backup is complete again, but no moment between {from} and {to} can be restored, since the log was too small to hold that time: raise store.max_log_size"
            ));
    }
    warnings.extend(state.backup.verification.problems.first().map(|problem| {
            format!("the last verification of the backup has failed ({problem}): see 'When the backup is damaged' in docs/guides/backup.md")
        }));
    warnings
}
