//! The part of the cluster metadata that a core needs before any Raft group runs: the cores, the
//! settings and the format level.
//!
//! Only metadata commands change the membership, and each change raises its version. So a core can
//! take a newer membership from any other core.

use std::collections::{BTreeMap, BTreeSet};

use tributary_proto::link::{CoreMember, Cores};
use tributary_proto::node::CoreAddress;
use tributary_proto::{EdgeId, Timeline};
use tributary_ring::REPLICAS;
use tributary_time::Timestamp;
use tributary_tls::pki::TrustedCas;
use xxhash_rust::xxh3::xxh3_128;

use crate::settings::Settings;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The id of the cluster, in 32 hexadecimal digits.
    pub cluster: String,
    pub version: u64,
    pub shards: u16,
    /// The format level that all nodes use.
    pub level: u32,
    pub settings: Settings,
    /// All cores, also those that are leaving.
    pub cores: Cores,
    /// The cores that are leaving or have left. An id stays here for ever, so that it cannot join
    /// again.
    pub departures: BTreeMap<u64, Departure>,
    /// The hashes of the public keys of cores that were removed or drained. They stay for ever,
    /// since cores renew their own certificates.
    pub(crate) revoked_keys: BTreeSet<String>,
    /// The ids of the cores' own edges, in hexadecimal digits. A core needs them for its very first
    /// query.
    pub(crate) edges_of_cores: BTreeSet<String>,
    /// The entries that no replica could apply, and that an operator has skipped. A core needs them
    /// before it applies any log.
    pub skipped_entries: BTreeSet<SkippedEntry>,
    /// A number that rises whenever the cluster is restored, or goes on without most of its cores.
    pub generation: u16,
    /// The timelines of the shards that were rebuilt in this generation. A replica of an earlier
    /// timeline is deleted.
    pub(crate) timelines: BTreeMap<u16, Timeline>,
    /// The shards that are being rebuilt. None of their replicas runs meanwhile.
    pub rebuilds: BTreeMap<u16, Rebuild>,
    /// The CAs that the cluster trusts. It is `None` as long as the cluster has its first CA.
    pub trusted_cas: Option<TrustedCas>,
}

/// The order to a core to rebuild a shard, by creating the first replica of the shard's new
/// timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rebuild {
    pub core: u64,
    /// The time up to which the backup is restored, or `None` to restore all of it.
    pub until: Option<Timestamp>,
    /// Whether the rebuild may lose data. If so, the shard begins empty if neither a replica nor
    /// the backup has it, and is restored only up to a gap in the backup. Otherwise the rebuild
    /// waits for the operator in these cases.
    pub accepts_loss: bool,
}

/// An entry of a shard's log that no replica could apply, and that an operator has skipped. It is
/// identified by its index and a hash of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SkippedEntry {
    pub shard: u16,
    pub index: u64,
    pub hash: u64,
}

/// Why a core gives up its replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// An operator drains the core, which still has to send what the journal of its own edge holds.
    Draining,
    /// An operator drains the core, whose journal is empty. Its replicas may still have to move.
    JournalSent,
    /// The core or its disk is lost.
    Lost,
}

/// Why the cluster does not replace a dead core by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplaceRejection {
    #[error("cluster.replace_after is off")]
    Off,
    #[error("fewer than three cores would remain")]
    TooFewCores,
    #[error("its shards would be in fewer zones")]
    FewerZones,
    #[error("an upgrade is under way")]
    Upgrading,
    #[error("another core is being replaced")]
    OtherReplacement,
}

impl Membership {
    /// The membership of a new cluster. The random id of its first core makes the cluster's id.
    pub fn first(id: u64, first_core: CoreMember, shards: u16, settings: Settings) -> Self {
        Membership {
            cluster: format!("{:032x}", xxh3_128(&id.to_be_bytes())),
            version: 1,
            shards,
            level: newest_level(&first_core),
            settings,
            cores: [(id, first_core)].into(),
            ..Membership::default()
        }
    }

    /// The present timeline of a shard. The other Raft groups stay in the first one of the
    /// generation.
    pub fn timeline_of(&self, shard: u16) -> Timeline {
        self.timelines.get(&shard).copied().unwrap_or(Timeline::first_of(self.generation))
    }

    /// Whether the cluster was restored, and its first core still has to fill the shards.
    pub fn is_being_restored(&self) -> bool {
        !self.rebuilds.is_empty() && self.timelines.is_empty()
    }

