//! Decides whether a cluster is healthy, for `tributary ctl status`, `tributary health`, the
//! installer and the web UI.

use std::collections::BTreeMap;

use serde::Serialize;
use ts_rs::TS;

use crate::json::{name, non_empty};
use crate::{CoreStatus, FaultyLink, LossStatus, ShardStatus, StatusResponse};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum HealthLevel {
    #[default]
    Healthy,
    /// All writes succeed, but replicas are missing, lagging or moving, the cluster is avoiding a
    /// core or a network link, rules are temporarily not evaluated, or data was lost from edges
    /// that serve only some tenants.
    Degraded,
    /// Some writes fail, data is missing, or replicas have diverged.
    Unhealthy,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, TS)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ClusterHealth {
    pub level: HealthLevel,
    /// Whether all writes succeed. If they do and the cluster is still unhealthy, the reason is
    /// missing data or diverged replicas.
    pub accepts_writes: bool,
    /// The reasons for a level other than `healthy`, as whole sentences.
    pub problems: Vec<String>,
}

impl StatusResponse {
    pub fn health(&self) -> ClusterHealth {
        let mut health = ClusterHealth::default();
        for core in &self.cores {
            health.check_core(core);
        }
        for (first, second, _) in self.faulty_links() {
            let problem =
                format!("The link between {first} and {second} is broken or loses packets.");
            health.add(HealthLevel::Degraded, problem);
        }
        health.check_shards(&self.shards);
        for (name, group) in
            [("cluster metadata", &self.metadata), ("state of the rules", &self.rule_states)]
        {
            if let Some((level, reason)) = group.as_ref().and_then(ShardStatus::problem) {
                let state = match level {
                    HealthLevel::Unhealthy => "cannot be changed",
                    _ => "is under-replicated",
                };
                health.add(level, format!("The {name} {state}, since {reason}."));
            }
        }
        if let moving @ 1.. = self.raft_groups().filter(|group| group.is_moving).count() {
            health.add(HealthLevel::Degraded, format!("Raft groups that are moving: {moving}."));
        }
        health.accepts_writes = health.level < HealthLevel::Unhealthy;
        for loss in self.losses.iter().filter(|loss| !loss.is_acknowledged) {
            // An edge with only some tenants must not be able to make the cluster unhealthy.
            let is_general = loss.tenants.is_none();
            let level = if is_general { HealthLevel::Unhealthy } else { HealthLevel::Degraded };
            health.add(level, loss.sentence());
        }
        health.check_divergence(self);
        health
    }

    /// The names of the two ends of each faulty link, and that of a core which relays for one end.
    pub fn faulty_links(&self) -> Vec<(&str, &str, Option<&str>)> {
        let mut links = BTreeMap::<_, Option<&str>>::new();
        for core in &self.cores {
            for FaultyLink { to, relay } in &core.faulty_links {
                let mut ends = [name(self, &core.node), name(self, to)];
                ends.sort_unstable();
                let known = links.entry(ends).or_default();
                *known = known.or(non_empty(relay).map(|relay| name(self, relay)));
            }
        }
        links.into_iter().map(|([first, second], relay)| (first, second, relay)).collect()
    }

    /// Whether all cores are up, none is leaving, and every replica is caught up and on its
    /// assigned core. Any problem that remains then needs an operator.
    pub fn is_settled(&self) -> bool {
        self.cores.iter().all(|core| core.is_up && core.phase().leaving().is_none())
            && self.raft_groups().all(ShardStatus::is_settled)
    }
}

impl ShardStatus {
    pub fn is_settled(&self) -> bool {
        self.shortage.is_empty() && !self.is_moving && !self.leader.is_empty()
    }

    /// Why the Raft group accepts no writes, if it accepts none.
    pub fn write_problem(&self) -> Option<&str> {
        if !self.leader.is_empty() {
            return non_empty(&self.refusal);
        }
        Some(if self.shortage.is_empty() { "there is no leader" } else { &self.shortage })
    }

    fn problem(&self) -> Option<(HealthLevel, &str)> {
        match self.write_problem() {
            Some(reason) => Some((HealthLevel::Unhealthy, reason)),
            None if self.shortage.is_empty() => None,
            None => Some((HealthLevel::Degraded, &self.shortage)),
        }
    }
}

impl LossStatus {
    pub fn sentence(&self) -> String {
        let names =
            self.tenants.as_ref().map(|tenants| tenants.names.join(", ")).unwrap_or_default();
        let owners = if names.is_empty() { String::new() } else { format!(" of {names}") };
        format!(
            "Loss {}: data{owners} that arrived {} may be missing, since {}.",
            self.id,
            self.period,
            self.causes.join(", and ")
        )
    }
}

impl ClusterHealth {
    fn add(&mut self, level: HealthLevel, problem: String) {
        self.level = self.level.max(level);
        self.problems.push(problem);
    }

