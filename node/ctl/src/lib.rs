//! `tributary ctl`: the operator's commands. They print tables for people, and JSON for programs.

#[macro_use]
mod output;

mod audit;
mod backup;
mod cardinality;
mod client;
mod cluster;
mod explain;
mod http_api;
mod import;
mod keys;
mod login;
mod migrate;
mod plan;
mod prices;
mod progress;
mod rule_checks;
mod rule_files;
mod rules;
mod session_file;
mod slos;
mod table;
mod templates;
mod tenants;

use anyhow::Result;
use clap::Subcommand;
use cluster::{ca, clock, cores, edges, losses, settings, shards, status, tokens, upgrade};
use futures::future::LocalBoxFuture;
pub use rule_files::read_matching;

#[derive(Subcommand)]
pub enum Command {
    /// Shows the cluster status, and what needs attention. Exits with 3 if the cluster is degraded,
    /// and with 4 if it is unhealthy
    Status(status::StatusArgs),
    /// Signs in with single sign-on. Later commands for the same address then need no API key
    Login(client::AdminArgs),
    /// Ends all your sessions
    Logout(client::AdminArgs),
    /// Adds, lists, drains and removes cores
    #[command(subcommand)]
    Core(cores::CoreCommand),
    /// Lists shards with their leaders and replicas, and repairs them
    #[command(subcommand)]
    Shard(shards::ShardCommand),
    /// Adds, lists and removes edges
    #[command(subcommand)]
    Edge(edges::EdgeCommand),
    /// Lists, creates and verifies backups
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Lists and acknowledges known losses of data
    #[command(subcommand)]
    Loss(losses::LossCommand),
    /// Creates, shows and deletes tenants
    #[command(subcommand)]
    Tenant(tenants::TenantCommand),
    /// Shows which services, metrics and labels have the most label sets, and what they cost
    Cardinality(cardinality::CardinalityArgs),
    /// Lists, pins, corrects and rejects the templates that replace span names with ids in them
    #[command(subcommand)]
    Template(templates::TemplateCommand),
    /// Lists and imports the prices of language models
    #[command(subcommand)]
    Price(prices::PriceCommand),
    /// Creates, lists and revokes API keys
    #[command(subcommand)]
    Key(keys::KeyCommand),
    /// Shows who has changed what, the newest change first
    Audit(audit::AuditArgs),
    /// Applies, lists and tests recording and alerting rules
    #[command(subcommand)]
    Rule(rules::RuleCommand),
    /// Shows and changes service level objectives (SLOs)
    #[command(subcommand)]
    Slo(slos::SloCommand),
    /// Shows incidents, and which labels account for a change in the failures, slow requests or
    /// traffic of a service
    Explain(explain::ExplainArgs),
    /// Runs a PromQL query, and shows its plan with what each step has read
    Plan(plan::PlanArgs),
    /// Copies the samples of a Prometheus-compatible server, and goes on after an interruption
    Import(import::ImportArgs),
    /// Converts the configuration of a Collector, and compares the answers of an old server
    #[command(subcommand)]
    Migrate(migrate::MigrateCommand),
    /// Lists and revokes join tokens
    #[command(subcommand)]
    Token(tokens::TokenCommand),
    /// Shows and rotates the certificate authority (CA) that clients have to trust
    #[command(subcommand)]
    Ca(ca::CaCommand),
    /// Shows and changes the settings that all cores share, such as retention
    #[command(subcommand)]
    Settings(settings::SettingsCommand),
    /// Confirms a jump of the cluster time, so that data expires by it
    #[command(subcommand)]
    Clock(clock::ClockCommand),
    /// Monitors and finishes a rolling upgrade
    #[command(subcommand)]
    Upgrade(upgrade::UpgradeCommand),
}

/// Runs a command of `tributary ctl`, and returns the exit code.
pub fn run(command: Command) -> LocalBoxFuture<'static, Result<u8>> {
    Box::pin(async move {
        let done = match command {
            Command::Ca(command) => ca::run(command).await,
            Command::Audit(args) => audit::run(args).await,
            Command::Login(admin) => login::login(admin).await,
            Command::Logout(admin) => login::logout(admin).await,
            Command::Backup(command) => backup::run(command).await,
            Command::Tenant(command) => tenants::run(command).await,
            Command::Cardinality(args) => cardinality::run(args).await,
            Command::Template(command) => templates::run(command).await,
            Command::Price(command) => prices::run(command).await,
            Command::Key(command) => keys::run(command).await,
            Command::Rule(command) => rules::run(command).await,
            Command::Slo(command) => slos::run(command).await,
            Command::Explain(args) => explain::run(args).await,
            Command::Plan(args) => plan::run(args).await,
            Command::Import(args) => import::run(args).await,
            Command::Migrate(command) => return migrate::run(command).await,
            Command::Token(command) => tokens::run(command).await,
            Command::Status(args) => return status::run(args).await,
            Command::Loss(command) => losses::run(command).await,
            Command::Core(command) => cores::run(command).await,
            Command::Shard(command) => shards::run(command).await,
            Command::Edge(command) => edges::run(command).await,
            Command::Settings(command) => settings::run(command).await,
            Command::Clock(command) => clock::run(command).await,
            Command::Upgrade(command) => upgrade::run(command).await,
        };
        done.map(|()| 0)
    })
}
