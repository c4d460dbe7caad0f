//! Scripts: fixed sequences of events, for situations that the scenario would seldom meet, or whose
//! outcome it cannot judge.
//!
//! Each begins with a healthy cluster. With the usual number of shards, they have the batches 1
//! to 3. Raft's safety is checked meanwhile, as in the scenario.

mod backups;
mod ca;
mod changes;
mod clocks;
mod copies;
mod edges;
mod evaluators;
mod faults;
mod gray;
mod months;
mod networks;
mod rollbacks;
mod sampling;
mod sites;
mod span_names;
mod steps;
mod stolen;
mod survivors;

use std::time::Duration;

use futures::future::LocalBoxFuture;
use tokio::time::{sleep, timeout};

use crate::cluster::Cores;
use crate::invariants::{Violation, violated};
use crate::plan::{Fault, Plan};
use crate::trace::Trace;

/// How long a script may wait for what it expects.
const LONGEST: Duration = Duration::from_secs(200);

pub struct Script {
    pub name: &'static str,
    pub(crate) plan: fn() -> Plan,
    steps: fn(&Cores) -> LocalBoxFuture<'_, ()>,
}

/// Lists the scripts, each with the fields in which its plan differs from [`Plan::calm`].
macro_rules! scripts {
    ($($file:ident::$name:ident { $($field:ident: $value:expr),* })*) => {
        &[$(Script {
            name: stringify!($name),
            plan: || Plan { $($field: $value,)* ..Plan::calm() },
            steps: |cores| Box::pin($file::$name(cores)),
        }),*]
    };
}