    /// The backup URL of the first core that has one.
    pub fn backup_url(&self) -> Option<&str> {
        self.cores.values().map(|core| core.backup_url.as_str()).find(|url| !url.is_empty())
    }

    /// Whether queries wait for the data of an edge.
    pub fn is_awaited(&self, edge: EdgeId) -> bool {
        !self.edges_of_cores.contains(&edge.to_string())
    }

    /// The edges for whose data queries do not wait.
    pub fn not_awaited(&self) -> BTreeSet<EdgeId> {
        self.edges_of_cores.iter().filter_map(|id| id.parse().ok()).collect()
    }

    /// The cores that are not leaving.
    pub fn staying(&self) -> impl Iterator<Item = (u64, &CoreMember)> {
        let cores = self.cores.iter().map(|(id, core)| (*id, core));
        cores.filter(|(id, _)| !self.departures.contains_key(id))
    }

    /// Returns the addresses of the cores that are not leaving.
    pub fn addresses(&self) -> Vec<CoreAddress> {
        self.staying()
            .map(|(_, core)| CoreAddress {
                link: core.address.clone(),
                admin: core.admin_address.clone(),
            })
            .collect()
    }

    /// Whether the core with this public key has been removed or drained.
    pub fn has_revoked(&self, key: &str) -> bool {
        self.revoked_keys.contains(key)
    }

    /// The id of the core that has this name, and is not lost.
    pub fn id_of(&self, name: &str) -> Option<u64> {
        self.cores
            .iter()
            .find(|(id, core)| core.name == name && !self.is_lost(**id))
            .map(|(id, _)| *id)
    }

    pub fn is_lost(&self, id: u64) -> bool {
        self.departures.get(&id) == Some(&Departure::Lost)
    }

    pub fn is_draining(&self, id: u64) -> bool {
        self.departures.contains_key(&id) && !self.is_lost(id)
    }

    /// The name of a core, or its id if it has none.
    pub fn name(&self, id: u64) -> String {
        let name = self.cores.get(&id).map(|core| core.name.clone());
        name.filter(|name| !name.is_empty()).unwrap_or_else(|| id_text(id))
    }

    /// Whether the cores run different builds, or could use a newer format level.
    pub fn is_upgrading(&self) -> bool {
        self.has_mixed_builds() || self.staying().any(|(_, core)| newest_level(core) > self.level)
    }

    pub fn has_mixed_builds(&self) -> bool {
        let builds: BTreeSet<_> =
            self.staying().map(|(_, core)| (&core.release, newest_level(core))).collect();
        builds.len() > 1
    }

    /// The highest format level that any core can read.
    pub(crate) fn newest_level(&self) -> u32 {
        self.cores.values().map(newest_level).max().unwrap_or_default()
    }

    /// The names of the cores that cannot read the newest format level, and so keep an upgrade from
    /// finishing. A core that is leaving counts until it has left.
    pub fn outdated_cores(&self) -> Vec<String> {
        let level = self.newest_level();
        let outdated = self.cores.values().filter(|core| newest_level(core) < level);
        outdated.map(|core| core.name.clone()).collect()
    }

    /// Checks whether enough cores would remain without a dead one. The error says why it may not
    /// be replaced.
    pub(crate) fn may_replace(
        &self,
        dead: u64,
        is_up: impl Fn(u64) -> bool,
    ) -> Result<(), ReplaceRejection> {
        let others = || self.staying().filter(|(id, _)| *id != dead && is_up(*id));
        let zones: BTreeSet<_> = self.cores.values().map(|core| &core.zone).collect();
        let zones_left: BTreeSet<_> = others().map(|(_, core)| &core.zone).collect();
        if self.settings.replace_after().is_none() {
            Err(ReplaceRejection::Off)
        } else if others().count() < REPLICAS {
            Err(ReplaceRejection::TooFewCores)
        } else if zones_left.len() < zones.len().min(REPLICAS) {
            Err(ReplaceRejection::FewerZones)
        } else if self.has_mixed_builds() {
            // A release that crashes must not make the cluster give up one core after the other.
            Err(ReplaceRejection::Upgrading)
        } else {
            Ok(())
        }
    }
}

pub fn newest_level(core: &CoreMember) -> u32 {
    core.levels.unwrap_or_default().newest
}

/// The id of a core as operators see it.
pub fn id_text(id: u64) -> String {
    format!("{id:016x}")
}
