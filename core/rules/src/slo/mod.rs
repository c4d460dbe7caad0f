//! Service level objectives: which share of a service's requests has to succeed, and which has to
//! be fast, over 30 days.
//!
//! Burn rates and their alerts are ordinary rules, which `rules` writes. Budgets are counted when
//! they are asked for (`budget`).

mod budget;
mod rules;
mod thresholds;

use std::collections::BTreeMap;

use serde::Deserialize;
use thiserror::Error;
use tributary_time::Millis;

pub use self::budget::{Budget, PERIOD, budgets};
pub(crate) use self::rules::{
    SILENT_GROUP, THRESHOLD_METRIC, is_recorded, rule_file, shared_windows,
};
pub(crate) use self::thresholds::{Thresholds, derive_thresholds};
use crate::definition::{YamlError, read_yaml};
use crate::duration::{DurationError, parse_duration};

const FAILED: &str = "STATUS_CODE_ERROR";
/// The threshold of a latency objective, unless one is given or derived.
const USUAL_WITHIN: Millis = Millis::SECOND;

/// The objectives of a tenant's services.
#[derive(Clone, Debug, Default)]
pub struct Objectives {
    usual: ServiceTargets,
    services: BTreeMap<String, ServiceTargets>,
    thresholds: Thresholds,
    notify_incidents: bool,
}

/// The objectives of one service. The targets are percentages, and `None` switches an objective
/// off.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ServiceTargets {
    availability: Option<f64>,
    latency: Option<f64>,
    within: Option<Millis>,
    /// How long the service may be without requests before the alert `ServiceSilent` fires.
    silent_for: Option<Millis>,
    notify: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Objective {
    /// The share of good requests, in percent.
    pub target: f64,
    /// The time within which a good request ends. `None` for availability.
    pub within: Option<Millis>,
    /// Whether this is a latency objective without a configured threshold, so that the service's
    /// history decides.
    pub is_default: bool,
    /// Whether the service's history has made the threshold longer than the usual one.
    pub is_derived: bool,
    pub notify: bool,
}

