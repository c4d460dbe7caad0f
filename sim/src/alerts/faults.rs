//! The faults of the scenario. Each site but the last has one fault after the other.

use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep};
use tributary_time::Timestamp;

use super::Story;
use super::site::{Disturbance, Lateness, Site};
use crate::clock::now;
use crate::cluster::{EdgeNode, Outage};
use crate::plan::Fault;
use crate::random::{any_of, between, fault_time, one_in, one_of, pause};

/// The time during which new faults of sites begin.
const FAULTS_FOR: Duration = Duration::from_secs(8 * 60);
const SITE_FAULTS: [Fault; 5] = [
    Fault::Partitions,
    Fault::EdgeCrashes,
    Fault::Firewalls,
    Fault::ClientQueues,
    Fault::BrokerOutages,
];

/// Returns when all faults are over.
pub(super) async fn inject(story: &Story) {
    let (_, disturbed) = story.sites.split_last().expect("there are sites");
    let mut site_faults = Box::pin(join_all(disturbed.iter().map(|site| disturb(story, site))));
    loop {
        let mut core_fault = Box::pin(disturb_cores(story));
        tokio::select! {
            () = &mut core_fault => {}
            _ = &mut site_faults => return core_fault.await,
        }
    }
}

/// Crashes a core or edits the rules, often between the arrival of late data and the end of its healing.
async fn disturb_cores(story: &Story) {
    let plan = &story.cores.surroundings.plan;
    let aimed = async {
        story.site_recovered.notified().await;
        pause(0..45_000).await;
    };
    tokio::select! {
        () = aimed, if one_in(2) => {}
        () = pause(20_000..200_000) => {}
    }
    let faults = [Fault::CoreCrashes, Fault::RuleEdits];
    match any_of(faults.into_iter().filter(|fault| plan.has(*fault))) {
        Some(Fault::CoreCrashes) => crash_core(story).await,
        Some(_) => story.rules.edit(&story.cores).await,
        None => {}
    }
}

async fn disturb(story: &Story, site: &Site) {
    let plan = &story.cores.surroundings.plan;
    if site.number == 0 && plan.has(Fault::LongBacklogs) {
        await_moment(site).await;
        let length = Duration::from_secs(between(12 * 60..25 * 60));
        if plan.has(Fault::ClientQueues) && one_in(3) {
            return hold(story, site, length).await;
        }
        return cut_off(story, site, length).await;
    }
    let ends_at = Instant::now() + FAULTS_FOR;
    while Instant::now() < ends_at {
        await_moment(site).await;
        if site.number == 1 && plan.has(Fault::DeadEdges) && one_in(4) {
            return destroy(story, site).await;
        }
        let length = Duration::from_secs(between(one_of([5..40, 40..200])));
        let is_possible =
            |fault: &Fault| plan.has(*fault) && (*fault != Fault::BrokerOutages || site.has_source);
        match any_of(SITE_FAULTS.into_iter().filter(is_possible)) {
            Some(Fault::Partitions) => cut_off(story, site, length).await,
            Some(Fault::EdgeCrashes) => crash_edge(story, site, length).await,
            Some(Fault::Firewalls) => block_udp(story, site, length).await,
            Some(Fault::ClientQueues) => hold(story, site, length).await,
            Some(_) => lose_broker(story, site, length).await,
            None => {}
        }
    }
}

/// Waits for the time of a site's next fault. Half of them come just after its service has changed, when
/// the cores have seen little or nothing of that.
async fn await_moment(site: &Site) {
    if one_in(2) {
        pause(10_000..120_000).await;
    } else {
        site.await_change().await;
        pause(0..25_000).await;
    }
}

/// Runs a fault, and records its period.
async fn during(story: &Story, site: &Site, kind: Lateness, fault: impl Future<Output = ()>) {
    let from = now();
    fault.await;
    site.await_empty_queue().await;
    site.disturbances.borrow_mut().push(Disturbance { kind, from, to: now() });
    story.site_recovered.notify_waiters();
}

/// Cuts the edge off. While its backlog arrives, it is sometimes cut off again, or loses power.
async fn cut_off(story: &Story, site: &Site, length: Duration) {
    let surroundings = &story.cores.surroundings;
    during(story, site, Lateness::Known, async {
        partition(story, site, length).await;
        while one_in(2) {
            await_part_of_backlog(site).await;
            let length = Duration::from_secs(between(one_of([1..30, 30..200])));
            if surroundings.plan.has(Fault::EdgeCrashes) && one_in(2) {
                let region = site.region;
                surroundings.trace.fault(format_args!("{region} loses power, for {length:?}"));
                site.edge().machine.lose_power();
                sleep(length).await;
                site.edge().machine.come_up();
            } else {
                partition(story, site, length).await;
            }
        }
    })
    .await;
}