    fn check_core(&mut self, core: &CoreStatus) {
        if let Some(state) = core.phase().leaving().or((!core.is_up).then_some("unreachable")) {
            self.add(HealthLevel::Degraded, format!("The core {} is {state}.", core.name));
        }
        if let Some(cause) = non_empty(&core.slow_cause) {
            let part = if cause == "cpu" { "process" } else { cause };
            let problem = format!("The {part} of {} is much slower than the others.", core.name);
            self.add(HealthLevel::Degraded, problem);
        }
        if core.is_reverted {
            let problem = format!("The data folder of {} has gone back in time.", core.name);
            self.add(HealthLevel::Degraded, problem);
        }
        if let Some(lag_ms) = core.rules_lag_ms {
            let problem = format!("Rules and alerts are {} s behind the present.", lag_ms / 1000);
            self.add(HealthLevel::Degraded, problem);
        }
    }

    fn check_divergence(&mut self, status: &StatusResponse) {
        if status.metadata.as_ref().is_some_and(|group| group.has_diverged) {
            let problem = "The replicas of the cluster metadata have diverged.";
            self.add(HealthLevel::Unhealthy, problem.into());
        }
        let diverged = status.shards.iter().filter(|shard| shard.has_diverged);
        let shards: Vec<_> = diverged.map(|shard| shard.shard).collect();
        if !shards.is_empty() {
            let problem =
                format!("The replicas of these shards have diverged: {}.", ranges(&shards));
            self.add(HealthLevel::Unhealthy, problem);
        }
    }

    /// Adds the problems of the shards. Shards with the same problem share a sentence.
    fn check_shards(&mut self, shards: &[ShardStatus]) {
        let mut by_problem = BTreeMap::<_, Vec<_>>::new();
        for shard in shards {
            if let Some(problem) = shard.problem() {
                by_problem.entry(problem).or_default().push(shard.shard);
            }
        }
        for ((level, reason), shards) in by_problem.into_iter().rev() {
            let state = match level {
                HealthLevel::Unhealthy => "accept no writes",
                _ => "are under-replicated",
            };
            self.add(level, format!("These shards {state}, since {reason}: {}.", ranges(&shards)));
        }
    }
}

/// Writes ascending numbers as in `0-3, 7`.
pub fn ranges(numbers: &[u32]) -> String {
    numbers
        .chunk_by(|a, b| a + 1 == *b)
        .map(|consecutive| match consecutive {
            [first, .., last] => format!("{first}-{last}"),
            single => single[0].to_string(),
        })
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(change: impl FnOnce(&mut StatusResponse)) -> HealthLevel {
        let group = ShardStatus { leader: "1".into(), ..ShardStatus::default() };
        let mut status = StatusResponse {
            cores: vec![CoreStatus { is_up: true, ..CoreStatus::default() }],
            shards: vec![group.clone()],
            metadata: Some(group),
            losses: vec![LossStatus { is_acknowledged: true, ..LossStatus::default() }],
            ..StatusResponse::default()
        };
        change(&mut status);
        let health = status.health();
        assert_eq!(health.problems.is_empty(), health.level == HealthLevel::Healthy);
        health.level
    }

    #[test]
    fn missing_replicas_degrade_a_cluster_and_failing_writes_or_a_loss_make_it_unhealthy() {
        use HealthLevel::{Degraded, Healthy, Unhealthy};
        assert_eq!(level(|_| {}), Healthy);
        assert_eq!(level(|status| status.cores[0].is_up = false), Degraded);
        assert_eq!(level(|status| status.shards[0].is_moving = true), Degraded);
        assert_eq!(level(|status| status.shards[0].shortage = "it lags".into()), Degraded);
        assert_eq!(level(|status| status.shards[0].leader.clear()), Unhealthy);
        assert_eq!(level(|status| status.shards[0].refusal = "it is full".into()), Unhealthy);
        assert_eq!(level(|status| status.metadata = Some(ShardStatus::default())), Unhealthy);
        assert_eq!(level(|status| status.losses[0].is_acknowledged = false), Unhealthy);
    }

    #[test]
    fn gray_failures_are_not_healthy_and_warnings_change_no_level() {
        use HealthLevel::{Degraded, Healthy, Unhealthy};
        let link = FaultyLink::default();
        assert_eq!(level(|status| status.cores[0].faulty_links = vec![link]), Degraded);
        assert_eq!(level(|status| status.cores[0].slow_cause = "disk".into()), Degraded);
        assert_eq!(level(|status| status.cores[0].is_reverted = true), Degraded);
        assert_eq!(level(|status| status.cores[0].rules_lag_ms = Some(300_000)), Degraded);
        assert_eq!(level(|status| status.shards[0].has_diverged = true), Unhealthy);
        assert_eq!(level(|status| status.warnings = vec!["an edge is late".into()]), Healthy);
    }
}
