//! Learns the templates of one service from samples of its names.
//!
//! The learner clusters its whole sample each time, so it needs no state but that sample, and more
//! names can correct an early mistake. Templates that are in use stay, so that series go on.

mod clusters;
mod column;
mod proposal;

pub use self::proposal::{NamesInUse, Proposal};
use crate::sample::ServiceNameSample;
use crate::templates::ServiceTemplates;

pub fn propose(sample: &ServiceNameSample, known: &ServiceTemplates) -> Proposal {
    let names = sample.with_template.spans().iter().chain(sample.without_template.spans());
    Proposal::new(clusters::clusters(names.map(|(name, spans)| (&**name, *spans))), known)
}

#[cfg(test)]
mod learner_test;
