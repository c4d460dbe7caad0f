//! Warnings about parts that run but do not work well: links, slow cores, clocks, edges and the
//! delivery of alerts. Each names the part, and says what to do.

use std::collections::BTreeSet;
use std::time::Duration;

use tributary_admin_proto::json::name;
use tributary_admin_proto::{CoreStatus, StatusResponse};
use tributary_model::rfc3339;
use tributary_proto::EdgeId;
use tributary_raft::Cluster;
use tributary_runtime::MAX_CLOCK_OFFSET;
use tributary_time::Millis;

use super::edge_lags::edge_lags;

/// The status warns of an edge that lags by more than this, as the alert `TributaryEdgeLagging`
/// does.
const MAX_EDGE_LAG: Millis = Millis::from_mins(2);
/// The status warns if the deletion clock, by which data expires, is further behind the cluster
/// time than this. Data expires by whole days, so a smaller lag hardly matters.
const MAX_DELETION_LAG: Millis = Millis::DAY;
/// How long the status tells of a reverted disk, as the alert `TributaryCoreReverted` does.
const REVERT_WARNING: Duration = Duration::from_secs(15 * 60);
/// The most edges that one warning names.
const MAX_NAMED_EDGES: usize = 5;

/// The warnings about links, slow cores, clocks, rules and diverged replicas. `diverged` has
/// the ids of the cores whose replicas differ from the others.
pub(super) fn gray_failure_warnings(
    cluster: &Cluster,
    status: &StatusResponse,
    diverged: &BTreeSet<String>,
) -> Vec<String> {
    let mut warnings: Vec<_> = status
        .faulty_links()
        .into_iter()
        .map(|(from, to, relay)| about_link(from, to, relay))
        .collect();
    for core in &status.cores {
        warnings.extend(about_slowness(core));
        warnings.extend(about_clock(core));
        if core.is_reverted {
            warnings.push(format!(
                "{} was started from an earlier state of its disk, and does not vote until its replicas are copied again: keep the other cores running",
                core.name
            ));
        }
        if core.rules_lag_ms.is_some() {
            warnings.push(format!(
                "{} does not keep up with the rules, so alerts come late: 'tributary ctl rule list' shows the rule groups, and its log says why",
                core.name
            ));
        }
        warnings.extend(core.notification_problems.iter().cloned());
    }
    warnings.extend(diverged.iter().map(|node| format!(
        "replicas of {} differ from those of other cores, as after the revert of a disk snapshot: check the API keys and tenants on each core, and then give the core that is wrong an empty data folder",
        name(status, node)
    )));
    warnings.extend(about_deletion(cluster, status));
    warnings
}

/// The warning that this core's disk was reverted a short while ago. Small replicas are copied
/// within seconds, so the warning about the revert itself could go unseen.
pub(super) fn about_past_revert(cluster: &Cluster) -> Option<String> {
    let since = cluster.since_revert().filter(|since| *since < REVERT_WARNING)?;
    let is_copied = !cluster.condition_of(cluster.id())?.is_reverted;
    is_copied.then(|| format!(
        "{} was started from an earlier state of its disk {} s ago, and its replicas have been copied again: find out what has reverted the disk",
        cluster.membership().name(cluster.id()),
        since.as_secs()
    ))
}

fn about_link(from: &str, to: &str, relay: Option<&str>) -> String {
    let detour = relay.map_or("no core can relay".into(), |relay| format!("{relay} relays"));
    format!(
        "UDP between {from} and {to} is blocked or loses packets, and {detour} their requests: check the firewalls and routes between the two"
    )
}

fn about_slowness(core: &CoreStatus) -> Option<String> {
    let advice = match core.slow_cause.as_str() {
        "" => return None,
        "disk" => &format!(
            "writes to its disk take {} ms now, and if they stay slow, check the disk's errors and its limit of IOPS, or replace it",
            core.disk_latency_us.unwrap_or(0) / 1000
        ),
        "cpu" => {
            "it has waited for a processor, so check its CPU limit, swapping and other processes"
        }
        _ => "all its links were slow or lost packets, so check its network interface",
    };
    Some(format!(
        "{} leaves its leaderships and edges to the others until it has been fast for a while: {advice}",
        core.name
    ))
}

