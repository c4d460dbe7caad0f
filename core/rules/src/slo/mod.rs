//! Service level objectives: which share of a service's requests has to succeed, and which has to be fast, over 30 days.
//!
//! Burn rates and their alerts are ordinary rules, which `rules` writes. Budgets are counted when they are asked for (`budget`).

mod budget;
mod rules;

use std::collections::BTreeMap;

use serde::Deserialize;

pub use self::budget::{Budget, PERIOD_MS, budgets};
pub(crate) use self::rules::{SILENT_GROUP, rule_file};
use crate::definition::read_yaml;
use crate::duration::parse_duration;

/// The kinds of the spans that stand for requests to a service.
const KINDS: &str = "SPAN_KIND_SERVER|SPAN_KIND_CONSUMER";
const FAILED: &str = "STATUS_CODE_ERROR";

/// The objectives of a tenant's services.
#[derive(Clone, Debug, Default)]
pub struct Objectives {
    usual: OfService,
    services: BTreeMap<String, OfService>,
}

/// Targets are percentages. `None` switches an objective off.
#[derive(Clone, Copy, Debug)]
struct OfService {
    availability: Option<f64>,
    latency: Option<f64>,
    within_ms: i64,
    notify: bool,
}

/// One objective, in the terms of the histogram.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Objective {
    /// The share of good requests, in percent.
    pub target: f64,
    /// `None` for availability.
    pub latency: Option<Latency>,
    pub notify: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    pub within_ms: i64,
    /// The bound by which requests count: the greatest that is not above `within_ms`, or else the first.
    pub bound_ns: u64,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    availability: Option<String>,
    latency: Option<String>,
    within: Option<String>,
    notify: Option<bool>,
    services: BTreeMap<String, Fields>,
}

impl Default for OfService {
    fn default() -> Self {
        OfService { availability: Some(99.9), latency: Some(99.0), within_ms: 1000, notify: false }
    }
}

impl Objectives {
    pub fn parse(text: &str) -> Result<Self, String> {
        let fields = read_yaml::<Option<Fields>>(text)?.unwrap_or_default();
        let usual = OfService::default().with(&fields)?;
        let service = |(name, fields): (&String, &Fields)| {
            let own = if fields.services.is_empty() {
                usual.with(fields)
            } else {
                Err("it cannot have services".into())
            };
            Ok((name.clone(), own.map_err(|mistake| format!("the service {name}: {mistake}"))?))
        };
        Ok(Objectives {
            usual,
            services: fields.services.iter().map(service).collect::<Result<_, String>>()?,
        })
    }

    /// `bounds_ns` are those of the tenant's histogram, in ascending order.
    fn of(&self, service: &str, bounds_ns: &[u64]) -> Vec<Objective> {
        self.services.get(service).unwrap_or(&self.usual).objectives(bounds_ns)
    }
}

impl OfService {
    fn with(self, fields: &Fields) -> Result<Self, String> {
        let target = |field: &str, text: &Option<String>, usual| match text.as_deref() {
            None => Ok(usual),
            Some("off" | "false") => Ok(None),
            Some(text) => match text.trim_end_matches(['%', ' ']).parse() {
                // Below 1, a ratio was meant.
                Ok(percent) if percent > 1.0 && percent < 100.0 => Ok(Some(percent)),
                _ => Err(format!("{field}: give a percentage below 100, such as 99.9, or off")),
            },
        };
        let within_ms = fields.within.as_deref().map(parse_duration).transpose();
        Ok(OfService {
            availability: target("availability", &fields.availability, self.availability)?,
            latency: target("latency", &fields.latency, self.latency)?,
            within_ms: within_ms
                .map_err(|mistake| format!("within: {mistake}"))?
                .unwrap_or(self.within_ms),
            notify: fields.notify.unwrap_or(self.notify),
        })
    }

    fn objectives(&self, bounds_ns: &[u64]) -> Vec<Objective> {
        let OfService { within_ms, notify, .. } = *self;
        let bound = bounds_ns
            .iter()
            .rfind(|bound| **bound <= within_ms as u64 * 1_000_000)
            .or(bounds_ns.first());
        let latency = bound.map(|bound_ns| Latency { within_ms, bound_ns: *bound_ns });
        let of_latency = self.latency.filter(|_| latency.is_some()).map(|target| Objective {
            target,
            latency,
            notify,
        });
        self.availability
            .map(|target| Objective { target, latency: None, notify })
            .into_iter()
            .chain(of_latency)
            .collect()
    }
}

impl Objective {
    /// The value of the label `slo`.
    pub fn name(&self) -> &'static str {
        if self.latency.is_some() { "latency" } else { "availability" }
    }

    /// The share of requests that may be bad.
    fn allowed(&self) -> f64 {
        // Rounded, so that 99.9 gives 0.001.
        ((100.0 - self.target) * 1e10).round() / 1e12
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_inherit_what_they_do_not_set() {
        let text = "{ notify: true, availability: 99.5%, services: { cart: { within: 300ms }, mail: { latency: off } } }";
        let objectives = Objectives::parse(text).expect("valid");
        let of = |service| objectives.of(service, &[100_000_000, 250_000_000, 1_000_000_000]);
        assert_eq!(of("mail"), [Objective { target: 99.5, latency: None, notify: true }]);
        assert_eq!(of("cart")[1].latency, Some(Latency { within_ms: 300, bound_ns: 250_000_000 }));
        assert_eq!(
            of("other")[1].latency,
            Some(Latency { within_ms: 1000, bound_ns: 1_000_000_000 })
        );
        for invalid in [
            "availability: 0.999",
            "latency: 100",
            "within: soon",
            "services: { cart: { target: 99 } }",
        ] {
            assert!(Objectives::parse(invalid).is_err(), "{invalid}");
        }
    }
}
