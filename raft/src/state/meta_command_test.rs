use tributary_proto::link::{CoreMember, Levels};

use super::meta_command::MetaCommand::*;
use super::meta_state::{EdgeMember, MetaState};
use super::roster::{Departure, Roster};
use super::settings::Settings;

fn core(number: u64, zone: char, newest: u32) -> CoreMember {
    let levels = Some(Levels { oldest: 1, newest });
    CoreMember {
        name: format!("core-{number}"),
        zone: zone.into(),
        levels,
        ..CoreMember::default()
    }
}

/// A cluster of level 1 with a core for each letter, which is its zone. The ids begin at 1.
fn cluster(zones: &str) -> MetaState {
    let cores = (1..).zip(zones.chars()).map(|(id, zone)| (id, core(id, zone, 1))).collect();
    let settings = Settings([(Settings::REPLACE_AFTER.into(), 1000)].into());
    MetaState::first(Roster::first(cores, 16, settings))
}

fn report_that_all_has_moved(state: &mut MetaState) {
    for (raft_group, placement) in MetaState::first(state.roster.clone()).placements {
        state.apply(Placed { raft_group, placement }).unwrap();
    }
}

#[test]
fn a_new_disk_replaces_the_old_id_which_never_returns() {
    let mut state = cluster("abc");
    state.apply(PutCore { id: 9, member: core(2, 'b', 1) }).unwrap();
    assert_eq!(state.roster.departures, [(2, Departure::Lost)].into());
    assert!(state.roster.cores.contains_key(&2), "the Raft groups still have it");
    report_that_all_has_moved(&mut state);
    state.apply(PutCore { id: 2, member: core(2, 'b', 1) }).unwrap_err();
    assert_eq!(Vec::from_iter(state.roster.cores.into_keys()), [1, 3, 9]);
}

#[test]
fn a_draining_core_stays_until_its_journal_is_sent() {
    let mut state = cluster("abcd");
    state.apply(DrainCore { id: 4, force: false }).unwrap();
    state.apply(DrainCore { id: 3, force: false }).unwrap_err();
    report_that_all_has_moved(&mut state);
    assert_eq!(state.roster.cores.len(), 4);
    state.apply(JournalSent { id: 4 }).unwrap();
    assert_eq!(state.roster.cores.len(), 3);
}

#[test]
fn a_draining_core_can_lose_its_disk_or_die() {
    for loss in [PutCore { id: 9, member: core(4, 'd', 1) }, ReplaceCore { id: 4 }] {
        let mut state = cluster("abcd");
        state.apply(DrainCore { id: 4, force: false }).unwrap();
        state.apply(loss).unwrap();
        report_that_all_has_moved(&mut state);
        assert!(!state.roster.cores.contains_key(&4));
    }
}

#[test]
fn a_dead_core_is_replaced_only_where_that_is_safe() {
    let refusal = |state: &mut MetaState, id| state.apply(ReplaceCore { id }).unwrap_err();
    assert_eq!(refusal(&mut cluster("aaa"), 1), "fewer than three cores would remain");
    let mut state = cluster("aabbc");
    assert_eq!(refusal(&mut state, 5), "its shards would be in fewer zones");
    state.apply(ReplaceCore { id: 1 }).unwrap();
    assert_eq!(refusal(&mut state, 3), "another core is being replaced");
    report_that_all_has_moved(&mut state);
    state.apply(PutCore { id: 2, member: core(2, 'a', 2) }).unwrap();
    assert_eq!(refusal(&mut state, 3), "an upgrade is under way");
    state.roster.settings = Settings::default();
    assert_eq!(refusal(&mut state, 3), "cluster.replace_after is off");
}

#[test]
fn the_level_rises_once_all_nodes_read_it_and_then_keeps_old_builds_out() {
    let mut state = cluster("aa");
    let put = |id, newest| PutCore { id, member: core(id, 'a', newest) };
    let edge = |oldest, newest| {
        let member = EdgeMember {
            name: "edge/x".into(),
            region: String::new(),
            levels: Levels { oldest, newest },
        };
        JoinEdge { id: "07".into(), member }
    };
    assert!(state.apply(edge(2, 3)).unwrap_err().contains("too new"));
    for command in [edge(1, 1), put(1, 2), put(2, 2), put(2, 1)] {
        state.apply(command).unwrap();
    }
    assert!(state.apply(FinishUpgrade).unwrap_err().contains(": core-2, edge/x."));
    for command in [edge(1, 2), put(2, 2), FinishUpgrade] {
        state.apply(command).unwrap();
    }
    assert_eq!(state.roster.level, 2);
    for command in [edge(1, 1), put(2, 1), put(3, 1)] {
        assert!(state.apply(command).unwrap_err().contains("too old"));
    }
}
