//! A core's options, from the configuration and the build.

use std::sync::Arc;

use tributary_access::Access;
use tributary_metadata::Settings;
use tributary_proto::link::{CoreMember, Levels};

#[derive(Clone)]
pub struct CoreOptions {
    /// The name in the core's certificate, without `core/`.
    pub name: String,
    pub zone: String,
    /// The address at which the other cores reach this one.
    pub address: String,
    pub admin_address: String,
    /// The hash of the core's public key, in hexadecimal digits.
    pub key: String,
    /// The URL to which this core uploads backups. It is empty if there is none.
    pub backup_url: String,
    /// Whether a core without a saved membership bootstraps a cluster. Otherwise it joins that of
    /// its `peers`.
    pub bootstraps: bool,
    /// Addresses at which the core looks for its cluster, beside those in its saved membership.
    pub peers: Vec<String>,
    /// The number of shards of a new cluster. An existing cluster keeps its own.
    pub shards: u16,
    /// The settings of a new cluster. An existing cluster keeps its own.
    pub settings: Settings,
    pub levels: Levels,
    /// The access control of this core, which is offered each version of the tenant registry.
    pub access: Arc<Access>,
    /// The number of entries of each log that are kept although a checkpoint contains them, and
    /// no member is known to lack them.
    pub entries_kept: u64,
    /// Whether a shard also keeps the entries that a member lacks. Tests switch this off in order
    /// to cause copies.
    pub keeps_missed_entries: bool,
    pub copy_bytes_per_second: u64,
}

impl Default for CoreOptions {
    fn default() -> Self {
        CoreOptions {
            name: String::new(),
            zone: String::new(),
            address: String::new(),
            admin_address: String::new(),
            key: String::new(),
            backup_url: String::new(),
            bootstraps: false,
            peers: Vec::new(),
            shards: tributary_store::Options::default().shards,
            settings: Settings::default(),
            levels: Levels::SUPPORTED,
            access: Arc::default(),
            entries_kept: 10_000,
            keeps_missed_entries: true,
            copy_bytes_per_second: 100 << 20,
        }
    }
}

impl CoreOptions {
    /// This core as the membership should list it.
    pub(crate) fn member(&self) -> CoreMember {
        CoreMember {
            address: self.address.clone(),
            admin_address: self.admin_address.clone(),
            key: self.key.clone(),
            backup_url: self.backup_url.clone(),
            name: self.name.clone(),
            zone: self.zone.clone(),
            release: env!("CARGO_PKG_VERSION").into(),
            levels: Some(self.levels),
        }
    }
}
