//! The options of a process, from the command line and the configuration file.

use std::path::PathBuf;

use tributary_config::{Budgets, Config};

use super::joining::Joining;

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The path of the data folder.
    pub data: PathBuf,
    /// The number that is added to every port.
    pub port_offset: u16,
    pub config: Config,
    /// The limits that derive from the memory in `config`, the node's role and its machine.
    pub budgets: Budgets,
    /// The file that `config` was read from.
    pub config_file: Option<PathBuf>,
    pub joining: Joining,
    /// The host at which other nodes reach a core, instead of that in `link.advertise_address`.
    pub advertise: Option<String>,
    /// The seed of the demo's traffic, if the process runs the demo.
    pub demo: Option<u64>,
}
