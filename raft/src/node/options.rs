//! What the configuration and the build say about a core.

use tributary_proto::link::{CoreMember, Levels};

use crate::state::settings::Settings;

#[derive(Clone, Debug)]
pub struct CoreOptions {
    /// The name in the core's certificate, without `core/`.
    pub name: String,
    pub zone: String,
    /// The address at which the other cores reach this one. If it is empty, the core finds it out.
    pub address: String,
    /// The addresses of the cores that form a new cluster, or through which this core finds its cluster.
    pub initial_members: Vec<String>,
    /// The number of shards and the settings of a new cluster. An existing cluster keeps its own.
    pub shards: u16,
    pub settings: Settings,
    pub levels: Levels,
    /// The number of entries of each log that are kept for members that are away, although a checkpoint contains them.
    pub entries_kept: u64,
}

impl Default for CoreOptions {
    fn default() -> Self {
        CoreOptions {
            name: String::new(),
            zone: String::new(),
            address: String::new(),
            initial_members: Vec::new(),
            shards: tributary_store::Options::default().shards,
            settings: Settings::default(),
            levels: Levels::SUPPORTED,
            entries_kept: 10_000,
        }
    }
}

impl CoreOptions {
    /// This core as the roster should list it.
    pub(crate) fn member(&self) -> CoreMember {
        CoreMember {
            address: self.address.clone(),
            name: self.name.clone(),
            zone: self.zone.clone(),
            release: env!("CARGO_PKG_VERSION").into(),
            levels: Some(self.levels),
        }
    }
}
