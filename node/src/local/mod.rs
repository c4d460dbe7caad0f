//! Commands that concern the node on this machine: `tributary health`, `tributary edge --check`,
//! and the steps that `install.sh` asks the cluster for.

pub mod health;
pub mod installer;
pub mod network_check;

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use tributary_config::Config;

use crate::process::ports::Ports;

/// The arguments of the node that decide on its ports.
#[derive(Args)]
pub struct PortArgs {
    /// The node's configuration file
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's --listen
    #[arg(long, value_name = "IP")]
    listen: Option<String>,
    /// The node's --port-offset
    #[arg(long, value_name = "N", default_value_t = 0)]
    port_offset: u16,
}

impl PortArgs {
    fn ports(&self) -> Result<Ports> {
        let mut listen = Config::load_or_default(self.config.as_deref())?.listen;
        listen.address = self.listen.clone().unwrap_or(listen.address);
        Ports::new(&listen, self.port_offset)
    }
}
