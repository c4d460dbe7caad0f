//! The parts that the commands `core`, `dev` and `edge` share: options, ports, signals, the data
//! folder, and a `Process` that runs edges and stops its tasks in stages.

mod data_folder;
pub(crate) mod disk_space;
mod endpoints;
mod health_port;
mod joining;
mod local_edges;
mod options;
pub(crate) mod ports;
mod protection;
pub(crate) mod running;
mod signals;
mod stages;
mod system;

pub(crate) use data_folder::DataFolder;
pub(crate) use health_port::HealthPort;
pub use joining::{Joining, RestoreSource};
pub use options::Options;
pub(crate) use protection::Protection;
pub(crate) use running::Process;
pub(crate) use signals::StopSignals;
pub(crate) use system::announce_readiness;
pub use system::budgets;
