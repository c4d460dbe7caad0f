//! The services, databases and models of a healthy company, and the calls between them.

use std::collections::BTreeSet;
use std::f64::consts::TAU;

use tributary_incidents::{STEP, Target};
use tributary_model::PeerKind;
use tributary_reader::Node;
use tributary_time::Millis;
use tributary_traffic::Rng;

/// Time is counted in steps, from midnight UTC of a Monday.
pub(crate) const MINUTE: i64 = Millis::MINUTE.as_ms() / STEP.as_ms();
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;
/// The name, the share of the traffic, and the hours ahead of UTC.
pub(crate) const REGIONS: [(&str, f64, i64); 3] =
    [("us-east", 0.5, -5), ("eu-west", 0.35, 1), ("ap-east", 0.15, 8)];

// The peak rates follow Zipf's law, with a cut-off that leaves the last service 3 requests an hour.
const TOP_REQUESTS_A_SECOND: f64 = 80.0;
const ZIPF_EXPONENT: f64 = 0.9;
const ZIPF_CUT_OFF: f64 = 6.0;
const LEVELS: usize = 5;
const SERVICE_CALLS_A_REQUEST: Between = (0.1, 3.0);
/// The share of the calls whose failure fails the caller.
const REQUIRED_SHARE: f64 = 0.7;
// The share of the services that call such a node, and their calls for each request.
const SHARED_SERVICE_CALLS: (f64, Between) = (0.2, (0.2, 1.0));
const DATABASE_CALLS: (f64, Between) = (0.5, (0.4, 5.0));
const MODEL_CALLS: (f64, Between) = (0.03, (0.05, 1.0));
// The median of a node's own time in milliseconds, and the share of its requests that fail.
const SERVICE: (Between, Between) = ((2.0, 150.0), (1e-5, 5e-3));
const DATABASE: (Between, Between) = ((0.5, 20.0), (1e-6, 1e-4));
const MODEL: (Between, Between) = ((600.0, 4000.0), (2e-3, 1e-2));
/// The standard deviation of the logarithm of a node's own time.
const SPREAD: Between = (0.3, 0.9);
const BIMODAL_SHARE: f64 = 0.25;
const SLOW_MODE_SHARE: Between = (0.03, 0.4);
const SLOW_MODE_FACTOR: Between = (4.0, 20.0);
/// The share by which the own time at the daily peak exceeds that without load.
const LOAD_SENSITIVITY: Between = (0.05, 0.5);
/// The factor by which a node wanders more than the typical one.
const NOISINESS: Between = (0.5, 2.0);
// The traffic at night as a share of the peak, and what a weekend leaves of the rise by day.
const WAVE: (f64, f64) = (0.2, 0.65);
const OFFICE: (f64, f64) = (0.03, 0.05);
const CRON_MINUTES: [i64; 3] = [5, 15, 60];

/// The bounds of a value whose logarithm is uniformly distributed.
pub(crate) type Between = (f64, f64);

pub(crate) struct Company {
    /// The services come first, and each caller comes before its callees.
    pub(crate) components: Vec<Component>,
    /// A service has the same index here as among the components.
    pub(crate) targets: Vec<Target>,
    pub(crate) services: usize,
}

pub(crate) struct Component {
    pub(crate) node: Node,
    pub(crate) pattern: Pattern,
    /// The requests a second at the daily peaks of all regions, from outside and in all.
    pub(crate) outside_rate: f64,
    pub(crate) rate: f64,
    pub(crate) median_ms: f64,
    pub(crate) spread: f64,
    pub(crate) slow_share: f64,
    pub(crate) slow_factor: f64,
    pub(crate) load_sensitivity: f64,
    pub(crate) noisiness: f64,
    pub(crate) failure_share: f64,
    pub(crate) calls: Vec<Call>,
}

pub(crate) struct Call {
    pub(crate) callee: usize,
    pub(crate) target: usize,
    pub(crate) per_request: f64,
    pub(crate) is_required: bool,
}

/// How the traffic from outside varies with the time.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Pattern {
    Wave,
    Office,
    Flat,
    Bursty,
    /// All requests come in the first minute of a period of so many minutes.
    Cron(i64),
}