fn about_clock(core: &CoreStatus) -> Option<String> {
    let offset = wrong_by(Millis::from_ms(core.clock_offset_ms?))?;
    Some(format!("the clock of {} is {offset}: check its time synchronisation", core.name))
}

/// Describes the offset of a clock from the cluster time. `None` if it is within the tolerance.
fn wrong_by(offset: Millis) -> Option<String> {
    let direction = if offset > Millis::ZERO { "ahead of" } else { "behind" };
    let size = offset.abs();
    (size > MAX_CLOCK_OFFSET).then(|| format!("{} s {direction} the cluster time", size.as_secs()))
}

fn about_deletion(cluster: &Cluster, status: &StatusResponse) -> Option<String> {
    if !cluster.has_agreed_time() {
        let is_wrong = |core: &CoreStatus| about_clock(core).is_some();
        return status.cores.iter().any(is_wrong).then(|| {
            "no quorum of cores agrees on the time, so no data expires until their clocks are right"
                .into()
        });
    }
    let now = cluster.now();
    let deletion_time = cluster.deletion_time()?.timestamp();
    if now - deletion_time <= MAX_DELETION_LAG {
        return None;
    }
    Some(format!(
        "the cluster time has jumped ahead, or the cluster was stopped, so data expires as if it were {}: if {} is the right time, run 'tributary ctl clock confirm', and otherwise correct the clocks",
        rfc3339::format(deletion_time),
        rfc3339::format(now)
    ))
}

/// The warnings about edges that are late, have wrong clocks, or were `replaced` by new data folders.
pub(super) fn about_edges(
    cluster: &Cluster,
    status: &StatusResponse,
    replaced: &BTreeSet<EdgeId>,
) -> Vec<String> {
    let metadata = cluster.metadata();
    let late = edge_lags(cluster, replaced).into_iter().filter(|(_, lag)| *lag > MAX_EDGE_LAG);
    let late = late.map(|((name, _), lag)| format!("{name} by {} s", lag.as_secs()));
    let connected = status.edges.iter().filter(|edge| edge.is_connected);
    let wrong_clocks = connected.filter_map(|edge| {
        let name = metadata.edges.get(&edge.id)?.name.short();
        Some(format!("{name} is {}", wrong_by(Millis::from_ms(edge.clock_offset_ms?))?))
    });
    let late = short_list(late.collect()).map(|edges| format!(
        "some edges are late, so queries and rules lack their latest counts, and the alerts that they feed are held ({edges}): check that they run and reach the cores, or remove them with 'tributary ctl edge remove'"
    ));
    let wrong_clocks = short_list(wrong_clocks.collect()).map(|edges| {
        format!("the clocks of some edges are wrong ({edges}): check their time synchronisation")
    });
    let replaced = replaced.iter().filter_map(|id| {
        Some(format!("{id} of {}", metadata.edges.get(&id.to_string())?.name.short()))
    });
    let replaced = short_list(replaced.collect()).map(|folders| format!(
        "some edges have a new data folder, and the earlier one has not sent its last counts ({folders}): queries of that time warn until you run 'tributary ctl edge remove' with its id"
    ));
    [late, replaced, wrong_clocks].into_iter().flatten().collect()
}

/// Lists the first items, and counts the others. Returns `None` if there are none.
fn short_list(mut items: Vec<String>) -> Option<String> {
    if let more @ 1.. = items.len().saturating_sub(MAX_NAMED_EDGES) {
        items.truncate(MAX_NAMED_EDGES);
        items.push(format!("and {more} more"));
    }
    let list = items.join(", ");
    (!list.is_empty()).then_some(list)
}
