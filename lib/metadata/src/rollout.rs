//! Rolling upgrades: which release each node runs, and which node holds the upgrade lock, which
//! allows it to restart with a new release.
//!
//! ```text
//! install.sh ─ acquire lock ──▶ restart ──▶ healthy? ── report ──▶ the next node may acquire the lock
//!                                              └─ no: go back ── report the failure ──▶ no node tries this release again
//! ```
//!
//! One core and one edge can hold an upgrade lock at a time, and edges upgrade after the cores.
//! Nothing that an edge says holds up a core. An edge with only some tenants holds up only the
//! edges with the same ones.

use std::collections::BTreeMap;

use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::PeerName;

use crate::registrations::Registrations;

/// How long the upgrade lock lasts if its node never reports.
const LOCK_TIMEOUT: Millis = Millis::from_mins(15);
/// The number of failed releases that are remembered for each node.
const MAX_FAILURES: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    /// The release for which a core has last acquired the upgrade lock, or which it has last
    /// reported.
    pub latest: String,

    pub nodes: BTreeMap<PeerName, Installation>,
}

/// The latest report of `install.sh` from one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installation {
    pub release: String,
    /// Whether the node upgrades itself: a timer on it installs the releases that Terraform
    /// publishes.
    pub is_automatic: bool,
    pub lock: Option<UpgradeLock>,
    /// The releases that have failed here, each with the reason. The latest one is last.
    pub failures: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpgradeLock {
    pub release: String,
    pub(crate) until: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RolloutChange {
    AcquireLock { node: PeerName, release: String, now: Timestamp },
    Installed { node: PeerName, release: String, is_automatic: bool },
    Failed { node: PeerName, release: String, reason: String },
    ForgetFailures,
}

/// Why a node cannot acquire the upgrade lock.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LockRejection {
    #[error(
        "release {release} has failed on {node} ({reason}), and is not tried again. An operator allows it with 'tributary ctl upgrade retry', for example on the first core"
    )]
    HasFailed { release: String, node: PeerName, reason: String },
    #[error("{0} holds the upgrade lock")]
    HeldBy(PeerName),
    #[error("{0} does not run this archive yet")]
    CoreNotUpgraded(PeerName),
}

impl Installation {
    /// The node's upgrade lock, unless it has expired.
    pub fn lock_at(&self, now: Timestamp) -> Option<&UpgradeLock> {
        self.lock.as_ref().filter(|lock| lock.until > now)
    }
}

impl Rollout {
    /// Checks all conditions for the upgrade lock except the health of the shards, which the
    /// cluster metadata does not know.
    pub fn check_lock(
        &self,
        node: &PeerName,
        release: &str,
        now: Timestamp,
        registrations: &Registrations,
    ) -> Result<(), LockRejection> {
        let can_hold_up = |other: &PeerName| {
            let tenants = registrations.tenants_of(other);
            let has_its_tenants = tenants.is_none() || tenants == registrations.tenants_of(node);
            other.is_core() || (!node.is_core() && has_its_tenants)
        };
        let relevant = || self.nodes.iter().filter(|(other, _)| can_hold_up(other));
        let has_archive = |known: &Installation| archive_of(&known.release) == archive_of(release);
        // An edge cannot get an archive that the cores have not got, but it can keep an old one.
        let follows_cores = !node.is_core() && !self.nodes.get(node).is_some_and(has_archive);
        for (other, installation) in relevant() {
            let is_by_archive = follows_cores && other.is_core() && !has_archive(installation);
            let is_same = |failed: &str| {
                failed == release || (is_by_archive && archive_of(failed) == archive_of(release))
            };
            if let Some((_, reason)) =
                installation.failures.iter().find(|(failed, _)| is_same(failed))
            {
                return Err(LockRejection::HasFailed {
                    release: release.into(),
                    node: other.clone(),
                    reason: reason.clone(),
                });
            }
        }
        for (other, installation) in relevant().filter(|(other, _)| *other != node) {
            if installation.lock_at(now).is_some() {
                return Err(LockRejection::HeldBy(other.clone()));
            }
            if follows_cores && other.is_core() && !has_archive(installation) {
                return Err(LockRejection::CoreNotUpgraded(other.clone()));
            }
        }
        Ok(())
    }

    pub(crate) fn apply(
        &mut self,
        change: RolloutChange,
        registrations: &Registrations,
    ) -> Result<(), LockRejection> {
        match change {
            RolloutChange::AcquireLock { node, release, now } => {
                self.check_lock(&node, &release, now, registrations)?;
                if node.is_core() {
                    self.latest.clone_from(&release);
                }
                self.nodes.entry(node).or_default().lock =
                    Some(UpgradeLock { release, until: now + LOCK_TIMEOUT });
            }
            RolloutChange::Installed { node, release, is_automatic } => {
                if node.is_core() {
                    self.latest.clone_from(&release);
                }
                let known = self.nodes.entry(node).or_default();
                known.failures.retain(|(failed, _)| *failed != release);
                known.release = release;
                known.is_automatic = is_automatic;
                known.lock = None;
            }
            RolloutChange::Failed { node, release, reason } => {
                let known = self.nodes.entry(node).or_default();
                known.lock = None;
                known.failures.retain(|(failed, _)| *failed != release);
                // If the node runs this release, its other arguments were at fault.
                if release != known.release {
                    known.failures.push((release, reason));
                }
                known.failures.drain(..known.failures.len().saturating_sub(MAX_FAILURES));
            }
            RolloutChange::ForgetFailures => {
                for known in self.nodes.values_mut() {
                    known.failures.clear();
                }
            }
        }
        Ok(())
    }
}

