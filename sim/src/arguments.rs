//! The command line.

use clap::Parser;
use clap::builder::PossibleValuesParser;
use tributary_model::Duration;
use tributary_sim::{Fault, InjectedBug, SCRIPTS, Scale};

use crate::job::Job;

/// Runs edges and cores in the simulator. sim/README.md explains how to use it.
#[derive(Clone, Debug, Parser)]
pub(crate) struct Arguments {
    /// Begins new seeds for this long
    #[arg(long, default_value = "1m")]
    pub(crate) time: Duration,
    /// Runs this number of seeds instead, however long they take
    #[arg(long, value_name = "N")]
    pub(crate) seeds: Option<u64>,
    /// The first seed. The default follows from the time, so that each run has fresh seeds
    #[arg(long, value_name = "SEED")]
    pub(crate) start: Option<u64>,
    /// Goes on after a seed has failed, and does not shrink it
    #[arg(long)]
    pub(crate) keep_going: bool,
    /// Runs each script first, with the first seed
    #[arg(long)]
    pub(crate) scripts: bool,
    /// Injects each of the simulator's own bugs in turn. A seed has to catch it in the given time
    #[arg(long)]
    pub(crate) bugs: bool,
    /// Runs only this seed, and prints its plan and its timeline
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Prints every event of that seed
    #[arg(long, requires = "seed")]
    pub(crate) print: bool,
    /// Switches these faults on in every seed
    #[arg(long, value_delimiter = ',', value_name = "FAULTS")]
    with: Vec<Fault>,
    /// Switches these faults off
    #[arg(long, value_delimiter = ',', value_name = "FAULTS")]
    without: Vec<Fault>,
    /// Keeps the plan of a seed, and draws all times and choices anew
    #[arg(long, default_value_t = 0, value_name = "N")]
    variant: u64,
    /// Runs this script instead of the scenario
    #[arg(long, value_parser = PossibleValuesParser::new(SCRIPTS.iter().map(|script| script.name)))]
    script: Option<String>,
    /// Injects this bug
    #[arg(long)]
    bug: Option<InjectedBug>,
    /// Measures the traffic of a cluster with so many cores, without faults
    #[arg(long, value_name = "N")]
    cores: Option<u8>,
    /// The shards of that cluster
    #[arg(long, default_value_t = 64, value_name = "N", requires = "cores")]
    shards: u16,
    /// The edges of that cluster
    #[arg(long, default_value_t = 200, value_name = "N", requires = "cores")]
    edges: u16,
}

impl Arguments {
    pub(crate) fn scale(&self) -> Option<Scale> {
        Some(Scale { cores: self.cores?, shards: self.shards, edges: self.edges })
    }

    pub(crate) fn job(&self, seed: u64) -> Job {
        Job {
            seed,
            variant: self.variant,
            with: self.with.clone(),
            without: self.without.clone(),
            script: self.script.clone(),
            bug: self.bug,
        }
    }
}
