//! Warnings for operators. Each one says what to do, and recommends only commands that work in the
//! present state.

use std::collections::{BTreeMap, BTreeSet};

use tributary_admin_proto::{CoreStatus, DiskStatus, LossStatus, ShardStatus, StatusResponse};
use tributary_metadata::{Membership, Settings, id_text};
use tributary_model::Duration;
use tributary_raft::Cluster;

use super::readiness::{best_survivor, can_be_rebuilt, can_change, group_that_needs, has_quorum};

/// The forecast in days below which a disk gets a warning, and the alert `TributaryDiskFillingUp`.
const MIN_DAYS_UNTIL_FULL: u32 = 14;
/// The free space below which a disk counts as completely full. The core has then used up its
/// reserve too.
const MIN_WRITABLE_BYTES: u64 = 1 << 20;

pub(super) fn warnings(cluster: &Cluster, status: &StatusResponse) -> Vec<String> {
    let membership = cluster.membership();
    let mut warnings = Vec::new();
    // Each of the commands that these warnings recommend changes the cluster metadata.
    if can_change(status, &cluster.metadata()) {
        warnings.extend(about_round_trips(&membership.settings, &status.cores));
        warnings.extend(about_shards(cluster, status));
        warnings.extend(about_members(cluster, status));
        let losses = status.losses.iter().filter(|loss| !loss.is_acknowledged);
        warnings.extend(losses.map(|LossStatus { id, .. }| {
            format!("queries warn of the loss {id}, and an alert fires: once all edges are connected, run 'tributary ctl loss acknowledge {id}'")
        }));
    } else {
        warnings.push(about_lost_quorum(cluster, status));
    }
    warnings.extend(about_machines(cluster, &status.cores));
    warnings
}

/// Warns of each setting in which a core's configuration differs from the cluster, with the command
/// that adopts it. A cluster never takes over the settings in the file of a core, since that may be
/// an old one.
///
/// The commands come in an order in which each is accepted. A coarser resolution may never be kept
/// for a shorter time than a finer one, and by their names the coarser ones come first.
pub(super) fn about_configuration(
    core: &str,
    configured: &BTreeMap<String, u64>,
    in_use: Settings,
) -> impl Iterator<Item = String> {
    let differing = in_use.by_name().into_iter().filter_map(|(name, in_use_ms)| {
        let wanted_ms = *configured.get(&name).filter(|ms| **ms != in_use_ms)?;
        Some((name, wanted_ms, in_use_ms))
    });
    let (longer, shorter): (Vec<_>, Vec<_>) =
        differing.partition(|(_, wanted_ms, in_use_ms)| wanted_ms > in_use_ms);
    longer.into_iter().chain(shorter.into_iter().rev()).map(move |(name, wanted_ms, in_use_ms)| {
        let [wanted, in_use] = [wanted_ms, in_use_ms].map(Duration::ms);
        let deletes = name.starts_with("store.retention.") && wanted_ms < in_use_ms;
        let (effect, flag) =
            if deletes { (", which deletes older data", " --force") } else { ("", "") };
        format!(
            "the configuration of {core} sets {name} to {wanted}, but the cluster has {in_use}: correct the configuration, or run 'tributary ctl settings set {name} {wanted}{flag}'{effect}"
        )
    })
}

fn about_shards(
    cluster: &Cluster,
    StatusResponse { shards, cores, .. }: &StatusResponse,
) -> Vec<String> {
    let metadata = cluster.metadata();
    let mut warnings = Vec::new();
    for ShardStatus { replicas, .. } in shards {
        let stopped = replicas.iter().find(|replica| replica.stopped_at.is_some());
        warnings.extend(stopped.map(|replica| replica.failure.clone()));
    }
    let lost: Vec<_> = shards
        .iter()
        .filter(|shard| {
            !has_quorum(shard, &metadata)
                && shard.replicas.iter().all(|replica| replica.stopped_at.is_none())
                && !shard.is_being_rebuilt
        })
        .collect();
    if !lost.is_empty() {
        let advice = if lost.iter().all(|shard| can_be_rebuilt(shard, &metadata)) {
            "run 'tributary ctl shard rebuild'"
        } else {
            "and you accept that those without a replica or a backup begin empty, run 'tributary ctl shard rebuild --force'"
        };
        warnings.push(format!(
            "{} of {} shards have no quorum of healthy replicas: start the cores that are down. If the replicas are lost, {advice}",
            lost.len(),
            shards.len()
        ));
    }
    let blocked: BTreeSet<_> = cores.iter().flat_map(|core| &core.blocked_shards).collect();
    if !blocked.is_empty() {
        let numbers = blocked.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        warnings.push(format!(
            "some shards have lost acknowledged batches, and refuse later ones: put their data back. To go on with what the backup and the edges have, run 'tributary ctl shard rebuild --force {numbers}'"
        ));
    }
    warnings
}