/// The part of a release's name before the `+`, which identifies the release archive. The rest
/// identifies the node's configuration.
pub fn archive_of(release: &str) -> &str {
    release.split_once('+').map_or(release, |(archive, _)| archive)
}

#[cfg(test)]
mod tests {
    use super::LockRejection::*;
    use super::*;

    impl Rollout {
        fn change(&mut self, change: RolloutChange) -> Result<(), LockRejection> {
            self.apply(change, &Registrations::default())
        }

        fn take(&mut self, node: &str, release: &str, now_ms: i64) -> Result<(), LockRejection> {
            self.change(RolloutChange::AcquireLock {
                node: name(node),
                release: release.into(),
                now: Timestamp::from_ms(now_ms),
            })
        }

        fn install(&mut self, node: &str, release: &str) {
            self.change(RolloutChange::Installed {
                node: name(node),
                release: release.into(),
                is_automatic: true,
            })
            .unwrap();
        }

        fn fail(&mut self, node: &str, release: &str) {
            self.change(RolloutChange::Failed {
                node: name(node),
                release: release.into(),
                reason: "it ends".into(),
            })
            .unwrap();
        }
    }

    fn name(text: &str) -> PeerName {
        text.parse().unwrap()
    }

    fn running(release: &str) -> Rollout {
        let mut rollout = Rollout::default();
        for node in ["core/1", "core/2", "edge/a", "edge/b"] {
            rollout.install(node, release);
        }
        rollout
    }

    #[test]
    fn cores_upgrade_and_edges_follow_one_at_a_time() {
        let mut rollout = running("old");
        assert_eq!(rollout.take("edge/a", "new+edge", 0), Err(CoreNotUpgraded(name("core/1"))));
        rollout.take("core/1", "new", 0).unwrap();
        rollout.take("core/1", "new", 0).expect("a node may repeat its request");
        assert_eq!(rollout.take("core/2", "new", 0), Err(HeldBy(name("core/1"))));
        rollout.install("core/1", "new");
        assert_eq!(rollout.take("edge/a", "new+edge", 0), Err(CoreNotUpgraded(name("core/2"))));
        rollout.take("core/2", "new", 0).unwrap();
        rollout.install("core/2", "new");
        rollout.take("edge/a", "new+edge", 0).unwrap();
        assert_eq!(
            rollout.take("edge/b", "new+edge", LOCK_TIMEOUT.as_ms() - 1),
            Err(HeldBy(name("edge/a")))
        );
        rollout
            .take("edge/b", "new+edge", LOCK_TIMEOUT.as_ms())
            .expect("the upgrade lock of a silent node expires");
    }

    #[test]
    fn failed_release_is_not_tried_again_until_an_operator_allows_it() {
        let mut rollout = running("old");
        rollout.take("core/1", "bad", 0).unwrap();
        rollout.fail("core/1", "bad");
        for node in ["core/1", "core/2", "edge/a"] {
            assert!(matches!(rollout.take(node, "bad", 0), Err(HasFailed { .. })), "{node}");
        }
        assert!(matches!(rollout.take("edge/a", "bad+edge", 0), Err(HasFailed { .. })));
        rollout.fail("core/2", "old");
        rollout
            .check_lock(&name("core/2"), "old", Timestamp::EPOCH, &Registrations::default())
            .expect("the core runs this release");
        assert_eq!(rollout.latest, "bad");
        rollout.install("core/1", "old");
        assert_eq!(rollout.latest, "old");
        rollout.change(RolloutChange::ForgetFailures).unwrap();
        rollout.take("core/2", "bad", 0).unwrap();
    }

    #[test]
    fn old_edge_can_change_its_configuration() {
        let mut rollout = running("new");
        rollout.install("edge/a", "old+first");
        assert_eq!(rollout.take("edge/b", "old+second", 0), Err(CoreNotUpgraded(name("core/1"))));
        rollout.take("edge/a", "old+second", 0).unwrap();
    }

    #[test]
    fn edge_cannot_hold_up_a_core_or_fill_the_state() {
        let mut rollout = running("old");
        for release in 0..100 {
            rollout.fail("edge/a", &release.to_string());
        }
        assert_eq!(rollout.nodes[&name("edge/a")].failures.len(), MAX_FAILURES);
        rollout.take("edge/a", "old", 0).unwrap();
        rollout.take("core/1", "99", 0).unwrap();
    }
}
