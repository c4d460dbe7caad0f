//! The commands that change the cluster metadata. Each is idempotent.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tributary_access::{Fingerprint, RegistryChange};
use tributary_model::{EdgeScope, Feed};
use tributary_proto::link::CoreMember;
use tributary_proto::{ShardId, Timeline};
use tributary_ring::REPLICAS;
use tributary_time::Timestamp;
use tributary_tls::pki::PeerName;

use crate::audit::AuditRecord;
use crate::backup::BackupChange;
use crate::ca_rotation::CaChange;
use crate::cluster_metadata::{ClusterMetadata, EdgeMember, Placement};
use crate::losses::DataLoss;
use crate::membership::{Departure, Rebuild, ReplaceRejection, SkippedEntry};
use crate::raft_group_id::RaftGroupId;
use crate::registrations::{Applicant, JoinRejection, Token};
use crate::rejection::Rejection;
use crate::rollout::RolloutChange;
use crate::rule_states::{DocumentChanges, Documents, document_digest, put};
use crate::settings::Settings;
use crate::topology::Topology;

/// The longest region of an edge, in bytes, so that one edge cannot fill the cluster metadata.
const MAX_REGION_BYTES: usize = 1024;
/// The most data folders, and so ids, that one edge name may have in the cluster metadata.
const MAX_FOLDERS_OF_EDGE: usize = 100;
/// The most bytes of all rule files together, after compression. That is some 100,000 rules.
const MAX_RULE_FILES_BYTES: usize = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataCommand {
    /// Changes nothing. A core that has applied it knows all earlier changes.
    Barrier,
    /// Adds an edge, or changes the region or the levels of the same edge, or signs it off.
    JoinEdge {
        id: String,
        member: EdgeMember,
    },
    /// Replaces the feed of an edge. It needs the format level `Levels::FEEDS`.
    PutFeed {
        id: String,
        feed: Arc<Feed>,
    },
    /// Adds an entry to the `DeleteLog`. It needs the format level `Levels::LOCAL_COPIES`.
    LogDelete {
        request: Bytes,
    },
    /// Replaces the scope of an edge. It needs the format level `Levels::SCOPES`.
    SetScope {
        edge: PeerName,
        scope: EdgeScope,
    },
    RemoveEdges {
        ids: Vec<String>,
    },
    /// Forgets the edges that have signed off long ago. Their keys are not revoked, so they can
    /// join again with their data folders.
    ExpireEdges {
        now: Timestamp,
    },
    /// Adds a core, or changes its address, zone or build. A new core replaces an earlier one with
    /// its name.
    PutCore {
        id: u64,
        member: CoreMember,
    },
    /// Begins to drain a core. Without `force`, three cores must remain.
    DrainCore {
        id: u64,
        force: bool,
    },
    /// Records that a draining core has sent all that its journal held.
    JournalSent {
        id: u64,
    },
    /// Declares a core lost on the word of an operator, and removes its registration.
    RemoveCore {
        id: u64,
    },
    /// Declares a core lost, if the conditions for doing that without an operator are met.
    ReplaceCore {
        id: u64,
    },
    /// Records the members of the Raft groups that one core leads.
    Placed {
        placements: BTreeMap<RaftGroupId, Placement>,
    },
    /// Replaces the settings, unless another change came first.
    ChangeSettings {
        from: Settings,
        to: Settings,
    },
    /// Raises the format level to the newest one that any core reads, if all cores read it.
    FinishUpgrade,
    ChangeRegistry(RegistryChange),
    CreateToken {
        fingerprint: Fingerprint,
        token: Token,
        now: Timestamp,
    },
    RevokeToken {
        fingerprint: Fingerprint,
    },
    /// Registers a node, and removes the registration of an earlier one with its name.
    Join(Applicant),
    /// Removes the registration of the node with this public key.
    EndRegistration {
        key: String,
        now: Timestamp,
    },
    ChangeRollout(RolloutChange),
    PutRuleFiles {
        files: DocumentChanges,
        /// A precondition: the [digests](crate::document_digest) that these rule files must have
        /// before the change. It needs format level 2.
        expected: BTreeMap<Arc<str>, u64>,
    },
    /// Makes all replicas of a shard discard the data of an entry.
    SkipEntry(SkippedEntry),
    /// Begins the rebuild of a shard: stops all its replicas, and orders `core` to create the first
    /// replica of the new `timeline`. It has no effect if the shard has reached that timeline
    /// already.
    BeginRebuild {
        shard: u16,
        timeline: Timeline,
        core: u64,
        accepts_loss: bool,
    },
    /// Ends the rebuilds of these shards, since the first replicas of their timelines are complete.
    FinishRebuilds {
        timelines: BTreeMap<u16, Timeline>,
    },
    /// Records the progress of the backup with this id.
    ChangeBackup {
        id: u64,
        change: BackupChange,
    },
    RecordLoss(DataLoss),
    AcknowledgeLoss {
        id: u64,
    },
    /// Applies a command, and adds its record with the outcome to the audit log.
    Audited {
        record: Box<AuditRecord>,
        command: Box<MetadataCommand>,
    },
    /// Records the intent or the outcome of an action outside the cluster metadata.
    RecordAudit(AuditRecord),
    ChangeCa(CaChange),
    SignOut {
        user: Fingerprint,
        now: Timestamp,
    },
}

