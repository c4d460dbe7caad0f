//! `tributary ctl`: the operator's commands. They print tables for people, and JSON for programs.

mod ca;
mod client;
mod cores;
mod edges;
mod progress;
mod settings;
mod shards;
mod status;
mod table;

use anyhow::Result;
use clap::Subcommand;

#[derive(Subcommand)]
pub enum Command {
    /// Makes the certificates with which nodes recognise each other
    #[command(subcommand)]
    Ca(ca::CaCommand),
    /// Shows how the cluster is, and what needs attention
    Status(status::StatusArgs),
    /// Lists, drains and removes cores
    #[command(subcommand)]
    Node(cores::NodeCommand),
    /// Lists shards, with their leaders and replicas
    #[command(subcommand)]
    Shard(shards::ShardCommand),
    /// Lists and removes edges
    #[command(subcommand)]
    Edge(edges::EdgeCommand),
    /// Shows and changes the settings that all cores share, such as retention
    #[command(subcommand)]
    Settings(settings::SettingsCommand),
    /// Ends a rolling upgrade
    #[command(subcommand)]
    Upgrade(settings::UpgradeCommand),
}

pub async fn run(command: Command) -> Result<()> {
    match command {
        Command::Ca(command) => ca::run(command),
        Command::Status(args) => status::run(args).await,
        Command::Node(command) => cores::run(command).await,
        Command::Shard(command) => shards::run(command).await,
        Command::Edge(command) => edges::run(command).await,
        Command::Settings(command) => settings::run(command).await,
        Command::Upgrade(command) => settings::upgrade(command).await,
    }
}
