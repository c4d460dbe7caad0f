//! Cores join, leave, move and are replaced.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tributary_disk::Files;
use tributary_metadata::Rejection;
use tributary_proto::link::{Levels, RequestKind};
use tributary_raft::ChangeError;
use tributary_store::View;

use super::steps::{raft_group_of, until};
use crate::cluster::{Cores, Exit, Outage};

pub(super) async fn one_core_grows_to_four_and_is_drained(cores: &Cores) {
    let [first, ..] = &cores.all;
    for core in &cores.all[1..4] {
        cores.add(core).await;
    }
    cores.send(4..=6).await;
    let drained =
        first.machine.call(|core| async move { core.control.cores.drain("core-1", false).await });
    drained.await.expect("it runs").expect("three cores remain");
    cores.send(7..=9).await;
    assert_eq!(first.machine.await_exit().await, Exit::Ended);
    cores.agree_on(9).await;
}

pub(super) async fn a_core_with_a_new_disk_replaces_itself(cores: &Cores) {
    let [_, second, _, fourth, ..] = &cores.all;
    second.machine.lose_power();
    second.copy_identity_to(fourth).await;
    cores.add(second).await;
    cores.send(4..=6).await;
    cores.agree_on(6).await;
    second.machine.go_down(Outage::Stop).await;
    fourth.is_refused("has replaced this one").await;
}

pub(super) async fn a_dead_core_is_replaced_and_returns_under_a_new_id(cores: &Cores) {
    let [_, second, ..] = &cores.all;
    let old_id = second.id();
    second.machine.lose_power();
    cores.await_status(|status| status.cores.len() == 3).await;
    second.machine.come_up();
    cores.agree_on(3).await;
    assert_ne!(second.id(), old_id);
}

pub(super) async fn a_core_is_replaced_before_it_knows_that_it_has_joined(cores: &Cores) {
    let [first, _, _, fourth, ..] = &cores.all;
    let id_of_fourth = || first.handle().cluster.membership().id_of("core-4");
    cores.install(fourth, Some(cores.token_for("core-4", true).await)).await;
    while id_of_fourth().is_none() {
        sleep(Duration::from_micros(100)).await;
    }
    fourth.machine.lose_power();
    let old_id = id_of_fourth();
    until(|| id_of_fourth().is_none()).await;
    fourth.start().await;
    cores.agree_on(3).await;
    assert_ne!(Some(fourth.id()), old_id);
}

pub(super) async fn a_core_is_not_removed_while_it_runs_or_is_needed(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    let remove =
        || first.machine.call(|core| async move { core.control.cores.remove("core-2").await });
    assert!(matches!(remove().await, Some(Err(ChangeError::Refused(Rejection::CoreRunning(_))))));
    second.machine.lose_power();
    third.machine.lose_power();
    sleep(Duration::from_secs(5)).await;
    assert!(matches!(
        remove().await,
        Some(Err(ChangeError::Refused(Rejection::NeededForQuorum { .. })))
    ));
}

pub(super) async fn all_cores_get_new_addresses_at_once(cores: &Cores) {
    for core in cores.in_use() {
        core.machine.lose_power();
        core.setup.config.lock().address.set_port(7000);
    }
    cores.update_peers();
    for core in cores.in_use() {
        core.machine.come_up();
    }
    cores.send(4..=4).await;
    cores.agree_on(4).await;
    cores
        .await_status(|status| status.cores.iter().all(|core| core.address.ends_with(":7000")))
        .await;
}

pub(super) async fn planned_changes_pause_writes_for_less_than_a_second(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    let is_done = Cell::new(false);
    let change = async {
        second.machine.go_down(Outage::Stop).await;
        second.start().await;
        until(|| first.leaders().contains(&Some(second.id()))).await;
        let drained = first
            .machine
            .call(|core| async move { core.control.cores.drain("core-3", false).await });
        drained.await.expect("it runs").expect("three cores remain");
        third.machine.await_exit().await;
        is_done.set(true);
    };
    let write = async {
        for seq in (4..).take_while(|_| !is_done.get()) {
            let began = Instant::now();
            cores.send(seq..=seq).await;
            assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
        }
    };
    tokio::join!(change, write);
}

pub(super) async fn a_build_that_does_not_read_the_level_joins_nothing(cores: &Cores) {
    let [first, _, third, fourth, ..] = &cores.all;
    third.machine.go_down(Outage::Stop).await;
    let token = cores.token_for("core-4", true).await;
    fourth.setup.config.lock().token = Some(token);
    let newest = Levels::SUPPORTED.newest;
    for (level, fault) in [(newest - 1, "too old"), (newest + 1, "too new")] {
        for core in [third, fourth] {
            core.setup.config.lock().levels = Levels { oldest: level, newest: level };
            core.is_refused(fault).await;
        }
    }
    assert_eq!(first.handle().cluster.membership().cores.len(), 3);
}

pub(super) async fn a_copied_folder_does_not_start(cores: &Cores) {
    let [first, second, _, fourth, ..] = &cores.all;
    first.copy_identity_to(fourth).await;
    fourth.is_refused("another process runs as this core").await;
    let disk = || fourth.machine.disk.reopen();
    second.copy_files_to(fourth, &["IDENTITY"]).await;
    fourth.is_refused("belongs to core-1").await;
    disk().remove("NODE").await.expect("the disk is sound");
    fourth.is_refused("damaged or missing").await;
    disk().remove("META").await.expect("the disk is sound");
    fourth.is_refused("a core named core-2 is running").await;
}

pub(super) async fn a_join_survives_power_losses_of_both_sides(cores: &Cores) {
    let [first, second, third, ..] = &cores.all;
    cores.install(second, Some(cores.token_for("core-2", true).await)).await;
    // The token is used up before the new core has saved its credentials.
    while !first.handle().control.tokens.list().is_empty() {
        sleep(Duration::from_millis(1)).await;
    }
    second.machine.lose_power();
    second.start().await;
    // Some of these appends are the first half of a change of the voters.
    for _ in 0..12 {
        for _ in 0..4 {
            second.setup.appended.notified().await;
        }
        first.machine.lose_power();
        first.start().await;
    }
    cores.add(third).await;
    cores.agree_on(3).await;
}

pub(super) async fn a_drain_waits_until_the_built_in_edge_has_sent_everything(cores: &Cores) {
    let [first, _, _, fourth, ..] = &cores.all;
    let edge = fourth.handle().edge.id();
    cores.lose(|_, request| {
        raft_group_of(request) == Some(0)
            || matches!(request, RequestKind::Forward(entry) if entry.raft_group == 0)
    });
    let drained =
        first.machine.call(|core| async move { core.control.cores.drain("core-4", false).await });
    drained.await.expect("it runs").expect("three cores remain");
    sleep(Duration::from_secs(40)).await;
    cores.lose(|_, _| false);
    assert_eq!(fourth.machine.await_exit().await, Exit::Ended);
    cores.agree_on(3).await;
    let is_open =
        |view: &View| view.completeness().live.iter().any(|(producer, _)| producer.edge == edge);
    assert!(!first.handle().cluster.store().views().iter().any(is_open));
}
