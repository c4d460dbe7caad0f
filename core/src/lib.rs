//! Starts and stops a core. The binary, the simulator and the tests all call [`Core::start`].
//!
//! ```text
//! start:  link ─▶ find the cluster ─▶ shards and Raft ─▶ finish a restore ─▶ built-in edge ─▶ serve other nodes ─▶ services
//! stop:   services (retention, rules, backup) ─▶ built-in edge ─▶ transfer leaderships, shards ─▶ link
//! ```
//!
//! A core gets its disk, its link, its clock and its threads from an [`Environment`]. It opens no
//! TCP port: the binary serves OTLP, the HTTP API and the admin API from the parts in a
//! [`CoreHandle`].
//!
//! An edge can run a small core too, its [`LocalCopy`].

mod environment;
mod error;
mod joined_core;
mod local_copy;
mod new_cluster;
mod options;
mod running;
mod series;
#[cfg(feature = "testing")]
pub mod testing;

pub use environment::{Environment, Executor, LinkPort};
pub use error::CoreError;
pub use local_copy::{CopyHost, CopySpace, CopyStatus, LocalCopy};
pub use options::Options;
pub use running::{Core, CoreHandle};
