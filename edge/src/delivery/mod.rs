//! Delivers batches from the outbox to the shards, and keeps what the edge knows about its cluster.

pub(crate) mod backup_marks;
pub(crate) mod bundles;
pub(crate) mod copy_queue;
pub(crate) mod damage_report;
pub(crate) mod exemplar_queue;
pub(crate) mod joined_cluster;
pub(crate) mod link_report;
pub(crate) mod outbox;
pub(crate) mod registry_file;
pub(crate) mod remote_shards;
pub(crate) mod reported_losses;
pub(crate) mod shard_sender;