impl ClusterMetadata {
    pub(crate) fn apply(&mut self, command: MetadataCommand) -> Result<(), Rejection> {
        let before = self.membership.clone();
        self.carry_out(command)?;
        self.forget_departed_cores();
        let is_alone = self.membership.cores.len() <= 1;
        self.feeds.retain(|id, feed| {
            let edge = feed.source.as_ref().map_or(id, |source| &source.edge);
            self.edges.contains_key(edge) || (edge.is_empty() && is_alone)
        });
        self.forget_releases_of_removed_nodes();
        if self.membership != before {
            self.membership.version += 1;
        }
        Ok(())
    }

    fn carry_out(&mut self, command: MetadataCommand) -> Result<(), Rejection> {
        match command {
            MetadataCommand::Barrier => {}
            MetadataCommand::Audited { record, command } => self.audited(*record, *command)?,
            MetadataCommand::RecordAudit(record) => self.add_to_audit_log(record),
            MetadataCommand::JoinEdge { id, member } => self.join_edge(id, member)?,
            MetadataCommand::PutFeed { id, feed } => _ = self.feeds.insert(id, feed),
            MetadataCommand::LogDelete { request } => {
                let mut log = self.delete_log();
                Arc::make_mut(&mut log).add(request);
                self.deletes = Some(log);
            }
            MetadataCommand::SetScope { edge, scope } => self.set_scope(edge, scope)?,
            MetadataCommand::ExpireEdges { now } => self.expire_edges(now),
            MetadataCommand::RemoveEdges { ids } => self.edges.retain(|id, _| !ids.contains(id)),
            MetadataCommand::PutCore { id, member } => self.put_core(id, member)?,
            MetadataCommand::DrainCore { id, force } => self.drain_core(id, force)?,
            MetadataCommand::JournalSent { id } => {
                if let Some(departure @ Departure::Draining) =
                    self.membership.departures.get_mut(&id)
                {
                    *departure = Departure::JournalSent;
                }
            }
            MetadataCommand::RemoveCore { id } => {
                self.depart(id, Departure::Lost)?;
                if let Some(core) = self.membership.cores.get(&id) {
                    self.revoke_core(core.key.clone());
                }
            }
            MetadataCommand::ReplaceCore { id } => {
                self.may_replace(id, |_| true)?;
                self.depart(id, Departure::Lost)?;
            }
            MetadataCommand::Placed { placements } => {
                for (raft_group, placement) in placements {
                    let known = self.placements.entry(raft_group).or_default();
                    if (placement.timeline, placement.entries) >= (known.timeline, known.entries) {
                        *known = placement;
                    }
                }
            }
            MetadataCommand::ChangeSettings { from, to } => {
                if ![&from, &to].contains(&&self.membership.settings) {
                    return Err(Rejection::SettingsChanged);
                }
                self.membership.settings = to;
                Arc::make_mut(&mut self.tenant_registry).set_default_retention(to.retention.into());
            }
            MetadataCommand::ChangeCa(change) => self.change_ca(change)?,
            MetadataCommand::SignOut { user, now } => {
                Arc::make_mut(&mut self.sign_outs).add(user, now);
            }
            MetadataCommand::FinishUpgrade => self.finish_upgrade()?,
            MetadataCommand::ChangeRegistry(change) => self.change_registry(change)?,
            MetadataCommand::CreateToken { fingerprint, token, now } => {
                Arc::make_mut(&mut self.registrations).add_token(fingerprint, token, now);
            }
            MetadataCommand::RevokeToken { fingerprint } => {
                Arc::make_mut(&mut self.registrations).tokens.remove(&fingerprint);
            }
            MetadataCommand::Join(applicant) => self.join(&applicant)?,
            MetadataCommand::EndRegistration { key, now } => self.end_registration(&key, now),
            MetadataCommand::PutRuleFiles { files, expected } => {
                self.put_rule_files(files, &expected)?;
            }
            MetadataCommand::SkipEntry(entry) => _ = self.membership.skipped_entries.insert(entry),
            MetadataCommand::ChangeRollout(change) => {
                Arc::make_mut(&mut self.rollout).apply(change, &self.registrations)?;
            }
            MetadataCommand::BeginRebuild { shard, timeline, core, accepts_loss } => {
                self.begin_rebuild(shard, timeline, Rebuild { core, until: None, accepts_loss });
            }
            MetadataCommand::FinishRebuilds { timelines } => {
                for (shard, timeline) in timelines {
                    if timeline == self.membership.timeline_of(shard) {
                        self.membership.rebuilds.remove(&shard);
                    }
                }
            }
            MetadataCommand::ChangeBackup { id, change } => {
                Arc::make_mut(&mut self.backup).apply(id, change, &self.membership);
            }
            MetadataCommand::RecordLoss(loss) => Arc::make_mut(&mut self.losses).record(loss),
            MetadataCommand::AcknowledgeLoss { id } => {
                Arc::make_mut(&mut self.losses).acknowledge(id)?;
            }
        }
        Ok(())
    }

