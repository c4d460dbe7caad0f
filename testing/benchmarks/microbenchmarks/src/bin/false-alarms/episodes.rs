//! What happens to a component for a while: jobs, deployments, pauses, bursts, and faults.

use std::ops::Range;

use anyhow::ensure;
use tributary_model::PeerKind;
use tributary_traffic::Rng;

use crate::company::{Between, Company, Component, DAY, HOUR, MINUTE, Pattern, REGIONS, draw};

/// The share of the services and databases with a job, which starts before 05:00 local time.
const JOB_SHARE: f64 = 0.15;
/// The days of the week on which a job runs.
const JOB_DAYS: [Range<i64>; 8] = [0..7, 0..7, 0..7, 0..7, 0..7, 0..5, 0..5, 6..7];
const JOB_MINUTES: Between = (10.0, 90.0);
const JOB_JITTER_MINUTES: Between = (0.5, 20.0);
/// The traffic that a job adds, as a multiple of the daily peak.
const JOB_TRAFFIC: Between = (0.5, 8.0);
const JOB_SLOWDOWN: Between = (1.3, 4.0);
/// The factor by which the length and the traffic of a job differ from night to night.
const JOB_VARIATION: Between = (0.75, 1.33);
/// The share of the weekdays on which a service is deployed, in the office hours of one region.
const DEPLOYMENT_SHARE: f64 = 0.7;
const MINUTES_BETWEEN_REGIONS: Between = (3.0, 30.0);
const WARM_UP_MINUTES: Between = (1.0, 5.0);
const WARM_UP_SLOWDOWN: Between = (1.2, 3.0);
/// The standard deviation of the logarithm of the factor by which a version changes the own time.
const VERSION_SHIFT: Between = (0.02, 0.15);
/// The share of the deployments in a region that cause a clump of failures.
const FAILING_DEPLOYMENT_SHARE: f64 = 0.3;
// These happen in each region.
const CLUMPS_A_DAY: Between = (0.05, 1.0);
const CLUMP_FAILURES: Between = (1.0, 10.0);
const MAX_CLUMP_SHARE: f64 = 0.25;
const PAUSES_A_DAY: Between = (0.1, 4.0);
const PAUSE_MS: Between = (200.0, 5000.0);
const BURSTS_A_DAY: Between = (4.0, 30.0);
const BURST_MINUTES: Between = (0.5, 5.0);
const BURST_TRAFFIC: Between = (1.0, 8.0);

const FAULT_STEPS: i64 = 20 * MINUTE;
const FAULTS: [(&str, Effect); 2] =
    [("5 times slower", Effect::Stretch(5.0)), ("20 % failures", Effect::Failures(0.2))];

#[derive(Clone)]
pub(crate) struct Episode {
    pub(crate) name: &'static str,
    pub(crate) component: usize,
    /// `None` stands for all regions.
    pub(crate) region: Option<usize>,
    pub(crate) steps: Range<i64>,
    pub(crate) effect: Effect,
}

#[derive(Clone, Copy)]
pub(crate) enum Effect {
    /// Added requests a second.
    Traffic(f64),
    /// A factor for the own time.
    Slowdown(f64),
    /// The factor for the own time at first, which then fades, and the one that stays.
    Deployment(f64, f64),
    /// The milliseconds for which the component stands still.
    Pause(f64),
    /// An added share of failures.
    Failures(f64),
    /// A factor for the whole latency, including that of the calls.
    Stretch(f64),
}

/// Adds an episode to a component, given its name, region, first step, minutes and effect.
type Add<'a> = &'a mut dyn FnMut(&'static str, usize, i64, f64, Effect);

pub(crate) fn healthy(company: &Company, days: i64, rng: &mut Rng) -> Vec<Episode> {
    let mut episodes = Vec::new();
    for (component, own) in company.components.iter().enumerate() {
        let add: Add<'_> = &mut |name, region, start, minutes, effect| {
            let steps = start..start + (minutes * MINUTE as f64).ceil() as i64;
            episodes.push(Episode { name, component, region: Some(region), steps, effect });
        };
        if own.node.kind != PeerKind::Model && rng.unit() < JOB_SHARE {
            add_job(own, days, rng, add);
        }
        if own.node.kind == PeerKind::Service {
            add_deployments(own, days, rng, add);
        }
        add_noise(own, days, rng, add);
    }
    episodes
}

