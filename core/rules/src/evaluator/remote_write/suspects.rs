//! The series that a target has rejected, which are sent apart from the others.

use std::collections::BTreeMap;

use tributary_model::{SeriesId, Tenant};
use tributary_prometheus::SeriesPoints;

/// The most series that are remembered as rejected. Beyond it, all are forgotten.
const MAX_SUSPECTS: usize = 100_000;
/// The number of bad series that are sent alone in each chunk of time, to see whether they are
/// still bad.
pub(super) const PROBES: usize = 64;

pub(super) struct Suspects {
    tenant: Tenant,
    states: BTreeMap<SeriesId, State>,
    /// The last rejected series that was chosen to be retried alone. The next choice continues
    /// after it, so that all are retried in rotation.
    last_probed: Option<SeriesId>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The series was rejected together with other series.
    Unconfirmed,
    /// The series was rejected in a request of its own.
    Bad,
    /// The series is bad, and its next samples are sent alone to see whether it has recovered.
    Probe,
}

/// The series of a remote write request, divided by whether and how the target has rejected them
/// before.
#[derive(Default)]
pub(super) struct Partition {
    pub(super) good: Vec<SeriesPoints>,
    pub(super) unconfirmed: Vec<SeriesPoints>,
    pub(super) bad: Vec<SeriesPoints>,
    pub(super) probes: Vec<SeriesPoints>,
}

impl Suspects {
    pub(super) fn new(tenant: Tenant) -> Self {
        Suspects { tenant, states: BTreeMap::new(), last_probed: None }
    }

    /// Chooses the next rejected series, in rotation, that are sent alone to see whether the target
    /// accepts them again.
    pub(super) fn choose_probes(&mut self) {
        let after = self.last_probed.take();
        let next = self
            .states
            .iter_mut()
            .filter(|(id, state)| **state == State::Bad && Some(**id) > after);
        for (number, (id, state)) in (1..=PROBES).zip(next) {
            *state = State::Probe;
            if number == PROBES {
                self.last_probed = Some(*id);
            }
        }
    }

    /// Divides the series of a request by whether and how the target has rejected them before.
    /// `None` if it has rejected none of them.
    pub(super) fn partition(&mut self, request: &[SeriesPoints]) -> Option<Partition> {
        let is_suspect = |series| self.states.contains_key(&self.id_of(series));
        if self.states.is_empty() || !request.iter().any(is_suspect) {
            return None;
        }
        let mut partition = Partition::default();
        for series in request {
            let id = self.id_of(series);
            let part = match self.states.get(&id) {
                None => &mut partition.good,
                Some(State::Unconfirmed) => &mut partition.unconfirmed,
                Some(State::Bad) => &mut partition.bad,
                Some(State::Probe) => {
                    self.states.insert(id, State::Bad);
                    &mut partition.probes
                }
            };
            part.push(series.clone());
        }
        Some(partition)
    }

    pub(super) fn add_rejected(&mut self, request: &[SeriesPoints]) {
        for series in request {
            let id = self.id_of(series);
            let state = self.states.entry(id).or_insert(State::Unconfirmed);
            if request.len() == 1 {
                *state = State::Bad;
            }
        }
        if self.states.len() > MAX_SUSPECTS {
            self.states.clear();
        }
    }

    pub(super) fn remove_accepted(&mut self, request: &[SeriesPoints]) {
        if self.states.is_empty() {
            return;
        }
        for series in request {
            let id = self.id_of(series);
            self.states.remove(&id);
        }
    }

    fn id_of(&self, (labels, _): &SeriesPoints) -> SeriesId {
        SeriesId::from_labels(&self.tenant, labels)
    }
}
