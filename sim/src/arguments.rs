//! The command line.

use anyhow::{Context, bail};
use tributary_sim::InjectedBug;

#[derive(Clone, Debug)]
pub(crate) struct Arguments {
    pub(crate) seeds: u64,
    pub(crate) start: u64,
    /// Each of these bugs has to be caught by one of the seeds.
    pub(crate) injected_bugs: Vec<InjectedBug>,
    /// Whether the seeds also run without an injected bug.
    pub(crate) without_bug: bool,
    /// Whether only the runs with damaged journals are made.
    pub(crate) damaged: bool,
    /// Whether only the runs with several cores are made.
    pub(crate) replicated: bool,
    /// Whether only the runs with a changing cluster are made.
    pub(crate) changing: bool,
    /// Whether only the runs with rules are made.
    pub(crate) rules: bool,
    /// Whether every event is printed, and not only the verdict.
    pub(crate) print: bool,
    /// A single seed to run in this process. A run of many seeds passes it to each child process.
    pub(crate) one: Option<u64>,
}

const USAGE: &str = "usage: tributary-sim [--seeds N] [--start S] [--bug NAME] [--damage] [--replicas] [--changes] [--rules] [--print] [--one SEED]
  --seeds N      seeds to run, each in two processes that must agree (default 20)
  --start S      the first seed (default 1)
  --bug NAME     run with an injected bug instead, which one of the seeds must catch; 'none' injects none
                 (default: none, then none with damaged journals, with three cores, with a changing cluster and with rules,
                 then each injected bug)
  --damage       run with damaged journals only, and no injected bug
  --replicas     run with three or five cores only, and no injected bug
  --changes      run with cores that join, leave, move and lose their disks only, and no injected bug
  --rules        run with rules whose evaluator changes only, and no injected bug
  --print        print every event
  --one SEED     one seed in this process";

impl Arguments {
    pub(crate) fn parse(words: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let mut parsed = Arguments {
            seeds: 20,
            start: 1,
            injected_bugs: InjectedBug::ALL.to_vec(),
            without_bug: true,
            damaged: false,
            replicated: false,
            changing: false,
            rules: false,
            print: false,
            one: None,
        };
        let mut words = words;
        while let Some(word) = words.next() {
            let mut value =
                || words.next().with_context(|| format!("{word} wants a value\n{USAGE}"));
            match word.as_str() {
                "--seeds" => parsed.seeds = number(&value()?)?,
                "--start" => parsed.start = number(&value()?)?,
                "--one" => parsed.one = Some(number(&value()?)?),
                "--damage" => {
                    parsed.damaged = true;
                    parsed.injected_bugs.clear();
                }
                "--replicas" | "--changes" | "--rules" => {
                    parsed.rules = word == "--rules";
                    parsed.changing = word == "--changes";
                    parsed.replicated = true;
                    parsed.injected_bugs.clear();
                }
                "--print" => parsed.print = true,
                "--bug" => {
                    let name = value()?;
                    let named = InjectedBug::ALL.into_iter().find(|bug| bug.name() == name);
                    if named.is_none() && name != "none" {
                        let known = InjectedBug::ALL.map(InjectedBug::name).join(", ");
                        bail!("no bug named {name:?}: it is one of {known}, or none");
                    }
                    parsed.without_bug = named.is_none();
                    parsed.injected_bugs = named.into_iter().collect();
                }
                _ => bail!("{word:?} is not understood\n{USAGE}"),
            }
        }
        Ok(parsed)
    }
}

fn number(text: &str) -> anyhow::Result<u64> {
    text.parse().with_context(|| format!("{text:?} is not a number\n{USAGE}"))
}
