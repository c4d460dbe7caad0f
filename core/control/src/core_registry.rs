//! How cores join the membership, and how they are drained, removed and replaced.

use tracing::{info, warn};
use tributary_link::PeerIdentity;
use tributary_metadata::{MetadataCommand, RaftGroupId, Rejection, id_text};
use tributary_proto::link::Join;
use tributary_raft::{ChangeError, Cluster};
use tributary_tls::pki::PeerName;

use crate::error::ControlError;
use crate::status::{ClusterStatus, group_that_needs, is_heard};

pub struct CoreRegistry {
    pub(crate) cluster: Cluster,
    pub(crate) status: ClusterStatus,
}

impl CoreRegistry {
    /// Begins to drain the core with this name or id, and returns its id. Without `force`, three
    /// cores must remain, and all cores must run.
    pub async fn drain(&self, core: &str, force: bool) -> Result<String, ChangeError> {
        let id = self.find_core(core)?;
        // The cores are asked, since one that has just joined or started has answered no heartbeat.
        if !self.cluster.answers(id).await {
            return Err(Rejection::DrainedCoreDown(core.into()).into());
        }
        let membership = self.cluster.membership();
        for other in membership.staying().map(|(other, _)| other).collect::<Vec<_>>() {
            if !force && !self.cluster.answers(other).await {
                return Err(Rejection::OtherCoreDown(membership.name(other)).into());
            }
        }
        self.cluster.change(MetadataCommand::DrainCore { id, force }).await?;
        Ok(id_text(id))
    }

    /// Begins to replace the replicas of the lost core with this name or id, and returns its id.
    pub async fn remove(&self, core: &str) -> Result<String, ChangeError> {
        let registered =
            self.cluster.metadata().registrations.nodes.get(&PeerName::Core(core.into())).cloned();
        let id = match (self.find_core(core), registered) {
            // The others have replaced the core already, or it has never joined.
            (Err(_), Some(registered)) => {
                let now = self.cluster.now();
                let end = MetadataCommand::EndRegistration { key: registered.key, now };
                return self.cluster.change(end).await.map(|()| String::new());
            }
            (found, _) => found?,
        };
        self.check_removable(id).await?;
        self.cluster.change(MetadataCommand::RemoveCore { id }).await?;
        Ok(id_text(id))
    }

    /// Adds a new core to the membership. It replaces an earlier core of the same name, unless that
    /// one is still running.
    pub(crate) async fn join(
        &self,
        peer: &PeerIdentity,
        Join { node: id, member }: Join,
    ) -> Result<(), ControlError> {
        let member = member.filter(|member| {
            peer.name == PeerName::Core(member.name.clone()) && member.key == peer.key.to_string()
        });
        let member = member.ok_or_else(|| Rejection::OtherIdentity(peer.name.clone()))?;
        // A request that cannot succeed now must not stay in the log: the earlier core may be back
        // by the time it is applied.
        self.cluster.change(MetadataCommand::Barrier).await?;
        if let Some(earlier) =
            self.cluster.membership().id_of(&member.name).filter(|earlier| *earlier != id)
        {
            if self.cluster.answers(earlier).await {
                return Err(Rejection::CoreNameInUse(member.name).into());
            }
            if is_heard(&self.status.get().await, earlier) {
                return Err(ControlError::Unavailable(
                    "the earlier core of this name was still reachable a moment ago".into(),
                ));
            }
        }
        info!(core = member.name, address = member.address, "a core asks to join the cluster");
        match self.cluster.change(MetadataCommand::PutCore { id, member }).await {
            // The core has missed the response to its first request, and was drained or replaced
            // since. The membership tells it which, as it tells any other core.
            Err(ChangeError::Refused(Rejection::CoreLeft(_))) => Ok(()),
            changed => Ok(changed?),
        }
    }

    /// Declares a core lost that has been silent for `cluster.replace_after`. Only the leader of
    /// the cluster metadata does so.
    pub(crate) async fn replace_dead_core(&self) {
        let cluster = &self.cluster;
        let membership = cluster.membership();
        let Some(after) = membership.settings.replace_after() else { return };
        if !cluster.leads_metadata() {
            return;
        }
        for id in cluster.other_cores() {
            if cluster.silence(id) >= after
                && cluster.metadata().may_replace(id, |other| cluster.is_up(other)).is_ok()
                && self.check_removable(id).await.is_ok()
                && cluster.change(MetadataCommand::ReplaceCore { id }).await.is_ok()
            {
                warn!(
                    core = membership.name(id),
                    "a core has been unreachable for {} s, and the others take over its shards",
                    after.as_secs()
                );
            }
        }
    }

    /// Checks that the core `id` can be removed: it responds to no other core, and each of its Raft
    /// groups has a quorum without it.
    async fn check_removable(&self, id: u64) -> Result<(), Rejection> {
        let status = self.status.get().await;
        let metadata = self.cluster.metadata();
        let name = self.cluster.membership().name(id);
        if is_heard(&status, id) || self.cluster.answers(id).await {
            return Err(Rejection::CoreRunning(name));
        }
        let Some(needing) = group_that_needs(id, &status, &metadata) else { return Ok(()) };
        let group = RaftGroupId(needing.shard);
        Err(Rejection::NeededForQuorum { group, core: name, shortage: needing.shortage.clone() })
    }

    pub(crate) fn find_core(&self, wanted: &str) -> Result<u64, Rejection> {
        let membership = self.cluster.membership();
        let name = match PeerName::parse_unchecked(wanted) {
            Some(PeerName::Core(name)) => name,
            Some(PeerName::Edge(_)) | None => wanted.to_owned(),
        };
        let any =
            membership.cores.iter().find(|(id, core)| core.name == name || id_text(**id) == name);
        membership
            .id_of(&name)
            .or(any.map(|(id, _)| *id))
            .ok_or_else(|| Rejection::UnknownCore(wanted.into()))
    }
}
