//! One execution of a seed, in a process of its own.
//!
//! A process is the only place where nothing is shared: addresses, hash keys and thread locals
//! differ between two of them. So if one of these leaks into the simulation, two executions of a
//! seed have different traces.

use std::fmt;
use std::process::Command;

use anyhow::Context;
use clap::ValueEnum;
use tributary_sim::{Fault, InjectedBug, Plan, SCRIPTS, Simulation};

#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) seed: u64,
    pub(crate) variant: u64,
    pub(crate) with: Vec<Fault>,
    pub(crate) without: Vec<Fault>,
    pub(crate) script: Option<String>,
    pub(crate) bug: Option<InjectedBug>,
}

pub(crate) struct Outcome {
    pub(crate) job: Job,
    output: String,
    /// Why the execution failed: the violated invariant or the word `panic`, a colon, and what was
    /// seen. `None` if it passed.
    pub(crate) failure: Option<String>,
}

impl Job {
    pub(crate) fn plan(&self) -> Plan {
        let mut plan = Plan::draw(self.seed);
        plan.faults.extend(self.with.iter().map(|fault| (*fault, 2)));
        plan.faults.retain(|fault, _| !self.without.contains(fault));
        plan.bug = self.bug;
        plan.reconciled()
    }

    pub(crate) fn run_here(&self, print: bool) -> bool {
        println!("seed {}", self.seed);
        let simulation =
            match SCRIPTS.iter().find(|script| Some(script.name) == self.script.as_deref()) {
                Some(script) => Simulation::Script(script),
                None => {
                    println!("plan {:?}", self.plan());
                    Simulation::Scenario(Box::new(self.plan()))
                }
            };
        tributary_sim::run(self.seed ^ self.variant.reverse_bits(), simulation, print)
    }

    pub(crate) fn run(self) -> anyhow::Result<Outcome> {
        let mut command = Command::new(std::env::current_exe().context("cannot find this binary")?);
        let ended = command
            .args(self.to_string().split(' '))
            .output()
            .context("cannot run the process of a seed")?;
        let mut outcome = Outcome {
            job: self,
            output: String::from_utf8_lossy(&ended.stdout).into(),
            failure: None,
        };
        if !ended.status.success() {
            let errors = String::from_utf8_lossy(&ended.stderr);
            let panic = errors
                .lines()
                .skip_while(|line| !line.contains("panicked at"))
                .take(2)
                .collect::<Vec<_>>()
                .join(" ");
            let failure = outcome
                .lines("violated")
                .next()
                .map_or(format!("panic: {panic} ({})", ended.status), Into::into);
            outcome.failure = Some(failure);
        }
        Ok(outcome)
    }
}

/// The arguments that repeat the job.
impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--seed {}", self.seed)?;
        let flags = [
            ("variant", (self.variant > 0).then(|| self.variant.to_string())),
            ("with", self.with.iter().map(name).reduce(|list, next| list + "," + &next)),
            ("without", self.without.iter().map(name).reduce(|list, next| list + "," + &next)),
            ("script", self.script.clone()),
            ("bug", self.bug.as_ref().map(name)),
        ];
        for (flag, value) in flags {
            if let Some(value) = value {
                write!(f, " --{flag} {value}")?;
            }
        }
        Ok(())
    }
}

impl Outcome {
    /// The lines of the output that begin with a word, without that word.
    pub(crate) fn lines(&self, word: &str) -> impl Iterator<Item = &str> {
        self.output.lines().filter_map(move |line| line.strip_prefix(word)?.strip_prefix(' '))
    }

    pub(crate) fn invariant(&self) -> Option<&str> {
        self.failure.as_ref()?.split(':').next()
    }
}

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("none is hidden").get_name().into()
}