impl Company {
    pub(crate) fn new(services: usize, rng: &mut Rng) -> Self {
        let databases = services..services + services / 4;
        let models = databases.end..databases.end + 3;
        let kinds = [
            (PeerKind::Service, 0..services, SERVICE),
            (PeerKind::Database, databases.clone(), DATABASE),
            (PeerKind::Model, models.clone(), MODEL),
        ];
        let mut company = Company { components: Vec::new(), targets: Vec::new(), services };
        for (kind, indices, (median_ms, failure_share)) in kinds {
            for index in indices {
                let node = Node { name: format!("{}-{index}", kind.name()), kind };
                company.components.push(Component::new(node, median_ms, failure_share, rng));
            }
        }
        let names = company.components[..services].iter().map(|service| service.node.name.clone());
        company.targets.extend(names.map(Target::Service));

        let zipf = |rank: f64| {
            let cut_off = (-ZIPF_CUT_OFF * rank / services as f64).exp();
            TOP_REQUESTS_A_SECOND * cut_off / rank.powf(ZIPF_EXPONENT)
        };
        let mut rates: Vec<_> = (1..=services).map(|rank| zipf(rank as f64)).collect();
        rates.sort_by_cached_key(|_| rng.next_u64());
        let shared = services - services.div_ceil(50)..services;
        for (service, rate) in rates.iter().enumerate() {
            let above = service - service % (services / LEVELS);
            let (least, most) = SERVICE_CALLS_A_REQUEST;
            let fits = |caller: &usize| (least..most).contains(&(rate / rates[*caller]));
            let callers: Vec<_> = (0..above).filter(fits).collect();
            if callers.is_empty() {
                company.components[service].outside_rate = *rate;
            } else {
                let caller = callers[rng.below(callers.len())];
                company.connect(caller, service, rate / rates[caller], rng);
            }
            let others = [
                (&shared, SHARED_SERVICE_CALLS),
                (&databases, DATABASE_CALLS),
                (&models, MODEL_CALLS),
            ];
            for (callees, (share, per_request)) in others {
                if service < callees.start && rng.unit() < share {
                    let callee = callees.start + rng.below(callees.len());
                    company.connect(service, callee, draw(per_request, rng), rng);
                }
            }
        }
        let rates = company.rates(|_| 1.0);
        for (component, rate) in company.components.iter_mut().zip(rates) {
            component.rate = rate;
        }
        company
    }

    /// The requests a second of each component, if each pattern is at this share of its rate.
    pub(crate) fn rates(&self, activity: impl Fn(Pattern) -> f64) -> Vec<f64> {
        let mut rates = vec![0.0; self.components.len()];
        for (index, component) in self.components.iter().enumerate() {
            rates[index] += component.outside_rate * activity(component.pattern);
            for call in &component.calls {
                rates[call.callee] += rates[index] * call.per_request;
            }
        }
        rates
    }

    /// The names of a node and of all services from which calls lead to it.
    pub(crate) fn with_callers<'a>(&'a self, name: &'a str) -> BTreeSet<&'a str> {
        let mut names = BTreeSet::from([name]);
        for component in self.components.iter().rev() {
            if component.calls.iter().any(|call| names.contains(self.name(call.callee))) {
                names.insert(component.node.name.as_str());
            }
        }
        names
    }

    pub(crate) fn name(&self, component: usize) -> &str {
        &self.components[component].node.name
    }

    fn connect(&mut self, caller: usize, callee: usize, per_request: f64, rng: &mut Rng) {
        let calls = &mut self.components[caller].calls;
        if let Some(call) = calls.iter_mut().find(|call| call.callee == callee) {
            call.per_request += per_request;
            return;
        }
        let is_required = rng.unit() < REQUIRED_SHARE;
        calls.push(Call { callee, target: self.targets.len(), per_request, is_required });
        let node = |index: usize| self.components[index].node.clone();
        self.targets.push(Target::Calls { caller: node(caller), callee: node(callee) });
    }
}

impl Component {
    fn new(node: Node, median_ms: Between, failure_share: Between, rng: &mut Rng) -> Self {
        let is_bimodal = node.kind != PeerKind::Model && rng.unit() < BIMODAL_SHARE;
        let pattern = match rng.below(100) {
            0..50 => Pattern::Wave,
            50..72 => Pattern::Office,
            72..82 => Pattern::Flat,
            82..92 => Pattern::Bursty,
            _ => Pattern::Cron(CRON_MINUTES[rng.below(CRON_MINUTES.len())]),
        };
        Component {
            node,
            pattern,
            outside_rate: 0.0,
            rate: 0.0,
            median_ms: draw(median_ms, rng),
            spread: draw(SPREAD, rng),
            slow_share: if is_bimodal { draw(SLOW_MODE_SHARE, rng) } else { 0.0 },
            slow_factor: draw(SLOW_MODE_FACTOR, rng),
            load_sensitivity: draw(LOAD_SENSITIVITY, rng),
            noisiness: draw(NOISINESS, rng),
            failure_share: draw(failure_share, rng),
            calls: Vec::new(),
        }
    }
}

impl Pattern {
    /// The share of the peak rate at a local time. For `Cron`, that rate is the mean.
    pub(crate) fn activity(self, local_step: i64) -> f64 {
        // A day begins at 04:00, when the traffic is lowest.
        let step = local_step - 4 * HOUR;
        let hour = step.rem_euclid(DAY) as f64 / HOUR as f64;
        let (rise, (night, weekend)) = match self {
            Pattern::Wave | Pattern::Bursty => (0.5 - 0.5 * (TAU * hour / 24.0).cos(), WAVE),
            Pattern::Office => (((hour - 3.5).min(15.0 - hour) / 2.0).clamp(0.0, 1.0), OFFICE),
            Pattern::Flat => return 1.0,
            Pattern::Cron(minutes) => {
                return f64::from(step.rem_euclid(minutes * MINUTE) < MINUTE) * minutes as f64;
            }
        };
        let is_weekend = step.div_euclid(DAY).rem_euclid(7) >= 5;
        night + (1.0 - night) * rise * if is_weekend { weekend } else { 1.0 }
    }
}

pub(crate) fn draw((least, most): Between, rng: &mut Rng) -> f64 {
    least * (most / least).powf(rng.unit())
}