    fn audited(&mut self, record: AuditRecord, command: MetadataCommand) -> Result<(), Rejection> {
        let outcome = self.carry_out(command);
        let error = outcome.as_ref().err().map(ToString::to_string);
        // A core that acts by itself repeats a rejected command again and again.
        if error.is_none() || !record.actor.address.is_empty() {
            self.add_to_audit_log(AuditRecord { error: Some(error.unwrap_or_default()), ..record });
        }
        outcome
    }

    fn join_edge(&mut self, id: String, member: EdgeMember) -> Result<(), Rejection> {
        self.check_edge(&id, &member)?;
        if member.is_core() {
            self.membership.edges_of_cores.insert(id.clone());
        }
        // An earlier data folder that was sent completely is of no further interest.
        self.edges.retain(|_, known| known.name != member.name || known.signed_off.is_none());
        self.edges.insert(id, member);
        Ok(())
    }

    fn set_scope(&mut self, edge: PeerName, scope: EdgeScope) -> Result<(), Rejection> {
        let node = Arc::make_mut(&mut self.registrations).nodes.get_mut(&edge);
        let node = node.ok_or(Rejection::UnknownEdge(edge.clone()))?;
        node.location = scope.labels.get(EdgeScope::REGION).cloned().unwrap_or_default();
        let previous = node.scope.replace(scope);
        if previous != node.scope {
            // The edge gets its scope with the tenant registry.
            Arc::make_mut(&mut self.tenant_registry).version += 1;
        }
        Ok(())
    }

    fn change_registry(&mut self, change: RegistryChange) -> Result<(), Rejection> {
        if let RegistryChange::DeleteTenant { name } = &change {
            let before = self.registrations.clone();
            Arc::make_mut(&mut self.registrations).remove_tenant(name);
            if self.registrations != before {
                Arc::make_mut(&mut self.tenant_registry).version += 1;
            }
            for feed in self.feeds.values_mut() {
                Arc::make_mut(feed).remove(name);
            }
        }
        Ok(Arc::make_mut(&mut self.tenant_registry).apply(change)?)
    }

