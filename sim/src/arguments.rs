//! The command line.

use clap::Parser;
use tributary_sim::{InjectedBug, Scenario};

/// Runs edges and cores in the simulator, from many seeds. Without a flag for a scenario, all scenarios run.
#[derive(Clone, Debug, Parser)]
pub(crate) struct Arguments {
    /// The number of seeds. Unless they are asked for by their flag, the slow scenarios with several cores get a fifth of them
    #[arg(long, default_value_t = 20)]
    pub(crate) seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    pub(crate) start: u64,
    /// One core, and edges that crash and lose their disks' unsynced data
    #[arg(long, group = "scenario")]
    crashes: bool,
    /// The same, with flipped bits in the journals of the edges
    #[arg(long, group = "scenario")]
    damage: bool,
    /// Three or five cores
    #[arg(long, group = "scenario")]
    replicas: bool,
    /// Cores that join, leave, move and lose their disks
    #[arg(long, group = "scenario")]
    changes: bool,
    /// Rules whose evaluator changes
    #[arg(long, group = "scenario")]
    rules: bool,
    /// Injects this bug, which one of the seeds must catch
    #[arg(long, group = "scenario", value_parser = bug_named)]
    bug: Option<InjectedBug>,
    /// Injects each bug in turn
    #[arg(long, group = "scenario", conflicts_with = "one")]
    bugs: bool,
    /// Runs every seed twice and compares the traces, not only the first seed of each scenario
    #[arg(long)]
    pub(crate) twice: bool,
    /// Prints every event
    #[arg(long)]
    pub(crate) print: bool,
    /// Runs this one seed in this process
    #[arg(long, value_name = "SEED")]
    pub(crate) one: Option<u64>,
}

impl Arguments {
    /// The scenarios to run, each with the flag that selects it.
    pub(crate) fn scenarios(&self) -> Vec<(String, Scenario)> {
        let usual = Scenario::default();
        if self.bugs || self.bug.is_some() {
            let bugs =
                InjectedBug::ALL.into_iter().filter(|bug| self.bugs || self.bug == Some(*bug));
            return bugs
                .map(|bug| (format!("--bug={}", bug.name()), Scenario { bug: Some(bug), ..usual }))
                .collect();
        }
        let replicated = Scenario { is_replicated: true, ..usual };
        let all = [
            (self.crashes, "--crashes", usual),
            (self.damage, "--damage", Scenario { is_damaged: true, ..usual }),
            (self.replicas, "--replicas", replicated),
            (self.changes, "--changes", Scenario { is_changing: true, ..replicated }),
            (self.rules, "--rules", Scenario { has_rules: true, ..replicated }),
        ];
        let is_any_chosen = all.iter().any(|(is_chosen, ..)| *is_chosen);
        let chosen = all.into_iter().filter(|(is_chosen, ..)| *is_chosen || !is_any_chosen);
        chosen.map(|(_, flag, scenario)| (flag.into(), scenario)).collect()
    }
}

fn bug_named(name: &str) -> Result<InjectedBug, String> {
    let found = InjectedBug::ALL.into_iter().find(|bug| bug.name() == name);
    found.ok_or_else(|| {
        format!("it is one of {}", InjectedBug::ALL.map(InjectedBug::name).join(", "))
    })
}