fn about_members(cluster: &Cluster, status: &StatusResponse) -> Vec<String> {
    let membership = cluster.membership();
    let mut warnings = Vec::new();
    if membership.staying().count() == 2 {
        warnings.push(
            "every shard has only two replicas, and stops when one fails: add a third core".into(),
        );
    }
    warnings.extend(about_upgrade(&membership));
    warnings.extend(about_failed_releases(cluster));
    for id in membership.cores.keys().copied().filter(|id| !membership.is_lost(*id)) {
        if status.cores.iter().any(|core| core.node == id_text(id) && !core.is_up) {
            warnings.push(about_absence(cluster, status, id));
        }
    }
    warnings
}

fn about_upgrade(membership: &Membership) -> Option<String> {
    if !membership.is_upgrading() {
        return None;
    }
    let finish = "run 'tributary ctl upgrade finish'";
    let outdated = membership.outdated_cores();
    Some(if membership.has_mixed_builds() {
        format!("an upgrade is under way: once all cores run the new build, {finish}")
    } else if outdated.is_empty() {
        format!("all cores run the new build: {finish}, after which you can no longer roll back")
    } else {
        format!(
            "an upgrade is under way: once the old cores have left the cluster ({}), {finish}",
            outdated.join(", ")
        )
    })
}

fn about_failed_releases(cluster: &Cluster) -> Option<String> {
    let metadata = cluster.metadata();
    let (node, _) = metadata.rollout.nodes.iter().find(|(_, known)| !known.failures.is_empty())?;
    Some(format!(
        "a release has failed on {node}, and is not tried again: 'tributary ctl upgrade status' says why. Once the cause is fixed, run 'tributary ctl upgrade retry'"
    ))
}

fn about_machines(cluster: &Cluster, cores: &[CoreStatus]) -> Vec<String> {
    let membership = cluster.membership();
    let mut warnings = Vec::new();
    for id in membership.cores.keys().copied().filter(|id| !membership.is_lost(*id)) {
        let name = membership.name(id);
        let disk = cores.iter().find(|core| core.node == id_text(id)).and_then(|core| core.disk);
        warnings.extend(about_disk(&name, cluster.is_low_on_space(id), disk));
    }
    warnings
}

fn about_disk(name: &str, is_nearly_full: bool, disk: Option<DiskStatus>) -> Option<String> {
    if disk.is_some_and(|disk| disk.free_bytes < MIN_WRITABLE_BYTES) {
        return Some(format!(
            "the disk of {name} is full, so that core writes nothing, not even a delete or a shorter retention: enlarge the disk, or remove files outside the data folder"
        ));
    }
    let state = if is_nearly_full {
        "is nearly full".to_owned()
    } else {
        let is_soon = |days| days < MIN_DAYS_UNTIL_FULL;
        disk.filter(|disk| disk.full_in_days.is_some_and(is_soon))?.forecast()
    };
    Some(format!(
        "the disk of {name} {state}: enlarge it, add cores, delete data or shorten the retention"
    ))
}

fn about_round_trips(settings: &Settings, cores: &[CoreStatus]) -> Option<String> {
    let longest_ms = cores.iter().flat_map(|core| core.round_trips_us.values()).max()? / 1000;
    let name = "cluster.max_round_trip";
    let allowed_ms = settings.max_round_trip.as_ms();
    let advised_ms = (longest_ms * 5 / 4).next_multiple_of(50);
    (longest_ms > allowed_ms).then(|| format!(
        "round trips between cores take up to {longest_ms} ms, and {name} is {allowed_ms} ms, so a lost packet can cause an election: run \
         'tributary ctl settings set {name} {advised_ms}ms'"
    ))
}

