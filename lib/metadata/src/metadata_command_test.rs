use tributary_access::{Fingerprint, RegistryChange, TenantSpec};
use tributary_model::{Duration, Tenant};
use tributary_proto::link::{CoreMember, Levels};
use tributary_time::Timestamp;

use super::cluster_metadata::{ClusterMetadata, EdgeMember};
use super::membership::{Departure, Membership, ReplaceRejection};
use super::metadata_command::MetadataCommand;
use super::metadata_command::MetadataCommand::*;
use super::registrations::{Applicant, Token};
use super::settings::Settings;

fn at(ms: i64) -> Timestamp {
    Timestamp::from_ms(ms)
}

fn core(number: u64, zone: char, newest: u32) -> CoreMember {
    let levels = Some(Levels { oldest: 1, newest });
    CoreMember {
        name: format!("core-{number}"),
        zone: zone.into(),
        key: format!("key-{number}"),
        levels,
        ..CoreMember::default()
    }
}

/// A cluster of level 1 with a core for each letter, which is its zone. The ids begin at 1.
fn cluster(zones: &str) -> ClusterMetadata {
    let cores = (1..).zip(zones.chars()).map(|(id, zone)| (id, core(id, zone, 1))).collect();
    ClusterMetadata::first(Membership {
        cores,
        ..Membership::first(1, core(1, 'a', 1), 16, Settings::default())
    })
}

fn report_that_all_has_moved(state: &mut ClusterMetadata) {
    state
        .apply(Placed { placements: ClusterMetadata::first(state.membership.clone()).placements })
        .unwrap();
}

#[test]
fn edges_learn_the_retention_of_each_tenant_with_the_tenant_registry() {
    let mut state = cluster("a");
    let shop = Tenant::new("shop").unwrap();
    let mut spec = Box::<TenantSpec>::default();
    spec.retention.samples_ms = Some(Duration::days(2).as_ms());
    state.apply(ChangeRegistry(RegistryChange::PutTenant { name: shop.clone(), spec })).unwrap();
    let before = state.tenant_registry.for_edge(None);
    assert_eq!(before.sample_retention(&Tenant::default()), Duration::days(400).get());

    let from = Settings::default();
    let mut to = from;
    to.retention.samples = Duration::days(7);
    for _ in 0..2 {
        state.apply(ChangeSettings { from, to }).unwrap();
    }
    let after = state.tenant_registry.for_edge(None);
    assert_eq!(after.version, before.version + 1);
    assert_eq!(after.sample_retention(&Tenant::default()), Duration::days(7).get());
    assert_eq!(after.delta_retention(&shop), Duration::days(400).get());
    assert_eq!(after.sample_retention(&shop), Duration::days(2).get());
}

#[test]
fn a_new_disk_replaces_the_old_id_which_never_returns() {
    let mut state = cluster("abc");
    state.apply(PutCore { id: 9, member: core(2, 'b', 1) }).unwrap();
    assert_eq!(state.membership.departures, [(2, Departure::Lost)].into());
    assert!(state.membership.cores.contains_key(&2), "the Raft groups still have it");
    report_that_all_has_moved(&mut state);
    state.apply(PutCore { id: 2, member: core(2, 'b', 1) }).unwrap_err();
    assert_eq!(state.membership.cores.into_keys().collect::<Vec<_>>(), [1, 3, 9]);
}

#[test]
fn a_draining_core_stays_until_its_journal_is_sent() {
    let mut state = cluster("abcd");
    state.apply(DrainCore { id: 4, force: false }).unwrap();
    state.apply(DrainCore { id: 3, force: false }).unwrap_err();
    report_that_all_has_moved(&mut state);
    assert_eq!(state.membership.cores.len(), 4);
    state.apply(JournalSent { id: 4 }).unwrap();
    assert_eq!(state.membership.cores.len(), 3);
}

#[test]
fn a_draining_core_can_lose_its_disk_or_die() {
    for loss in [PutCore { id: 9, member: core(4, 'd', 1) }, ReplaceCore { id: 4 }] {
        let mut state = cluster("abcd");
        state.apply(DrainCore { id: 4, force: false }).unwrap();
        state.apply(loss).unwrap();
        report_that_all_has_moved(&mut state);
        assert!(!state.membership.cores.contains_key(&4));
    }
}