#[derive(Debug, Error)]
pub enum InvalidObjectives {
    #[error(transparent)]
    Yaml(#[from] YamlError),
    #[error("{field}: give a percentage below 100, such as 99.9, or off")]
    Target { field: &'static str },
    #[error("{field}: {mistake}")]
    Duration { field: &'static str, mistake: DurationError },
    #[error("silent_for: give a duration from 1m to 12h, or off")]
    SilentForOutOfRange,
    #[error("it cannot have {0}")]
    OnlyForAll(&'static str),
    #[error("the service {name}: {mistake}")]
    InService { name: String, mistake: Box<InvalidObjectives> },
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    availability: Option<String>,
    latency: Option<String>,
    within: Option<String>,
    silent_for: Option<String>,
    notify: Option<bool>,
    notify_incidents: Option<bool>,
    services: BTreeMap<String, Fields>,
}

impl Default for ServiceTargets {
    fn default() -> Self {
        ServiceTargets {
            availability: Some(99.9),
            latency: Some(99.0),
            within: None,
            silent_for: None,
            notify: false,
        }
    }
}

impl Objectives {
    pub fn parse(text: &str) -> Result<Self, InvalidObjectives> {
        let fields = read_yaml::<Option<Fields>>(text)?.unwrap_or_default();
        let usual = ServiceTargets::default().with(&fields)?;
        let services = fields.services.iter().map(|(name, fields)| {
            let own = if !fields.services.is_empty() {
                Err(InvalidObjectives::OnlyForAll("services"))
            } else if fields.notify_incidents.is_some() {
                Err(InvalidObjectives::OnlyForAll("notify_incidents"))
            } else {
                usual.with(fields)
            };
            let name = name.clone();
            match own {
                Ok(own) => Ok((name, own)),
                Err(mistake) => Err(InvalidObjectives::InService { name, mistake: mistake.into() }),
            }
        });
        Ok(Objectives {
            usual,
            services: services.collect::<Result<_, _>>()?,
            thresholds: Thresholds::new(),
            notify_incidents: fields.notify_incidents.unwrap_or_default(),
        })
    }

    pub(crate) fn with_thresholds(self, thresholds: Thresholds) -> Self {
        Objectives { thresholds, ..self }
    }

    /// The number of different settings among the services, counted up to `most`. Each has rules of
    /// its own.
    pub(crate) fn count_different(&self, most: usize) -> usize {
        let mut different = vec![&self.usual];
        for own in self.services.values() {
            if different.len() < most && !different.contains(&own) {
                different.push(own);
            }
        }
        different.len()
    }

    pub(crate) fn notifies_incidents(&self) -> bool {
        self.notify_incidents
    }

    fn for_service(&self, service: &str) -> Vec<Objective> {
        let own = self.services.get(service).unwrap_or(&self.usual);
        own.objectives(self.thresholds.get(service).copied())
    }
}

impl ServiceTargets {
    fn with(self, fields: &Fields) -> Result<Self, InvalidObjectives> {
        let target = |field: &'static str, text: &Option<String>, usual| match text.as_deref() {
            None => Ok(usual),
            Some("off" | "false") => Ok(None),
            Some(text) => match text.trim_end_matches(['%', ' ']).parse() {
                // Below 1, a ratio was meant.
                Ok(percent) if percent > 1.0 && percent < 100.0 => Ok(Some(percent)),
                _ => Err(InvalidObjectives::Target { field }),
            },
        };
        let duration = |field: &'static str, text: &Option<String>, usual| match text.as_deref() {
            None => Ok(usual),
            Some("off" | "false") if field == "silent_for" => Ok(None),
            Some(text) => parse_duration(text)
                .map(Some)
                .map_err(|mistake| InvalidObjectives::Duration { field, mistake }),
        };
        let silent_for = duration("silent_for", &fields.silent_for, self.silent_for)?;
        if silent_for.is_some_and(|given| !(Millis::MINUTE..=Millis::DAY / 2).contains(&given)) {
            return Err(InvalidObjectives::SilentForOutOfRange);
        }
        Ok(ServiceTargets {
            availability: target("availability", &fields.availability, self.availability)?,
            latency: target("latency", &fields.latency, self.latency)?,
            within: duration("within", &fields.within, self.within)?,
            silent_for,
            notify: fields.notify.unwrap_or(self.notify),
        })
    }

    /// Lists the objectives that are switched on. `derived` is the latency threshold that the
    /// service's history suggests. It applies if none is configured.
    fn objectives(&self, derived: Option<Millis>) -> Vec<Objective> {
        let within = self.within.or(derived).unwrap_or(USUAL_WITHIN);
        [(self.availability, None), (self.latency, Some(within))]
            .into_iter()
            .filter_map(|(target, within)| {
                let is_default = within.is_some() && self.within.is_none();
                let is_derived = is_default && within > Some(USUAL_WITHIN);
                Some(Objective {
                    target: target?,
                    within,
                    is_default,
                    is_derived,
                    notify: self.notify,
                })
            })
            .collect()
    }
}

impl Objective {
    /// The value of the label `slo`.
    pub fn name(&self) -> &'static str {
        if self.within.is_some() { "latency" } else { "availability" }
    }

    /// The share of requests that may be bad.
    fn allowed(&self) -> f64 {
        // Rounded, so that 99.9 gives 0.001.
        ((100.0 - self.target) * 1e10).round() / 1e12
    }
}

fn nanoseconds(duration: Millis) -> u64 {
    duration.as_ms().unsigned_abs().saturating_mul(1_000_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn booleans_may_be_in_quotes() {
        let objectives = Objectives::parse("notify: 'true'").expect("valid");
        assert!(objectives.for_service("cart")[0].notify);
    }

    #[test]
    fn services_inherit_what_they_do_not_set() {
        let text = "{ notify: true, availability: 99.5%, services: { cart: { within: 300ms }, mail: { latency: off } } }";
        let objectives = Objectives::parse(text).expect("valid");
        assert_eq!(
            objectives.for_service("mail"),
            [Objective {
                is_default: false,
                is_derived: false,
                target: 99.5,
                within: None,
                notify: true
            }]
        );
        assert_eq!(
            ["cart", "other"].map(|service| objectives.for_service(service)[1].within),
            [Some(Millis::from_ms(300)), Some(Millis::SECOND)]
        );
        for invalid in [
            "availability: 0.999",
            "latency: 100",
            "within: soon",
            "services: { cart: { target: 99 } }",
            "services: { cart: { notify_incidents: true } }",
        ] {
            assert!(Objectives::parse(invalid).is_err(), "{invalid}");
        }
    }
}