async fn partition(story: &Story, site: &Site, length: Duration) {
    let surroundings = &story.cores.surroundings;
    surroundings.trace.fault(format_args!("{} is cut off for {length:?}", site.region));
    let ip = site.edge().machine.ip;
    let (is_mute, is_deaf) = one_of([(true, true), (true, true), (true, false), (false, true)]);
    for core in story.cores.in_use() {
        let mut blocked = surroundings.network.blocked.lock();
        blocked.extend(is_mute.then_some((ip, core.machine.ip)));
        blocked.extend(is_deaf.then_some((core.machine.ip, ip)));
    }
    sleep(length).await;
    surroundings.network.blocked.lock().retain(|(from, to)| ![*from, *to].contains(&ip));
}

/// Waits until the cores have acknowledged a random part of the messages in the edge's outbox.
async fn await_part_of_backlog(site: &Site) {
    let edge = site.edge();
    let waiting = || edge.machine.life().map(|life| life.handle.metrics().outbox_messages.get());
    let percent = between(0..100);
    let mut most = 0;
    loop {
        if let Some(waiting) = waiting() {
            most = most.max(waiting as u64);
            if 100 * waiting as u64 <= percent * most {
                return;
            }
        }
        sleep(Duration::from_millis(2)).await;
    }
}

async fn block_udp(story: &Story, site: &Site, length: Duration) {
    let surroundings = &story.cores.surroundings;
    surroundings.trace.fault(format_args!("{} has no UDP for {length:?}", site.region));
    let ip = site.edge().machine.ip;
    during(story, site, Lateness::Known, async {
        surroundings.network.set_udp_blocked(ip, true);
        sleep(length).await;
        surroundings.network.set_udp_blocked(ip, false);
    })
    .await;
}

async fn crash_edge(story: &Story, site: &Site, length: Duration) {
    let outage = Outage::random();
    // An edge that is stopped signs off, and its clients wait unseen.
    let kind = if matches!(outage, Outage::Stop) { Lateness::Unknown } else { Lateness::Known };
    let edge = site.edge();
    during(story, site, kind, async {
        let how = edge.machine.go_down(outage).await;
        story
            .cores
            .surroundings
            .trace
            .fault(format_args!("{}: {how}, for {length:?}", site.region));
        sleep(length).await;
        edge.machine.come_up();
    })
    .await;
}

async fn hold(story: &Story, site: &Site, length: Duration) {
    let trace = &story.cores.surroundings.trace;
    trace.fault(format_args!("the client of {} keeps its data for {length:?}", site.region));
    during(story, site, Lateness::Unknown, async {
        site.is_holding.set(true);
        sleep(length).await;
        site.is_holding.set(false);
    })
    .await;
}

async fn lose_broker(story: &Story, site: &Site, length: Duration) {
    let trace = &story.cores.surroundings.trace;
    trace.fault(format_args!("the broker of {} is down for {length:?}", site.region));
    let edge = site.edge();
    during(story, site, Lateness::Known, async {
        *edge.source_down_since.lock() = Some(Instant::now());
        site.is_holding.set(true);
        sleep(length).await;
        site.is_holding.set(false);
        site.await_empty_queue().await;
        *edge.source_down_since.lock() = None;
    })
    .await;
}

/// Destroys the edge, perhaps while it has a backlog. Mostly a new one gets its name.
async fn destroy(story: &Story, site: &Site) {
    let surroundings = &story.cores.surroundings;
    let from = site.oldest_recent_data();
    let old = site.edge();
    if one_in(2) {
        let pairs = story.cores.in_use().map(|core| (old.machine.ip, core.machine.ip));
        surroundings.network.blocked.lock().extend(pairs);
        pause(10_000..90_000).await;
    }
    surroundings.trace.fault(format_args!("the edge of {} is lost with its disk", site.region));
    old.machine.lose_power();
    let mut to = Timestamp::MAX;
    if !one_in(3) {
        pause(0..90_000).await;
        surroundings.trace.fault(format_args!("a new edge joins as {}", site.region));
        let new = EdgeNode::start(2 * site.number + 101, site.region, &story.cores).await;
        site.edge.replace(Rc::new(new));
        site.await_empty_queue().await;
        to = now();
        // The service has to fail again when the handover is complete.
        sleep(Duration::from_secs(9 * 60)).await;
    }
    site.disturbances.borrow_mut().push(Disturbance { kind: Lateness::Lost, from, to });
}

async fn crash_core(story: &Story) {
    let from = now();
    let evaluator = story.cores.evaluator_of(&Default::default()).filter(|_| !one_in(3));
    let machine = &evaluator.unwrap_or_else(|| one_of(story.cores.in_use())).machine;
    let how = machine.go_down(Outage::random()).await;
    let length = fault_time();
    story.cores.surroundings.trace.fault(format_args!("{}: {how}, for {length:?}", machine.name));
    sleep(length).await;
    machine.come_up();
    story.cores.settle().await;
    story.core_outages.borrow_mut().push((from, now()));
}