/// Faults after the first week, at least 20 minutes apart, at nodes with a request a second.
pub(crate) fn faults(
    company: &Company,
    days: i64,
    count: i64,
    rng: &mut Rng,
) -> anyhow::Result<Vec<Episode>> {
    let slot = (days - 7) * DAY / count.max(1);
    ensure!(slot > 2 * FAULT_STEPS, "{count} faults would overlap: use fewer, or more days");
    let mut faults = Vec::new();
    for (number, (name, effect)) in (0..count).zip(FAULTS.into_iter().cycle()) {
        let start = 7 * DAY + number * slot + rng.below((slot - 2 * FAULT_STEPS) as usize) as i64;
        let rates = company.rates(|pattern| match pattern {
            Pattern::Cron(_) => 0.0,
            _ => REGIONS
                .iter()
                .map(|(_, share, at)| share * pattern.activity(start + at * HOUR))
                .sum(),
        });
        let busy: Vec<_> = (0..rates.len()).filter(|index| rates[*index] >= 1.0).collect();
        ensure!(!busy.is_empty(), "no node has a request a second: use more services");
        let component = busy[rng.below(busy.len())];
        let steps = start..start + FAULT_STEPS;
        faults.push(Episode { name, component, region: None, steps, effect });
    }
    Ok(faults)
}

/// The job of a database, such as a backup, only slows it down.
fn add_job(own: &Component, days: i64, rng: &mut Rng, add: Add<'_>) {
    let weekdays = &JOB_DAYS[rng.below(JOB_DAYS.len())];
    let name = if weekdays.end - weekdays.start == 1 { "weekly job" } else { "nightly job" };
    let regions = if rng.one_in(2) { &REGIONS[..1] } else { &REGIONS[..] };
    let time = rng.below(10) as i64 * HOUR / 2;
    let jitter = draw(JOB_JITTER_MINUTES, rng) * MINUTE as f64;
    let minutes = draw(JOB_MINUTES, rng);
    let traffic = draw(JOB_TRAFFIC, rng) * own.rate;
    let slowdown = draw(JOB_SLOWDOWN, rng);
    for day in (0..=days).filter(|day| weekdays.contains(&(day % 7))) {
        for (region, (_, share, ahead)) in regions.iter().enumerate() {
            let start = day * DAY + time - ahead * HOUR + (jitter * rng.unit()) as i64;
            let minutes = minutes * draw(JOB_VARIATION, rng);
            add(name, region, start, minutes, Effect::Slowdown(slowdown));
            if own.node.kind == PeerKind::Service {
                let rate = traffic * share * draw(JOB_VARIATION, rng);
                add(name, region, start, minutes, Effect::Traffic(rate));
            }
        }
    }
}

fn add_deployments(own: &Component, days: i64, rng: &mut Rng, add: Add<'_>) {
    let (_, _, ahead) = REGIONS[rng.below(REGIONS.len())];
    let minutes = draw(WARM_UP_MINUTES, rng);
    let slowdown = draw(WARM_UP_SLOWDOWN, rng);
    for day in (0..days).filter(|day| day % 7 < 5) {
        if rng.unit() > DEPLOYMENT_SHARE {
            continue;
        }
        let mut start = day * DAY + (9 - ahead) * HOUR + rng.below(8 * HOUR as usize) as i64;
        let shift = (draw(VERSION_SHIFT, rng) * rng.normal()).exp();
        for (region, (_, share, _)) in REGIONS.iter().enumerate().rev() {
            add("deployment", region, start, minutes, Effect::Deployment(slowdown, shift));
            if rng.unit() < FAILING_DEPLOYMENT_SHARE {
                add("deployment", region, start, 0.5, clump(own.rate * share, rng));
            }
            start += (draw(MINUTES_BETWEEN_REGIONS, rng) * MINUTE as f64) as i64;
        }
    }
}

fn add_noise(own: &Component, days: i64, rng: &mut Rng, add: Add<'_>) {
    let starts = |a_day: Between, rng: &mut Rng| {
        let mean = draw(a_day, rng) * days as f64;
        (0..rng.poisson(mean)).map(|_| rng.below((days * DAY) as usize) as i64).collect::<Vec<_>>()
    };
    for (region, (_, share, _)) in REGIONS.iter().enumerate() {
        for start in starts(CLUMPS_A_DAY, rng) {
            add("clump of failures", region, start, 0.5, clump(own.rate * share, rng));
        }
        for start in starts(PAUSES_A_DAY, rng) {
            add("pause", region, start, 0.5, Effect::Pause(draw(PAUSE_MS, rng)));
        }
        if own.pattern == Pattern::Bursty && own.outside_rate > 0.0 {
            for start in starts(BURSTS_A_DAY, rng) {
                let rate = own.outside_rate * share * draw(BURST_TRAFFIC, rng);
                add("burst", region, start, draw(BURST_MINUTES, rng), Effect::Traffic(rate));
            }
        }
    }
}

/// A few failures within half a minute.
fn clump(requests_a_second: f64, rng: &mut Rng) -> Effect {
    Effect::Failures((draw(CLUMP_FAILURES, rng) / (30.0 * requests_a_second)).min(MAX_CLUMP_SHARE))
}
