//! Maps the types of this crate to the messages of `metadata.proto`.

use bytes::Bytes;
use tributary_access::stored::{Field, Stored, messages};
use tributary_access::{stored_enum, stored_field, stored_struct};

use super::audit::{Actor, AuditEvent, AuditLog, AuditOwner, AuditRecord, AuditSection};
use super::backup::{
    BackupChange, BackupGap, BackupState, ShardBackup, UploadedEntries, Verification,
};
use super::ca_rotation::CaChange;
use super::checkpoint::{Checkpoint, Content};
use super::cluster_metadata::{ClusterMetadata, EdgeMember, Placement};
use super::delete_log::DeleteLog;
use super::losses::{DataLoss, LossCause, Losses};
use super::membership::{Departure, Membership, Rebuild, SkippedEntry};
use super::metadata_command::MetadataCommand;
use super::raft_group_id::RaftGroupId;
use super::registrations::{Applicant, Registration, Registrations, Token};
use super::restored::RestoredState;
use super::rollout::{Installation, Rollout, RolloutChange, UpgradeLock};
use super::rule_states::{Evaluator, RuleChange, RuleStates, TenantEvaluators};
use super::settings::{RetentionPolicy, Settings};
use super::sign_outs::SignOuts;

stored_struct!(Checkpoint { entries, term, node, content });
stored_struct!(ClusterMetadata {
    membership,
    tenant_registry,
    registrations,
    rollout,
    rule_files,
    edges,
    placements,
    backup,
    losses,
    audit,
    sign_outs,
    feeds,
    deletes
});
stored_struct!(DeleteLog { first, requests });
stored_struct!(SignOuts { by_user, forgotten as forgotten_ms });
stored_field!(AuditOwner as String, |owner| owner.name().into(), |name| AuditOwner::from_name(
    &name
));
stored_struct!(AuditLog { sections });
stored_struct!(AuditSection { records });
stored_struct!(AuditRecord { id, time as time_ms, actor, event, error });
stored_struct!(Actor { name, address, section });
stored_struct!(AuditEvent { action, tenant, details });
stored_struct!(DataLoss {
    id,
    from as from_ms,
    to as to_ms,
    shards,
    causes,
    edges,
    is_acknowledged,
    tenants
});
stored_struct!(Membership {
    cluster,
    version,
    shards,
    level,
    settings,
    cores,
    departures,
    revoked_keys,
    edges_of_cores,
    skipped_entries,
    generation,
    timelines,
    rebuilds,
    trusted_cas
});
stored_struct!(Rebuild { core, until as until_ms, accepts_loss });
stored_struct!(Settings { max_round_trip, replace_after, certificate_lifetime, retention });
stored_struct!(RetentionPolicy { raw, minutes, hours, exemplars, samples });
stored_struct!(SkippedEntry { shard, index, hash });
stored_struct!(Placement { timeline, entries, voters, learners });
stored_struct!(EdgeMember { name, region, levels, signed_off as signed_off_ms });
stored_struct!(Registrations { tokens, nodes, ended });
stored_struct!(Token {
    is_for_cores,
    name,
    location,
    hosts,
    uses_left,
    expires as expires_ms,
    scope
});
stored_struct!(Registration { key, location, hosts, ca, scope });
stored_struct!(Rollout { latest, nodes });
stored_struct!(Installation { release, is_automatic, lock, failures });
stored_struct!(UpgradeLock { release, until as until_ms });
stored_struct!(Applicant { token, key, is_core, wanted_name, now as now_ms, region, hosts });
stored_struct!(RuleStates { evaluator, states, tenants });
stored_struct!(TenantEvaluators { by_tenant });
stored_struct!(Evaluator { core, epoch });
stored_struct!(BackupState {
    id,
    began as began_ms,
    metadata_uploaded as metadata_ms,
    ca,
    key,
    shards,
    tables_round,
    verification_round,
    verification,
    verified as verified_ms,
    gap
});
stored_struct!(ShardBackup {
    timeline,
    entries,
    complete_until as complete_ms,
    tables_exported as tables_ms,
    tables_core,
    tables_round
});
stored_struct!(BackupGap { from as from_ms, to as to_ms });
stored_struct!(Verification { round, ended as ended_ms, read_bytes, total_bytes, problems });
stored_struct!(UploadedEntries { timeline, first, end, complete_until as complete_ms });
stored_struct!(RestoredState { metadata, rule_states, generation, until as until_ms, is_copy });
stored_enum!(Content in content {} wrapping Metadata, RuleStates);
stored_enum!(MetadataCommand in metadata_command {
    Barrier {},
    JoinEdge { id, member },
    PutFeed { id, feed },
    LogDelete { request },
    SetScope { edge, scope },
    RemoveEdges { ids },
    ExpireEdges { now as now_ms },
    PutCore { id, member },
    DrainCore { id, force },
    JournalSent { id },
    RemoveCore { id },
    ReplaceCore { id },
    Placed { placements },
    ChangeSettings { from, to },
    FinishUpgrade {},
    CreateToken { fingerprint, token, now as now_ms },
    RevokeToken { fingerprint },
    EndRegistration { key, now as now_ms },
    PutRuleFiles { files, expected },
    BeginRebuild { shard, timeline, core, accepts_loss },
    FinishRebuilds { timelines },
    ChangeBackup { id, change },
    AcknowledgeLoss { id },
    Audited { record, command },
    SignOut { user, now as now_ms },
} wrapping ChangeRegistry, Join, ChangeRollout, SkipEntry, RecordLoss, RecordAudit, ChangeCa);
stored_enum!(CaChange in ca_change {
    RotateCa { from, to },
    ConfirmCa { key, ca },
    WithdrawCa { previous, force },
});
stored_enum!(RolloutChange in rollout_change {
    AcquireLock { node, release, now as now_ms },
    Installed { node, release, is_automatic },
    Failed { node, release, reason },
    ForgetFailures {},
});
stored_enum!(BackupChange in backup_change {
    BeginBackup { now as now_ms },
    MetadataUploaded { ca, key, now as now_ms },
    LogUploaded { shards },
    TablesUploaded { shard, tables, skips_log },
    RequestTables { round },
    RequestVerification { round },
} wrapping Verified);
stored_enum!(RuleChange in rule_change {
    PutStates { evaluator, states },
    AssignTenants { replaced, evaluator, tenants },
} wrapping Claim);