    fn drain_core(&mut self, id: u64, force: bool) -> Result<(), Rejection> {
        if self.membership.is_lost(id) {
            Err(Rejection::BeingReplaced)
        } else if self.membership.departures.contains_key(&id) {
            Ok(())
        } else if !force && self.membership.staying().count() <= REPLICAS {
            Err(Rejection::TooFewCores)
        } else {
            self.depart(id, Departure::Draining)
        }
    }

    fn begin_rebuild(&mut self, shard: u16, timeline: Timeline, rebuild: Rebuild) {
        if timeline > self.membership.timeline_of(shard) {
            self.membership.timelines.insert(shard, timeline);
            self.membership.rebuilds.insert(shard, rebuild);
            let placement =
                Placement { timeline, voters: [rebuild.core].into(), ..Placement::default() };
            self.placements.insert(ShardId(shard).into(), placement);
        }
    }

    fn put_rule_files(
        &mut self,
        changes: DocumentChanges,
        expected: &BTreeMap<Arc<str>, u64>,
    ) -> Result<(), Rejection> {
        let mut files = Documents::clone(&self.rule_files);
        put(&mut files, changes);
        let is_expected =
            |(key, digest): (&Arc<str>, &u64)| document_digest(self.rule_files.get(key)) == *digest;
        // A command that is applied twice changes nothing the second time.
        if !expected.iter().all(is_expected) && files != *self.rule_files {
            return Err(Rejection::RuleFileChanged);
        }
        if files.iter().map(|(key, file)| key.len() + file.len()).sum::<usize>()
            > MAX_RULE_FILES_BYTES
        {
            return Err(Rejection::RuleFilesTooLarge { max_mib: MAX_RULE_FILES_BYTES >> 20 });
        }
        self.rule_files = Arc::new(files);
        Ok(())
    }

    fn join(&mut self, applicant: &Applicant) -> Result<(), Rejection> {
        let Applicant { key, now, .. } = applicant;
        if self.registrations.for_key(key).is_some() {
            return Ok(());
        }
        if self.membership.has_revoked(key) || self.registrations.ended.contains_key(key) {
            return Err(JoinRejection::Removed.into());
        }
        let (name, node) = Arc::make_mut(&mut self.registrations).use_token(applicant)?;
        if let Some(earlier) =
            self.registrations.nodes.get(&name).map(|earlier| earlier.key.clone())
        {
            self.end_registration(&earlier, *now);
        }
        Arc::make_mut(&mut self.registrations).nodes.insert(name, node);
        Ok(())
    }

    fn end_registration(&mut self, key: &str, now: Timestamp) {
        match self.registrations.for_key(key).map(|(name, _)| name.clone()) {
            Some(name) if name.is_core() => self.revoke_core(key.to_owned()),
            Some(name) => {
                let registrations = Arc::make_mut(&mut self.registrations);
                registrations.nodes.remove(&name);
                registrations.end_edge(key.to_owned(), now);
            }
            None => {}
        }
    }

    fn expire_edges(&mut self, now: Timestamp) {
        let expired: Vec<_> = self.edges.extract_if(.., |_, edge| edge.has_expired(now)).collect();
        for (_, EdgeMember { name, .. }) in expired {
            if self.edges.values().all(|other| other.name != name) {
                Arc::make_mut(&mut self.registrations).nodes.remove(&name);
            }
        }
    }

    fn revoke_core(&mut self, key: String) {
        Arc::make_mut(&mut self.registrations).nodes.retain(|_, node| node.key != key);
        self.membership.revoked_keys.insert(key);
    }

