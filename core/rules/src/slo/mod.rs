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

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Objective {
    /// The share of good requests, in percent.
    pub target: f64,
    /// The time within which a good request ends. `None` for availability.
    pub within_ms: Option<i64>,
    pub notify: bool,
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

    fn of(&self, service: &str) -> Vec<Objective> {
        self.services.get(service).unwrap_or(&self.usual).objectives()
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

    fn objectives(&self) -> Vec<Objective> {
        let objective = |(target, within_ms): (Option<f64>, _)| {
            Some(Objective { target: target?, within_ms, notify: self.notify })
        };
        [(self.availability, None), (self.latency, Some(self.within_ms))]
            .into_iter()
            .filter_map(objective)
            .collect()
    }
}

impl Objective {
    /// The value of the label `slo`.
    pub fn name(&self) -> &'static str {
        if self.within_ms.is_some() { "latency" } else { "availability" }
    }

    /// The share of requests that may be bad.
    fn allowed(&self) -> f64 {
        // Rounded, so that 99.9 gives 0.001.
        ((100.0 - self.target) * 1e10).round() / 1e12
    }
}

fn nanoseconds(ms: i64) -> u64 {
    ms.unsigned_abs().saturating_mul(1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_inherit_what_they_do_not_set() {
        let text = "{ notify: true, availability: 99.5%, services: { cart: { within: 300ms }, mail: { latency: off } } }";
        let objectives = Objectives::parse(text).expect("valid");
        assert_eq!(
            objectives.of("mail"),
            [Objective { target: 99.5, within_ms: None, notify: true }]
        );
        assert_eq!(
            ["cart", "other"].map(|service| objectives.of(service)[1].within_ms),
            [Some(300), Some(1000)]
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