pub static SCRIPTS: &[Script] = scripts! {
    months::months_pass_and_the_backup_has_what_has_not_expired { shards: 1, backup_every_s: 3, retention: Some(months::RETENTION), duration: months::LENGTH }
    backups::a_new_leader_that_has_copied_its_shard_leaves_no_gap_in_the_backup { backup_every_s: 10, entries_kept: 0, head_bytes: 0 }
    backups::old_cores_that_still_run_are_fenced_off_by_a_restore { backup_every_s: 10 }
    backups::a_rebuild_that_another_core_has_finished_leaves_no_second_leader { backup_every_s: 1, duration: LONGEST.saturating_mul(3) }
    changes::one_core_grows_to_four_and_is_drained { cores: 1, entries_kept: 0 }
    changes::a_core_with_a_new_disk_replaces_itself {}
    changes::a_dead_core_is_replaced_and_returns_under_a_new_id { cores: 4, replace_after_s: 10 }
    changes::a_core_is_replaced_before_it_knows_that_it_has_joined { replace_after_s: 10 }
    changes::a_core_is_not_removed_while_it_runs_or_is_needed {}
    changes::all_cores_get_new_addresses_at_once {}
    changes::planned_changes_pause_writes_for_less_than_a_second { cores: 4 }
    changes::a_build_that_does_not_read_the_level_joins_nothing {}
    changes::a_copied_folder_does_not_start {}
    changes::a_join_survives_power_losses_of_both_sides { cores: 1 }
    changes::a_drain_waits_until_the_built_in_edge_has_sent_everything { cores: 4 }
    copies::distant_cores_replicate_64_shards_within_30_seconds { cores: 1, shards: 64, latency: Duration::from_millis(140) }
    copies::a_stop_keeps_the_entries_that_a_member_lacks {}
    copies::a_core_catches_up_from_the_log_although_all_leaders_have_restarted { entries_kept: 0, head_bytes: 0, keeps_missed_entries: true }
    copies::a_copy_keeps_to_its_rate { cores: 1, entries_kept: 0, copy_bytes_per_second: 100 }
    copies::the_leaders_share_an_aggregation_unless_they_fail { shares_queries: true }
    copies::a_busy_shard_is_copied_without_beginning_again { entries_kept: 0, head_bytes: 0 }
    copies::a_core_that_missed_purged_metadata_follows_again { entries_kept: 20 }
    copies::a_core_that_lags_in_one_shard_answers_for_the_others {}
    edges::a_flush_for_many_shards_takes_a_few_requests { cores: 1, shards: 64 }
    edges::requests_that_two_edges_count_are_noticed { shards: 1, dedup_window: Duration::from_secs(600) }
    edges::one_server_of_an_ha_pair_counts_at_a_time_and_none_is_missed { shards: 1, duration: LONGEST }
    edges::remote_write_does_not_wait_for_the_edge_of_a_lost_disk { shards: 1, faults: [(Fault::Rules, 1)].into() }
    evaluators::each_tenants_rules_run_once_while_cores_fail_and_return { cores: 4, shards: 2, duration: LONGEST.saturating_mul(2) }
    evaluators::distance_does_not_add_up_for_independent_rules { cores: 6, shards: 8, latency: evaluators::DISTANCE, duration: LONGEST }
    evaluators::the_watchdog_stops_while_another_core_reaches_no_alertmanager { shards: 1, builtin_alerts: Some(gray::WATCHDOG), duration: LONGEST.saturating_mul(4) }
    clocks::alerts_go_on_when_the_evaluators_clock_is_behind { duration: LONGEST }
    clocks::one_clock_that_is_ahead_moves_no_time_even_without_a_third_core {}
    clocks::rules_and_watermarks_return_after_all_clocks_were_ahead { cores: 1, shards: 2, duration: LONGEST }
    clocks::samples_are_stored_although_the_clock_of_the_edges_core_is_behind {}
    clocks::samples_that_a_wrong_edge_has_acknowledged_are_a_recorded_loss { cores: 1, shards: 1 }
    clocks::an_edge_whose_clock_was_ahead_is_late_once_it_is_cut_off { cores: 1, shards: 2, duration: LONGEST }
    clocks::an_edge_that_boots_in_1970_loses_nothing { cores: 1, shards: 2 }
    networks::an_edge_falls_back_to_tcp_and_returns_to_quic { duration: LONGEST }
    networks::a_backlog_takes_few_round_trips_over_quic { cores: 1, shards: 1, latency: Duration::from_millis(350), duration: LONGEST.saturating_mul(2) }
    networks::a_backlog_takes_few_round_trips_although_the_clock_is_ahead { shards: 1, latency: Duration::from_millis(100), duration: LONGEST.saturating_mul(2) }
    networks::a_backlog_takes_few_round_trips_over_tcp { cores: 1, shards: 1, latency: Duration::from_millis(350), duration: LONGEST.saturating_mul(2) }
    gray::a_third_core_relays_around_a_broken_link { duration: LONGEST }
    gray::a_core_whose_links_all_lose_packets_gives_up_its_work { duration: LONGEST }
    gray::a_core_that_is_heard_only_now_and_then_gives_up_its_work { duration: LONGEST }
    gray::a_core_that_misses_many_packets_gives_up_its_work { duration: LONGEST }
    gray::a_core_with_a_slow_disk_gives_up_its_work_and_gets_it_back { duration: LONGEST }
    gray::an_edge_that_reaches_only_a_slow_core_is_served {}
    gray::equally_slow_disks_move_no_leadership { duration: LONGEST }
    gray::the_watchdog_stops_while_a_shard_is_unavailable { shards: 1, builtin_alerts: Some(gray::WATCHDOG), duration: LONGEST.saturating_mul(3) }
    stolen::a_stolen_edge_harms_no_other_tenant { shards: 4, cores: 4, duration: LONGEST.saturating_mul(4) }
    stolen::a_stolen_edge_writes_into_no_other_region { shards: 4, cores: 4, duration: LONGEST.saturating_mul(4) }
    stolen::a_narrowed_scope_drops_only_rows_outside_it_and_records_them { shards: 2 }
    sites::random_partitions_disturb_no_other_site_and_the_past_heals { shards: 2, duration: LONGEST.saturating_mul(5) }
    sites::a_site_that_is_cut_off_notifies_until_the_cores_take_over { cores: 1, shards: 2, has_local_copies: true, duration: LONGEST.saturating_mul(5) }
    sites::a_local_copy_fails_alone_and_applies_deletes { cores: 1, shards: 2, has_local_copies: true, duration: LONGEST }
    rollbacks::a_reverted_core_cannot_undo_a_change {}
    rollbacks::a_core_reverted_to_when_it_was_alone_rejoins { cores: 1 }
    rollbacks::cores_that_are_all_reverted_go_on {}
    rollbacks::replicas_that_differ_are_reported {}
    faults::a_leader_that_lost_the_end_of_its_log_does_not_lead_on {}
    faults::an_isolated_leader_neither_answers_queries_nor_applies_its_entries {}
    faults::flipped_bits_cost_no_replica {}
    faults::a_replica_whose_vote_or_members_are_damaged_is_copied {}
    faults::a_core_that_was_partitioned_deposes_no_leader {}
    faults::a_leadership_transfer_that_is_lost_ends_in_an_election {}
    faults::nearly_full_disks_refuse_batches_and_take_everything_else {}
    faults::an_edge_delivers_to_the_other_shards_while_one_has_no_quorum {}
    faults::a_leader_whose_log_or_tables_fail_gives_up_leadership { head_bytes: 0 }
    faults::an_entry_that_panics_stops_only_its_shard_until_it_is_skipped {}
    sampling::traces_stay_whole_when_an_edge_and_the_relay_lose_power {}
    ca::a_rotation_outlasts_its_core_and_waits_for_an_edge { shards: 2, duration: LONGEST }
    span_names::templates_are_learned_although_the_leader_and_an_edge_lose_power { shards: 2, duration: LONGEST }
    span_names::a_service_at_the_limit_costs_no_other_one_a_name_and_nor_does_a_restart { cores: 1, shards: 2 }
    survivors::one_survivor_goes_on_and_the_old_cores_are_refused {}
    survivors::a_survivor_loses_power_again_and_again_while_it_goes_on { duration: LONGEST }
    survivors::two_survivors_of_four_rebuild_the_shards_that_each_has { cores: 4 }
    survivors::the_backup_makes_up_for_what_a_survivor_has_missed { backup_every_s: 3 }
    survivors::what_a_survivor_has_missed_is_a_loss_until_it_is_acknowledged { shards: 2 }
};

impl Script {
    pub(crate) async fn run(&self, trace: Trace) -> Result<(), Violation> {
        let cores = Cores::start((self.plan)(), trace).await;
        let steps = async {
            if cores.surroundings.plan.shards == Plan::calm().shards {
                cores.send(1..=3).await;
                cores.agree_on(3).await;
            }
            // The leaderships spread over the cores once the copies are over.
            sleep(Duration::from_secs(10)).await;
            (self.steps)(&cores).await;
        };
        let longest = LONGEST + cores.surroundings.plan.duration;
        let ended = timeout(longest, steps).await;
        cores.surroundings.observed.check()?;
        ended.or_else(|_| violated("the script ends", format!("it still waits after {longest:?}")))
    }
}