    /// Checks that an edge may send under this id, and that its build fits the cluster.
    pub fn check_edge(
        &self,
        id: &str,
        EdgeMember { name, region, levels, .. }: &EdgeMember,
    ) -> Result<(), Rejection> {
        if region.len() > MAX_REGION_BYTES {
            return Err(Rejection::LongRegion { edge: name.clone(), max_bytes: MAX_REGION_BYTES });
        }
        match self.edges.get(id) {
            None if self.edges.values().filter(|edge| edge.name == *name).count()
                >= MAX_FOLDERS_OF_EDGE =>
            {
                Err(Rejection::TooManyFolders { edge: name.clone(), folders: MAX_FOLDERS_OF_EDGE })
            }
            Some(EdgeMember { name: owner, .. }) if owner != name => {
                Err(Rejection::CopiedFolder { edge: name.clone(), owner: owner.clone() })
            }
            Some(_) | None => Ok(levels.check(name, levels.edge_level_in(self.membership.level))?),
        }
    }

    fn put_core(&mut self, id: u64, member: CoreMember) -> Result<(), Rejection> {
        let membership = &mut self.membership;
        member.levels.unwrap_or_default().check(&member.name, membership.level)?;
        if membership.has_revoked(&member.key) {
            return Err(Rejection::CoreRemoved(member.name));
        }
        if !membership.cores.contains_key(&id) {
            if membership.departures.contains_key(&id) {
                return Err(Rejection::CoreLeft(member.name));
            }
            if let Some(earlier) = membership.id_of(&member.name) {
                membership.departures.insert(earlier, Departure::Lost);
            }
        }
        self.note_first_core(&member);
        self.membership.cores.insert(id, member);
        Ok(())
    }

    /// Checks whether the cluster may replace a dead core without an operator. The error says why
    /// it may not.
    pub fn may_replace(
        &self,
        dead: u64,
        is_up: impl Fn(u64) -> bool,
    ) -> Result<(), ReplaceRejection> {
        let membership = &self.membership;
        membership.may_replace(dead, is_up)?;
        if !membership.cores.keys().any(|id| membership.is_lost(*id)) {
            return Ok(());
        }
        // Cores are replaced one at a time, unless the earlier replacement waits for this dead core
        // to take a replica.
        let wanted = Topology::new(Arc::new(membership.clone())).voters;
        let waits_for_dead = self.placements.iter().any(|(id, Placement { voters, .. })| {
            voters.iter().any(|voter| membership.is_lost(*voter))
                && wanted[id].contains(&dead)
                && !voters.contains(&dead)
        });
        if waits_for_dead { Ok(()) } else { Err(ReplaceRejection::OtherReplacement) }
    }

    fn depart(&mut self, id: u64, departure: Departure) -> Result<(), Rejection> {
        if self.membership.staying().all(|(other, _)| other == id) {
            return Err(Rejection::LastCore);
        }
        if self.membership.cores.contains_key(&id) {
            self.membership.departures.insert(id, departure);
        }
        Ok(())
    }

    /// Removes a leaving core from the membership once no Raft group needs it any more.
    fn forget_departed_cores(&mut self) {
        // A learner of a shard may have become a voter since the report. In the other Raft groups,
        // every core is a learner.
        let is_needed = |core: &u64| {
            self.placements.iter().any(|(id, placement)| {
                placement.voters.contains(core)
                    || (id.is_shard() && placement.learners.contains(core))
            })
        };
        let has_left = |id: &u64, _: &mut CoreMember| match self.membership.departures.get(id) {
            None | Some(Departure::Draining) => false,
            Some(Departure::JournalSent | Departure::Lost) => !is_needed(id),
        };
        let departed: Vec<_> = self.membership.cores.extract_if(.., has_left).collect();
        for (id, core) in departed {
            // A core that the others have replaced by themselves may come back.
            if !self.membership.is_lost(id) {
                self.revoke_core(core.key);
            }
        }
    }

    fn forget_releases_of_removed_nodes(&mut self) {
        let is_registered = |name: &PeerName| self.registrations.nodes.contains_key(name);
        if !self.rollout.nodes.keys().all(is_registered) {
            Arc::make_mut(&mut self.rollout).nodes.retain(|name, _| is_registered(name));
        }
    }

    fn finish_upgrade(&mut self) -> Result<(), Rejection> {
        let level = self.membership.newest_level();
        let outdated = self.membership.outdated_cores();
        if !outdated.is_empty() {
            return Err(Rejection::NotUpgraded { level, cores: outdated });
        }
        self.membership.level = self.membership.level.max(level);
        Ok(())
    }
}