stored_field!(MetadataCommand as Bytes, |command| command.encode(), |bytes| Stored::decode(&bytes));
stored_field!(RaftGroupId as u32, |id| id.0, |number| Some(RaftGroupId(number)));
stored_field!(
    Departure as i32,
    |departure| match departure {
        Departure::Draining => messages::Departure::Draining,
        Departure::JournalSent => messages::Departure::JournalSent,
        Departure::Lost => messages::Departure::Lost,
    } as i32,
    |number| Some(match messages::Departure::try_from(number).ok()? {
        messages::Departure::Draining => Departure::Draining,
        messages::Departure::JournalSent => Departure::JournalSent,
        messages::Departure::Lost => Departure::Lost,
    })
);
stored_field!(Losses as Vec<messages::DataLoss>, |losses| losses.0.to_field(), |stored| {
    Field::from_field(stored).map(Losses)
});
stored_field!(
    LossCause as i32,
    |cause| match cause {
        LossCause::IncompleteBackup => messages::LossCause::IncompleteBackup,
        LossCause::PointInTime => messages::LossCause::PointInTime,
        LossCause::MissingBatches => messages::LossCause::MissingBatches,
        LossCause::DamagedJournal => messages::LossCause::DamagedJournal,
        LossCause::SkippedEntry => messages::LossCause::SkippedEntry,
        LossCause::LostMajority => messages::LossCause::LostMajority,
        LossCause::OutsideScope => messages::LossCause::OutsideScope,
    } as i32,
    |number| Some(match messages::LossCause::try_from(number).ok()? {
        messages::LossCause::IncompleteBackup => LossCause::IncompleteBackup,
        messages::LossCause::PointInTime => LossCause::PointInTime,
        messages::LossCause::MissingBatches => LossCause::MissingBatches,
        messages::LossCause::DamagedJournal => LossCause::DamagedJournal,
        messages::LossCause::SkippedEntry => LossCause::SkippedEntry,
        messages::LossCause::LostMajority => LossCause::LostMajority,
        messages::LossCause::OutsideScope => LossCause::OutsideScope,
    })
);
