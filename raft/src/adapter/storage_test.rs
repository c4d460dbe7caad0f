//! openraft's storage suite, against our log and state machine.
//!
//! The replica is one of metadata, since a shard applies only entries that are in its log, and the
//! suite applies others. The cases are listed one by one, because three cannot apply:
//!
//! - `snapshot_meta` expects that a snapshot ends at the last applied entry. Ours ends at the last
//!   entry that may be purged, on purpose: see `machine`.
//! - `transfer_snapshot` installs a snapshot. Ours have no data, and a replica is copied while
//!   openraft does not run.
//! - `get_initial_state_re_apply_committed` returns before its assertions unless the log stores
//!   what `save_committed` gives it. That is optional, and our log does not.

use std::sync::Arc;

use openraft::StorageError;
use openraft::storage::RaftLogStorageExt;
use openraft::testing::blank_ent;
use openraft::testing::log::{StoreBuilder, Suite};
use tokio::sync::watch;
use tributary_runtime::Shutdown;

use crate::adapter::activity::Activity;
use crate::adapter::log::RaftLog;
use crate::adapter::machine::Machine;
use crate::adapter::test_member::TestMember;
use crate::adapter::types::{StoredMembers, TypeConfig};

/// Keeps the state machine from being shut down.
type Guard = watch::Sender<bool>;
type Cases = Suite<TypeConfig, RaftLog, Machine, Storage, Guard>;

/// Builds a log that has this number of blank entries of term 0, and an empty state machine.
struct Storage {
    entries: u64,
}

impl StoreBuilder<TypeConfig, RaftLog, Machine, Guard> for Storage {
    async fn build(&self) -> Result<(Guard, RaftLog, Machine), StorageError<TypeConfig>> {
        let members = StoredMembers::default();
        let member = TestMember::new(1, &members).await;
        let replica = member.replica().await;
        let opened = replica.state().unwrap();
        let activity = Arc::new(Activity::default());
        let mut log =
            RaftLog::open(&member.node, replica.clone(), opened, activity.clone()).await.unwrap();
        for index in 0..self.entries {
            log.blocking_append([blank_ent::<TypeConfig>(0, 0, index)]).await?;
        }
        let (guard, shutdown) = Shutdown::channel();
        Ok((guard, log.clone(), Machine { replica, log, members, activity, shutdown }))
    }
}

/// Declares a test for each case. Some cases begin their logs at index 1 or 2, which openraft
/// itself never does, and which our log rejects as a gap. They get the entries in front of that.
macro_rules! cases {
    (first index $first:literal: $($case:ident),+ $(,)?) => {$(
        #[tokio::test(start_paused = true)]
        async fn $case() {
            let (_guard, log, machine) = Storage { entries: $first }.build().await.unwrap();
            Box::pin(Cases::$case(log, machine)).await.unwrap();
        }
    )+};
}

cases! { first index 0:
    last_membership_in_log_initial,
    get_membership_initial,
    get_membership_from_empty_log_and_sm,
    get_initial_state_without_init,
    get_initial_state_membership_from_empty_log_and_sm,
    get_initial_state_membership_from_log_insm_is_smaller,
    get_initial_state_with_state,
    get_initial_state_last_log_gt_sm,
    get_initial_state_log_ids,
    save_vote,
    get_log_entries,
    limited_get_log_entries,
    leader_bounded_stream,
    entries_stream,
    try_get_log_entry,
    log_reader_reads_new_entries,
    initial_logs,
    get_log_state,
    get_log_id,
    last_id_in_log,
    last_applied_state,
    purge_logs_upto_0,
    purge_logs_upto_5,
    purge_logs_upto_20,
    delete_logs_after_11,
    delete_logs_after_5,
    delete_logs_after_0,
    delete_logs_after_none,
    append_to_log,
    snapshot_meta_optional,
    apply_single,
    apply_multiple,
}

cases! { first index 1:
    last_membership_in_log,
    last_membership_in_log_multi_step,
    get_membership_from_log_and_empty_sm,
    get_membership_from_log_le_sm_last_applied,
    get_membership_from_log_gt_sm_last_applied_1,
    get_membership_from_log_gt_sm_last_applied_2,
    get_initial_state_membership_from_sm_inlog_is_smaller,
    get_initial_state_last_log_lt_sm_past_snapshot,
    get_initial_state_sm_lt_purged,
}

cases! { first index 2:
    get_initial_state_last_log_lt_sm,
    get_initial_state_inverted_log_order,
    get_initial_state_conflict_at_same_index,
}

#[tokio::test(start_paused = true)]
async fn entry_that_does_not_continue_the_log_is_rejected() {
    let (_guard, mut log, _) = Storage { entries: 2 }.build().await.unwrap();
    for indexes in [[1, 2], [3, 4], [2, 4]] {
        let entries = indexes.map(|index| blank_ent::<TypeConfig>(1, 0, index));
        let error = log.blocking_append(entries).await.unwrap_err();
        assert!(error.to_string().contains("does not continue the log"), "{error}");
        assert_eq!(log.index().next(), 2);
    }
}