#[test]
fn a_dead_core_is_replaced_only_where_that_is_safe() {
    let refusal =
        |state: &mut ClusterMetadata, id| state.apply(ReplaceCore { id }).unwrap_err().to_string();
    assert_eq!(refusal(&mut cluster("aaa"), 1), "fewer than three cores would remain");
    let mut state = cluster("aabbc");
    assert_eq!(refusal(&mut state, 5), "its shards would be in fewer zones");
    state.apply(ReplaceCore { id: 1 }).unwrap();
    assert_eq!(refusal(&mut state, 3), "another core is being replaced");
    report_that_all_has_moved(&mut state);
    state.apply(PutCore { id: 2, member: core(2, 'a', 2) }).unwrap();
    assert_eq!(refusal(&mut state, 3), "an upgrade is under way");
    for (id, zone) in [(3, 'b'), (4, 'b'), (5, 'c')] {
        state.apply(PutCore { id, member: core(id, zone, 2) }).unwrap();
    }
    assert_eq!(state.may_replace(3, |_| true), Ok(()), "the upgrade need not be finished");
    state.membership.settings.replace_after = tributary_model::Duration::ZERO;
    assert_eq!(refusal(&mut state, 3), "cluster.replace_after is off");
}

#[test]
fn two_dead_cores_of_one_zone_are_replaced_only_if_it_has_a_third() {
    let is_up = |id| id > 2;
    assert_eq!(cluster("aabbcc").may_replace(1, is_up), Err(ReplaceRejection::FewerZones));
    let mut state = cluster("aaabbbccc");
    state.apply(ReplaceCore { id: 1 }).unwrap();
    assert_eq!(
        state.may_replace(2, is_up),
        Ok(()),
        "it is the successor of the first in some shards"
    );
    state.apply(DrainCore { id: 1, force: true }).unwrap_err();
}

#[test]
fn the_level_rises_once_all_cores_read_it_and_then_keeps_only_old_cores_out() {
    let mut state = cluster("aa");
    let put = |id, newest| PutCore { id, member: core(id, 'a', newest) };
    let edge = |oldest, newest| {
        let member = EdgeMember {
            name: "edge/x".parse().unwrap(),
            region: String::new(),
            levels: Levels { oldest, newest },
            signed_off: None,
        };
        JoinEdge { id: "07".into(), member }
    };
    assert!(state.apply(edge(2, 3)).unwrap_err().to_string().contains("too new"));
    for command in [edge(1, 1), put(1, 2), put(2, 2), put(2, 1)] {
        state.apply(command).unwrap();
    }
    assert!(state.apply(FinishUpgrade).unwrap_err().to_string().contains(": core-2."));
    for command in [put(2, 2), FinishUpgrade, edge(1, 2), edge(1, 1)] {
        state.apply(command).unwrap();
    }
    assert_eq!(state.membership.level, 2);
    for command in [edge(0, 0), put(2, 1), put(3, 1)] {
        assert!(state.apply(command).unwrap_err().to_string().contains("too old"));
    }
}

/// Adds a token that expires at the time 10.
fn create_token(secret: &str, token: Token) -> MetadataCommand {
    CreateToken {
        fingerprint: Fingerprint::digest(secret),
        token: Token { expires: at(10), ..token },
        now: at(0),
    }
}

fn applicant(secret: &str, key: &str) -> Applicant {
    let token = Fingerprint::digest(secret);
    Applicant {
        token,
        key: key.into(),
        is_core: false,
        wanted_name: "host".into(),
        now: at(9),
        region: "wish".into(),
        hosts: vec!["wish".into()],
    }
}

