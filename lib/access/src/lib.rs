//! Tenants and API keys: what a request may do, and how much a tenant may use. No IO.
//!
//! ```text
//! ctl ── RegistryChange ──▶ cluster metadata ── TenantRegistry ──▶ Access, in every core and edge
//!                                                                   │
//! request ── headers and a Permission ──▶ Access::authorize ────────┴──▶ Caller, or Denied
//! ```
//!
//! - The [`TenantRegistry`] lists the tenants and the hashes of all API keys. Each change raises
//!   its version.
//! - [`Access`] holds the newest tenant registry that a process has, and an [`Account`] with the
//!   use of each tenant.
//! - [`Access::share`] is the part of a budget that a tenant may hold, such as of the slots for
//!   queries. [`QueueShare`] applies the same rule to queues on disk.
//! - [`ConnectionSlots`] choose the connection that a full port closes for a new one.
//! - A [`KeyPolicy`] says whether a port requires API keys. It depends on where the node listens,
//!   never on the request.

mod access;
mod account;
mod active_series;
mod allowed_hosts;
mod authorize;
#[cfg(test)]
mod authorize_test;
mod cardinality;
mod cipher;
mod connection_slots;
mod credentials;
mod key;
mod name_sampler;
mod rate;
mod recent_bytes;
mod refusal_log;
mod rejections;
mod secret;
mod share;
pub mod stored;
mod tenant;
mod tenant_registry;

pub use access::Access;
pub use account::{Account, Volume};
pub use active_series::ActiveSeries;
pub use allowed_hosts::AllowedHosts;
pub use authorize::{Caller, Denied, KeyPolicy, Permission};
pub use cardinality::{Restrictions, TemplateMode, TenantTemplates};
pub use cipher::Cipher;
pub use connection_slots::{
    ConnectionActivity, ConnectionSlot, ConnectionSlots, Evictable, SlotGuard,
};
pub use credentials::{key_in, tenant_in};
pub use key::{Key, Principal, Role, Scope};
pub use name_sampler::NameSampler;
pub use rate::{OverLimit, Rate};
pub use refusal_log::RefusalLog;
pub use secret::{Fingerprint, new_key, new_secret};
pub use share::QueueShare;
pub use tenant::{Limits, MetricRules, Retention, SeriesLimits, TenantSpec};
pub use tenant_registry::{RegistryChange, RegistryRejection, TenantRegistry};

/// The declarations of this crate's metrics.
pub const METRICS: &[&[tributary_runtime::MetricSpec]] = &[access::SPECS, account::SPECS];