fn about_absence(cluster: &Cluster, status: &StatusResponse, id: u64) -> String {
    let metadata = cluster.metadata();
    let membership = cluster.membership();
    let name = membership.name(id);
    if group_that_needs(id, status, &metadata).is_some() {
        return format!(
            "{name} is unreachable, and cannot be removed or replaced while its shards have no quorum"
        );
    }
    if let Err(reason) = metadata.may_replace(id, |other| cluster.is_up(other)) {
        return format!(
            "{name} is unreachable, and is not replaced, since {reason}: start it again, with an empty data folder if its disk is lost, or use 'tributary ctl core remove {name}'"
        );
    }
    let silence = cluster.silence(id);
    let left = membership.settings.replace_after().unwrap_or_default().saturating_sub(silence);
    format!(
        "{name} is unreachable: unless it returns, the others replace it in about {} s",
        left.as_secs()
    )
}

fn about_lost_quorum(cluster: &Cluster, status: &StatusResponse) -> String {
    let membership = cluster.membership();
    let is_lost = |core: &&CoreStatus| {
        !core.is_up && membership.id_of(&core.name).is_some_and(|id| id_text(id) == core.node)
    };
    let lost: Vec<_> = status.cores.iter().filter(is_lost).map(|core| core.name.as_str()).collect();
    let flag = if lost.is_empty() { String::new() } else { format!(" --lost {}", lost.join(",")) };
    let command = format!("run 'tributary ctl core force-new-cluster{flag}'");
    let way_out = match best_survivor(cluster, status) {
        None => "restore the cluster from its backup".to_owned(),
        Some(id) if id == cluster.id() => command,
        Some(id) => format!("then on {}, {command}", membership.name(id)),
    };
    format!(
        "the cluster has no quorum: start the cores that are down. If their data is lost for good, {way_out}"
    )
}

#[cfg(test)]
mod tests {
    use tributary_metadata::Departure;
    use tributary_proto::link::{CoreMember, Levels};
    use tributary_time::Millis;

    use super::*;

    /// The arguments of the commands that change the retention of raw windows and hourly rollups.
    fn commands(in_use_days: [u64; 2], configured_days: [u64; 2]) -> Vec<String> {
        let named = |days: [u64; 2]| {
            let names = ["raw", "hours"].map(|name| format!("store.retention.{name}"));
            names
                .into_iter()
                .zip(days.map(|days| days * Millis::DAY.as_ms() as u64))
                .collect::<BTreeMap<_, _>>()
        };
        let in_use = Settings::from_names(&named(in_use_days));
        about_configuration("core-1", &named(configured_days), in_use)
            .map(|warning| {
                let quoted = warning.split('\'').nth(1).unwrap();
                quoted.replace("tributary ctl settings set store.retention.", "")
            })
            .collect()
    }

    #[test]
    fn commands_for_differing_settings_never_keep_rollups_for_less_time_than_windows() {
        assert_eq!(commands([10, 20], [10, 20]), [""; 0]);
        assert_eq!(commands([10, 20], [30, 40]), ["hours 40d", "raw 30d"]);
        assert_eq!(commands([30, 40], [10, 20]), ["raw 10d --force", "hours 20d --force"]);
    }

    #[test]
    fn finishing_an_upgrade_is_recommended_only_once_the_old_cores_have_left() {
        let core = |name: &str, newest| CoreMember {
            name: name.into(),
            levels: Some(Levels { oldest: 1, newest }),
            ..CoreMember::default()
        };
        let mut membership = Membership::first(1, core("old", 1), 16, Settings::default());
        assert_eq!(about_upgrade(&membership), None);

        membership.cores.insert(2, core("new", 2));
        assert!(about_upgrade(&membership).unwrap().contains("once all cores run the new build"));

        membership.departures.insert(1, Departure::Draining);
        assert!(about_upgrade(&membership).unwrap().contains("have left the cluster (old)"));

        membership.cores.remove(&1);
        membership.departures.remove(&1);
        assert!(about_upgrade(&membership).unwrap().starts_with("all cores run the new build"));

        membership.level = 2;
        assert_eq!(about_upgrade(&membership), None);
    }
}