#[test]
fn a_token_admits_as_many_keys_as_it_allows_each_under_a_free_name() {
    let mut state = cluster("a");
    let create =
        create_token("t", Token { uses_left: 2, location: "eu".into(), ..Token::default() });
    state.apply(create.clone()).unwrap();
    for (wrong, reason) in [
        (applicant("other", "k1"), "unknown"),
        (Applicant { now: at(10), ..applicant("t", "k1") }, "expired"),
        (Applicant { is_core: true, ..applicant("t", "k1") }, "other role"),
    ] {
        assert!(state.apply(Join(wrong)).unwrap_err().to_string().contains(reason), "{reason}");
    }
    for key in ["k1", "k1", "k2", "k1"] {
        state.apply(Join(applicant("t", key))).unwrap();
    }
    state.apply(create).unwrap();
    assert!(state.apply(Join(applicant("t", "k3"))).unwrap_err().to_string().contains("used up"));
    assert_eq!(
        state.registrations.nodes.keys().map(ToString::to_string).collect::<Vec<_>>(),
        ["core/core-1", "edge/host", "edge/host-k2"]
    );
    assert_eq!(state.registrations.nodes[&"edge/host".parse().unwrap()].location, "eu");
}

#[test]
fn only_a_token_for_any_region_lets_an_edge_name_its_region_and_hosts() {
    for (location, region, hosts) in [("eu", "eu", vec![]), ("*", "wish", vec!["wish"])] {
        let mut state = cluster("a");
        let token = Token { uses_left: 1, location: location.into(), ..Token::default() };
        state.apply(create_token("t", token)).unwrap();
        state.apply(Join(applicant("t", "k1"))).unwrap();
        let (_, edge) = state.registrations.for_key("k1").unwrap();
        assert!(edge.location == region && edge.hosts == hosts, "{edge:?}");
    }
}

#[test]
fn only_an_edge_that_has_signed_off_expires_and_it_can_join_again() {
    let mut state = cluster("a");
    let name = "edge/host".parse().unwrap();
    let report = |id: &str, signed_off_ms: Option<i64>| {
        let name = "edge/host".parse().unwrap();
        let levels = Levels { oldest: 1, newest: 1 };
        let signed_off = signed_off_ms.map(at);
        let member = EdgeMember { name, region: String::new(), levels, signed_off };
        JoinEdge { id: id.into(), member }
    };
    let expire = |now_ms| ExpireEdges { now: at(now_ms) + EdgeMember::EXPIRES_AFTER };
    let mut ids_after = |commands: Vec<MetadataCommand>| {
        for command in commands {
            state.apply(command).unwrap();
        }
        let ids = state.edges.keys().cloned().collect::<Vec<_>>().join(" ");
        (ids, state.registrations.nodes.contains_key(&name))
    };
    let token = create_token("t", Token { uses_left: 2, ..Token::default() });
    let join = Join(applicant("t", "k"));
    let restarted = vec![token, join.clone(), report("01", Some(5)), report("01", None), expire(9)];
    assert_eq!(ids_after(restarted), ("01".into(), true));
    let new_folder = vec![report("01", Some(5)), report("02", None), report("02", Some(7))];
    assert_eq!(ids_after(new_folder), ("02".into(), true));
    assert_eq!(ids_after(vec![expire(6)]), ("02".into(), true));
    assert_eq!(ids_after(vec![expire(7)]), (String::new(), false));
    assert_eq!(ids_after(vec![join, report("02", None)]), ("02".into(), true));
}

#[test]
fn a_node_whose_name_was_given_to_another_stays_out() {
    let mut state = cluster("ab");
    for (is_core, name, old_key) in [(false, "eu", "k"), (true, "core-2", "key-2")] {
        let token = Token {
            is_for_cores: is_core,
            name: Some(name.into()),
            uses_left: 9,
            ..Token::default()
        };
        state.apply(create_token(name, token)).unwrap();
        let join = |key| Join(Applicant { is_core, ..applicant(name, key) });
        state.apply(join(old_key)).unwrap();
        state.apply(join(name)).unwrap();
        assert!(
            state.apply(join(old_key)).unwrap_err().to_string().contains("was removed"),
            "{name}"
        );
    }
}

#[test]
fn only_an_operator_ends_the_registration_of_a_core() {
    let mut state = cluster("abcdef");
    for command in [
        ReplaceCore { id: 4 },
        RemoveCore { id: 5 },
        DrainCore { id: 6, force: false },
        JournalSent { id: 6 },
    ] {
        state.apply(command).unwrap();
    }
    report_that_all_has_moved(&mut state);
    let returns = [4, 5, 6]
        .map(|old| state.apply(PutCore { id: 10 + old, member: core(old, 'x', 1) }).is_ok());
    assert_eq!(returns, [true, false, false]);
}
