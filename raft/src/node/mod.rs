//! This core among the others: its id, the cluster's membership, and its links. Nothing here knows
//! openraft.

pub(crate) mod core_links;
pub(crate) mod node_file;
pub(crate) mod options;
pub(crate) mod peer;
pub(crate) mod raft_node;
pub(crate) mod restore_file;
