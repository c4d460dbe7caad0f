//! The scenario of the seeds with the feature `alerts`: rules and notifications while data is late,
//! queued or lost.
//!
//! Three or four sites each have an edge and a service, which fails and falls silent at random. Faults
//! delay their data for up to 25 minutes, and the rules are edited meanwhile. In the end, the results
//! and the notifications have to be those that the rules of each time would have given if all data had
//! been on time.

mod faults;
pub(crate) mod rules;
pub(crate) mod site;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tributary_model::Tenant;
use tributary_rules::Author;
use tributary_time::{Millis, Timestamp};

use self::rules::RuleFile;
use self::site::Site;
use crate::clock::now;
use crate::cluster::Cores;
use crate::invariants::{self, Violation};
use crate::plan::{Fault, Plan};
use crate::random::between;
use crate::trace::Trace;

/// The longest time that this scenario takes.
pub(crate) const LONGEST: Duration = Duration::from_secs(3600);
/// The time after the last fault by which all failures have ended, and their alerts too.
const AFTERMATH: Millis = Millis::from_mins(3);
/// How long the healing may take after that. That of stragglers waits for up to ten minutes.
const HEALING_TIME: Duration = Duration::from_secs(13 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
const REGIONS: [&str; 4] = ["north", "south", "west", "east"];

pub(crate) struct Story {
    pub(crate) cores: Cores,
    pub(crate) sites: Vec<Site>,
    pub(crate) rules: RuleFile,
    /// The periods in which a core was down.
    pub(crate) core_outages: RefCell<Vec<(Timestamp, Timestamp)>>,
    /// Signals that the data of a site is no longer held back, so that its healing is near.
    site_recovered: Notify,
    /// Whether the faults are over, so that no service begins to fail either.
    is_calm: Cell<bool>,
}

pub(crate) async fn run(plan: Plan, trace: Trace) -> Result<(), Violation> {
    let cores = Cores::start(plan, trace).await;
    cores.settle().await;
    // No oracle knows the results of the SLOs, and they would take most of the time.
    let no_slos = "{ availability: off, latency: off }";
    cores
        .retry(|core| async move {
            core.rules.apply_objectives(&Tenant::default(), Author::Operator, no_slos.into()).await
        })
        .await;
    let mut sites = Vec::new();
    for (number, region) in (0..between(3..5) as u16).zip(REGIONS) {
        sites.push(Site::start(number, region, &cores).await);
    }
    let story = Story {
        cores,
        sites,
        rules: RuleFile::random(),
        core_outages: RefCell::default(),
        site_recovered: Notify::new(),
        is_calm: Cell::new(false),
    };
    let traffic = join_all(story.sites.iter().map(|site| site.keep_sending(&story.is_calm)));
    let verdict = tokio::select! {
        _ = traffic => unreachable!("the clients send for ever"),
        verdict = Box::pin(story.tell()) => verdict,
    };
    story.cores.surroundings.observed.check().and(verdict)
}

impl Story {
    async fn tell(&self) -> Result<(), Violation> {
        let surroundings = &self.cores.surroundings;
        sleep(Duration::from_secs(45)).await;
        self.rules.edit(&self.cores).await;
        sleep(Duration::from_secs(30)).await;
        let began = now();
        let loss_percent = surroundings.plan.faults.get(&Fault::PacketLoss).copied();
        *surroundings.network.loss_percent.lock() = loss_percent.unwrap_or(0);
        faults::inject(self).await;
        *surroundings.network.loss_percent.lock() = 0;
        self.is_calm.set(true);
        surroundings.trace.fault("the faults are over");

        let period = began..=now() + AFTERMATH;
        sleep(AFTERMATH.to_duration() + CHECK_INTERVAL).await;
        let deadline = Instant::now() + HEALING_TIME;
        loop {
            let verdict = invariants::alerts_end_as_if_on_time(self, period.clone()).await;
            if verdict.is_ok() || Instant::now() >= deadline {
                return verdict;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}
