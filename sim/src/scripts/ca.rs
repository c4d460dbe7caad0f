//! The CA is rotated while nodes are down.

use std::time::Duration;

use tokio::time::sleep;
use tributary_core::CoreHandle;

use super::steps::until;
use crate::cluster::{CoreNode, Cores, EdgeNode};
use crate::traffic::plain_request;

pub(super) async fn a_rotation_outlasts_its_core_and_waits_for_an_edge(cores: &Cores) {
    let [first, second, ..] = &cores.all;
    let status = |core: &CoreNode| core.handle().control.ca.status().expect("it has a CA");
    let edge = EdgeNode::start(1, "north", cores).await;
    edge.send(plain_request(&["cart".into()])).await;
    edge.machine.lose_power();
    let old = status(second).certificate;

    // Usually the first core is then the only one with the new private key.
    let rotate = |core: CoreHandle| async move { core.control.ca.rotate().await.is_ok() };
    assert_eq!(first.machine.call(rotate).await, Some(true));
    first.machine.lose_power();
    while status(second).certificate == old {
        sleep(Duration::from_secs(5)).await;
        second.machine.call(rotate).await;
    }
    first.start().await;
    until(|| status(second).waiting_for.len() == 1).await;
    let withdraw = |core: CoreHandle| async move { core.control.ca.withdraw(false).await };
    assert!(matches!(cores.call(withdraw).await, Some(Err(_))));

    edge.machine.come_up();
    until(|| status(second).waiting_for.is_empty()).await;
    cores.retry(withdraw).await;
    until(|| cores.in_use().all(|core| !status(core).certificate.contains(&old))).await;
    edge.send(plain_request(&["cart".into()])).await;
    cores.await_calls("cart", 2).await;
}
