//! `tributary ctl migrate`: the way from a Collector and a Prometheus (decision 0122).

mod collector;
mod compare;

use anyhow::Result;
use clap::Subcommand;

#[derive(Subcommand)]
pub enum MigrateCommand {
    /// Reads the configuration of an OpenTelemetry Collector, writes the files of a tenant and an
    /// edge, and names each line that it cannot carry over. It needs no cluster
    Collector(collector::CollectorArgs),
    /// Runs the queries of dashboards and rule files against the old server and against Tributary,
    /// and compares the results. Exits with 3 if any differ for no known reason
    Compare(Box<compare::CompareArgs>),
}

/// Runs a command of `tributary ctl migrate`, and returns the exit code.
pub(crate) async fn run(command: MigrateCommand) -> Result<u8> {
    match command {
        MigrateCommand::Collector(args) => collector::run(&args).map(|()| 0),
        MigrateCommand::Compare(args) => compare::run(&args).await,
    }
}
