//! Invariants 16 and 18, liveness during faults: while a healthy quorum exists, data is fresh,
//! queries are answered and a new alert is delivered, although the faults of one core stay.
//!
//! Other checks of liveness wait until all faults are over, so they cannot see a cluster that is
//! stuck only for as long as a fault lasts.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tributary_model::Tenant;
use tributary_query::{Engine, Params, Value, Warning, WarningKind};
use tributary_rules::{Author, FileChange};

use super::{Violation, violated};
use crate::cluster::{CoreNode, Cores, EdgeNode, LastingFault};
use crate::random::{between, one_of};
use crate::traffic::plain_request;

const FRESH_DATA: &str = "data stays fresh during a fault";
const NEW_ALERT: &str = "a new alert arrives during a fault";
const EXACT_TOTAL: &str = "totals are exact after a lasting fault";

/// How long the cluster may take to work around a fault.
const ADAPTATION: Duration = Duration::from_secs(60);
/// The age at which a span has to be in the result of a query. Without a fault, it takes up to 15
/// s.
const MAX_DELAY: Duration = Duration::from_secs(45);
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long it may take from a span to the notification of an alert that it causes.
const ALERT_TIMEOUT: Duration = Duration::from_secs(60);
const SEND_EVERY: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_secs(5);
/// The number of services in each request, with one span each. It is enough to reach most shards.
const SERVICES: usize = 12;

/// Injects faults into one core of a healthy cluster, and leaves them in place until the checks are
/// over. Then it waits for `also`, repairs the core, and checks the totals.
pub(crate) async fn stays_live(
    cores: &Cores,
    edges: &[EdgeNode],
    sick: &CoreNode,
    faults: &[LastingFault],
    also: impl Future<Output = ()>,
) -> Result<(), Violation> {
    let probe = Probe {
        cores,
        healthy: cores.in_use().filter(|core| core.machine.ip != sick.machine.ip).collect(),
        name: format!("live_{:x}", between(0..u64::MAX)),
        acknowledged: RefCell::default(),
        is_over: Cell::default(),
    };
    let addresses: Vec<_> = edges.iter().map(|edge| edge.machine.ip).collect();
    let during_faults = async {
        let injected = join_all(faults.iter().map(|fault| fault.inject(cores, sick, &addresses)));
        let checks = async {
            sleep(ADAPTATION).await;
            tokio::select! {
                violation = probe.keep_querying() => violation?,
                delivered = probe.raise_alert() => delivered?,
            }
            also.await;
            Ok(())
        };
        let verdict = tokio::select! {
            _ = injected, if !faults.is_empty() => unreachable!("the faults last"),
            verdict = checks => verdict,
        };
        probe.is_over.set(true);
        verdict
    };
    let traffic = join_all(edges.iter().map(|edge| probe.keep_sending(edge)));
    tokio::join!(during_faults, traffic).0?;
    cores.repair(sick);
    cores.settle().await;
    probe.await_exact_total().await
}

/// The traffic of one check, and what a user sees of it.
struct Probe<'a> {
    cores: &'a Cores,
    healthy: Vec<&'a CoreNode>,
    /// The name of the alert, with which the names of the services begin too.
    name: String,
    /// When each request was acknowledged.
    acknowledged: RefCell<Vec<Instant>>,
    is_over: Cell<bool>,
}

impl Probe<'_> {
    async fn keep_sending(&self, edge: &EdgeNode) {
        let services: Vec<_> =
            (0..SERVICES).map(|number| format!("{}-{number}", self.name)).collect();
        while !self.is_over.get() {
            edge.send(plain_request(&services)).await;
            self.acknowledged.borrow_mut().push(Instant::now());
            sleep(SEND_EVERY).await;
        }
    }

    /// Keeps checking that the healthy cores have fresh data. Returns only with a violation.
    async fn keep_querying(&self) -> Result<(), Violation> {
        loop {
            for core in &self.healthy {
                let name = &core.machine.name;
                let due = self.spans_older_than(MAX_DELAY);
                match self.total_at(core).await {
                    Ok(total) if total >= due => {}
                    Ok(total) => {
                        let seen = format!("{name} has {total} spans, and {due} are due");
                        return violated(FRESH_DATA, seen);
                    }
                    Err(reason) => return violated(FRESH_DATA, format!("{name}: {reason}")),
                }
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// Adds an alerting rule that only spans which are still to be sent can satisfy, and waits
    /// until the alert is delivered.
    async fn raise_alert(&self) -> Result<(), Violation> {
        let name = &self.name;
        let expr = format!("{} > {}", self.query(), self.spans_older_than(Duration::ZERO));
        let rule = format!("{{ alert: {name}, expr: '{expr}' }}");
        let text = format!("groups: [{{ name: live, interval: 5s, rules: [{rule}] }}]");
        let raised = async {
            let file = FileChange { name: "live.yml".into(), text };
            let applied = one_of(&self.healthy).machine.call(|core| async move {
                core.rules.apply(&Tenant::default(), Author::Operator, vec![file]).await
            });
            if let failure @ (None | Some(Err(_))) = applied.await {
                return violated(NEW_ALERT, format!("the rule cannot be applied: {failure:?}"));
            }
            while !self.cores.surroundings.observed.delivered.is_firing(name) {
                sleep(Duration::from_secs(1)).await;
            }
            Ok(())
        };
        timeout(ALERT_TIMEOUT, raised).await.unwrap_or_else(|_| {
            violated(NEW_ALERT, format!("it is not active after {ALERT_TIMEOUT:?}"))
        })
    }

    async fn await_exact_total(&self) -> Result<(), Violation> {
        let began = Instant::now();
        let sent = self.spans_older_than(Duration::ZERO);
        for core in self.cores.in_use() {
            while let total = self.total_at(core).await
                && total != Ok(sent)
            {
                if began.elapsed() > MAX_DELAY {
                    let seen = format!("{} has {total:?} of {sent} spans", core.machine.name);
                    return violated(EXACT_TOTAL, seen);
                }
                sleep(CHECK_EVERY).await;
            }
        }
        Ok(())
    }

    fn spans_older_than(&self, age: Duration) -> usize {
        SERVICES * self.acknowledged.borrow().iter().filter(|at| at.elapsed() >= age).count()
    }

    fn query(&self) -> String {
        format!("sum(llm_traces_span_metrics_calls_total{{service_name=~\"{}-.*\"}})", self.name)
    }

    /// Queries a core for the number of probe spans at its own current time. A warning counts as an
    /// error, unless it is about what the built-in edge of a reverted core has lost.
    async fn total_at(&self, core: &CoreNode) -> Result<usize, String> {
        let query = self.query();
        let asked = core.machine.call(|core| async move {
            let engine = Engine::default();
            let tenant = Tenant::default();
            let now = core.cluster.now();
            engine
                .instant(
                    &core.series.query(Default::default()),
                    &tenant,
                    &query,
                    now,
                    &Params::default(),
                )
                .await
        });
        let answer = timeout(QUERY_TIMEOUT, asked).await.ok().flatten().ok_or("no response")?;
        let answer = answer.map_err(|error| error.to_string())?;
        let may_lose = self.cores.surroundings.observed.destructive_faults().has_reverted_core;
        let is_expected = |warning: &Warning| may_lose && warning.kind == WarningKind::Lost;
        match answer.value {
            Value::Vector(samples) if answer.warnings.iter().all(is_expected) => {
                Ok(samples.iter().map(|sample| sample.value as usize).sum())
            }
            _ => Err(format!("{:?}", answer.warnings)),
        }
    }
}
