//! Why a change of the cluster is rejected. Each message says what to do.

use thiserror::Error;
use tributary_access::RegistryRejection;
use tributary_proto::link::UnfitBuild;
use tributary_tls::pki::PeerName;

use crate::membership::ReplaceRejection;
use crate::raft_group_id::RaftGroupId;
use crate::registrations::JoinRejection;
use crate::rollout::LockRejection;

/// The reason why a change was rejected. Nothing has changed then.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Rejection {
    #[error(transparent)]
    Registry(#[from] RegistryRejection),
    #[error(transparent)]
    Join(#[from] JoinRejection),
    #[error(transparent)]
    Lock(#[from] LockRejection),
    #[error(transparent)]
    Replace(#[from] ReplaceRejection),
    #[error(transparent)]
    Build(#[from] UnfitBuild),
    #[error("the settings were changed meanwhile: try again")]
    SettingsChanged,
    #[error(
        "a rotation of the CA is under way: see 'tributary ctl ca status', and finish it with 'tributary ctl ca withdraw'"
    )]
    CaRotating,
    #[error("these still need the previous CA: {}. Start the nodes that are stopped, or remove those that are gone for good. --force goes on without edges, which then have to join again", nodes.join(", "))]
    CaNeeded { nodes: Vec<String> },
    #[error("these cores cannot read format level {level}: {}. Upgrade them, or remove those that are gone for good", cores.join(", "))]
    NotUpgraded { level: u32, cores: Vec<String> },

    #[error("{0} is not registered: see 'tributary ctl edge list'")]
    UnknownEdge(PeerName),
    #[error("there is no core {0:?}: see 'tributary ctl core list'")]
    UnknownCore(String),
    #[error("{0} can only join with its own name and public key")]
    OtherIdentity(PeerName),
    #[error(
        "a core named {0} is running in the cluster: give the new core a token with another name"
    )]
    CoreNameInUse(String),
    #[error("{0} was removed from the cluster: start it with an empty data folder and a new token")]
    CoreRemoved(String),
    #[error("others keep changing this rule file: try again")]
    RuleFileChanged,
    #[error("{0} has left the cluster: start it with an empty data folder")]
    CoreLeft(String),
    #[error("the core is being replaced already: wait until it has joined again under a new id")]
    BeingReplaced,
    #[error(
        "fewer than three cores would remain, and the next failure would stop the cluster: add a core first, or use --force"
    )]
    TooFewCores,
    #[error("the last core of a cluster cannot leave")]
    LastCore,
    #[error(
        "{0} does not answer, so it cannot send what its journal holds: start it, or use 'tributary ctl core remove' if it is lost"
    )]
    DrainedCoreDown(String),
    #[error(
        "{0} is unreachable, and the drain would wait for it: start or remove it first, or use --force"
    )]
    OtherCoreDown(String),
    #[error("{0} is running: use 'tributary ctl core drain {0}'")]
    CoreRunning(String),
    #[error(
        "{group} has no quorum without {core} ({shortage}): start the cores that are down first, or see 'When a shard is lost' in docs/guides/backup.md"
    )]
    NeededForQuorum { group: RaftGroupId, core: String, shortage: String },
    #[error(
        "the cluster has a quorum, so it needs no force: use 'tributary ctl core remove' for a core that is lost"
    )]
    HasQuorum,
    #[error("{0} has answered within the last seconds, so it is not lost")]
    NotLost(String),
    #[error("{0} does not answer: start it, or add it to --lost if it is lost for good")]
    NotNamedAsLost(String),
    #[error(
        "{0} has the best copy of the cluster metadata: run this command there, or name it with --address"
    )]
    OtherSurvivor(String),
    #[error("no core that answers has the cluster metadata: restore the cluster from its backup")]
    NoMetadataLeft,

    #[error("the region of {edge} is longer than {max_bytes} bytes")]
    LongRegion { edge: PeerName, max_bytes: usize },
    #[error(
        "{edge} has had {folders} data folders: remove the earlier ones with 'tributary ctl edge remove ID'"
    )]
    TooManyFolders { edge: PeerName, folders: usize },
    #[error(
        "the data folder of {edge} is a copy of that of {owner}: start {edge} with an empty folder and a new token"
    )]
    CopiedFolder { edge: PeerName, owner: PeerName },

    #[error("there is no shard {0}")]
    UnknownShard(u32),
    #[error(
        "a replica of shard {shard} has applied the entry {index}, so nothing was skipped. A replica that has stopped copies the shard from it"
    )]
    EntryApplied { shard: u16, index: u64 },
    #[error(
        "{0} does not answer, and may have applied the entry: start it, or remove it with 'tributary ctl core remove'"
    )]
    ReplicaDown(String),
    #[error(
        "no replica of shard {shard} has stopped at the entry {index}: see 'tributary ctl status'"
    )]
    NotStopped { shard: u16, index: u64 },
    #[error(
        "shard {0} has a quorum of healthy replicas, so it needs no rebuild: use --force to rebuild it anyway"
    )]
    ShardWorks(u16),
    #[error(
        "no core that answers has a healthy replica of shard {0}, and no backup has it: start the cores that are down, or use --force to go on with an empty shard"
    )]
    NothingToRebuildFrom(u16),
    #[error("shard {0} was rebuilt 65,535 times: restore the cluster from its backup")]
    TooManyRebuilds(u16),
    #[error("there is no loss {0}: see 'tributary ctl loss list'")]
    UnknownLoss(u64),

    #[error("all rule files together may have {max_mib} MiB after compression: delete some")]
    RuleFilesTooLarge { max_mib: usize },
    #[error("another core evaluates the rules")]
    OtherEvaluator,
}
