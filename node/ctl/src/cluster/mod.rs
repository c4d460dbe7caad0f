//! The commands that concern the cluster and its nodes.

pub(crate) mod ca;
pub(crate) mod clock;
pub(crate) mod cores;
pub(crate) mod edges;
pub(crate) mod losses;
mod scopes;
pub(crate) mod settings;
pub(crate) mod shards;
pub(crate) mod status;
pub(crate) mod tokens;
pub(crate) mod upgrade;
