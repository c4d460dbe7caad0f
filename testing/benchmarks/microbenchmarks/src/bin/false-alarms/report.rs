//! Sorts the incidents into false alarms and effects of injected faults, and prints both.

use std::collections::BTreeSet;

use tributary_incidents::{Incident, STEP};
use tributary_time::Timestamp;

use crate::company::{Company, DAY, HOUR, MINUTE, REGIONS};
use crate::counts::START;
use crate::episodes::{Effect, Episode};

const MAX_FALSE_ALARMS_A_DAY: f64 = 1.0;
const LEAST_FOUND_PERCENT: usize = 80;
/// The distance in time up to which an incident is put down to an episode.
const MARGIN_STEPS: i64 = 10 * MINUTE;

pub(crate) struct Report<'a> {
    pub(crate) company: &'a Company,
    pub(crate) episodes: &'a [Episode],
    pub(crate) faults: &'a [Episode],
    /// All incidents in the order in which they were found, including those that were withdrawn.
    pub(crate) incidents: &'a [Incident],
}

impl Report<'_> {
    /// Prints the false alarms, and returns whether there are few enough.
    pub(crate) fn print_false_alarms(&self, days: i64, is_verbose: bool) -> bool {
        let is_false =
            |incident: &&Incident| !self.faults.iter().any(|fault| self.is_due_to(incident, fault));
        let alarms: Vec<_> = self.incidents.iter().filter(is_false).collect();
        let day_of = |incident: &Incident| (step(incident.found_at) - 1) / DAY;
        println!("| day | false alarms |\n|---|---|");
        for day in 0..days {
            println!(
                "| {} | {} |",
                date(day),
                alarms.iter().filter(|incident| day_of(incident) == day).count()
            );
        }
        println!("\n| since, UTC | minutes | state | text | impact | generator |");
        println!("|---|---|---|---|---|---|");
        for incident in alarms.iter().filter(|incident| is_verbose || day_of(incident) >= 7) {
            let Incident { since, until, state, text, impact, .. } = incident;
            let minutes = (until.map_or(days * DAY, step) - step(*since)) as f64 / MINUTE as f64;
            let hint = self.hint(incident);
            println!(
                "| {} | {minutes} | {state:?} | {text} | {impact:?} | {hint} |",
                time(step(*since))
            );
        }
        let mean = alarms.iter().filter(|incident| day_of(incident) >= 7).count() as f64
            / (days - 7) as f64;
        println!("\n{mean:.2} false alarms a day after the first week.");
        verdict(&format!("At most {MAX_FALSE_ALARMS_A_DAY}"), mean <= MAX_FALSE_ALARMS_A_DAY)
    }

    /// Returns whether enough faults were found with the right root.
    pub(crate) fn print_faults(&self) -> bool {
        println!(
            "\n| start, UTC | fault | own median, ms | roots | delay, s | error of the start, s |"
        );
        println!("|---|---|---|---|---|---|");
        let mut found = 0;
        for fault in self.faults {
            let name = self.company.name(fault.component);
            let median_ms = self.company.components[fault.component].median_ms;
            let mut due = self.incidents.iter().filter(|incident| self.is_due_to(incident, fault));
            let roots =
                due.clone().map(|incident| incident.root.as_str()).collect::<Vec<_>>().join(", ");
            let start = time(fault.steps.start);
            print!("| {start} | {name}: {} | {median_ms:.1} | {roots} ", fault.name);
            if let Some(incident) = due.find(|incident| incident.root == name) {
                let seconds = |time: Timestamp| (time - START - fault.steps.start * STEP).as_secs();
                println!("| {} | {} |", seconds(incident.found_at), seconds(incident.since));
                found += 1;
            } else {
                println!("| missed | |");
            }
        }
        println!("\n{found} of {} faults were found with the right root.", self.faults.len());
        let holds = 100 * found >= LEAST_FOUND_PERCENT * self.faults.len();
        verdict(&format!("At least {LEAST_FOUND_PERCENT} %"), holds)
    }

    fn is_due_to(&self, incident: &Incident, fault: &Episode) -> bool {
        let steps = fault.steps.start + 1..fault.steps.end + MARGIN_STEPS;
        steps.contains(&step(incident.found_at)) && {
            let affected = self.company.with_callers(self.company.name(fault.component));
            let mut named = incident.services.iter().chain([&incident.root, &incident.service]);
            named.any(|name| affected.contains(name.as_str()))
        }
    }

    /// The episodes at the root when the incident began, and those that sent traffic to it.
    fn hint(&self, incident: &Incident) -> String {
        let callers = self.company.with_callers(&incident.root);
        let since = step(incident.since);
        let mut hints = BTreeSet::new();
        for Episode { name, component, region, steps, effect } in self.episodes {
            let node = self.company.name(*component);
            let is_near = (steps.start - MARGIN_STEPS..steps.end + MARGIN_STEPS).contains(&since);
            let sends_traffic = matches!(effect, Effect::Traffic(_)) && callers.contains(node);
            if is_near && (node == incident.root || node == incident.service || sends_traffic) {
                let region = region.map_or("all regions", |region| REGIONS[region].0);
                hints.insert(format!("{}: {name} at {node} in {region}", time(steps.start)));
            }
        }
        hints.into_iter().collect::<Vec<_>>().join("; ")
    }
}

fn verdict(requirement: &str, holds: bool) -> bool {
    println!("{requirement}: {}", if holds { "holds" } else { "**FAILS**" });
    holds
}

fn step(time: Timestamp) -> i64 {
    (time - START) / STEP
}

fn date(day: i64) -> String {
    let weekday = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"][day.rem_euclid(7) as usize];
    format!("{weekday} {}", day + 1)
}

fn time(step: i64) -> String {
    let step_in_day = step.rem_euclid(DAY);
    format!(
        "{} {:02}:{:02}",
        date(step.div_euclid(DAY)),
        step_in_day / HOUR,
        step_in_day % HOUR / MINUTE
    )
}
