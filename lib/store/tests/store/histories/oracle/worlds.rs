//! The states that a shard can be in, given its responses. Usually there is one.
//!
//! Every acknowledged proposal is durable. A proposal without a response may or may not be applied,
//! so it doubles the states. It may also be applied later, since it can wait in the Raft group for
//! the disk. That ends when the shard responds to a later proposal or restarts.

use tributary_proto::{Ack, ProposeError};

use super::state::{Expected, State};
use crate::histories::history::edges::Proposal;

/// More possible states than this are a bug of the test.
const MAX_STATES: usize = 2000;

#[derive(Debug)]
pub(crate) struct Worlds {
    states: Vec<State>,
    /// States on the way through the proposals that a crash has cut off. The shard may start again
    /// in any of them.
    before_cut: Vec<State>,
    /// Whether a proposal without a response may still be applied.
    pub(crate) has_unanswered: bool,
}

impl Worlds {
    pub(crate) fn new() -> Self {
        Worlds { states: vec![State::default()], before_cut: Vec::new(), has_unanswered: false }
    }

    pub(crate) fn states(&self) -> impl Iterator<Item = &State> {
        self.states.iter()
    }

    /// The shard's data was replaced by one of these states.
    pub(crate) fn hold(&mut self, states: Vec<State>) {
        self.states = states;
        self.has_unanswered = false;
    }

    /// The shard's data may have been replaced by one of these states.
    pub(crate) fn may_hold(&mut self, states: Vec<State>) {
        self.states.extend(states);
    }

    /// Some state that the shard may be in, to draw questions from.
    pub(crate) fn likely(&self) -> &State {
        &self.states[0]
    }

    pub(crate) fn is_doubtful(&self) -> bool {
        self.states.len() > 1
    }

    /// Returns whether any state agrees with an observation. Drops the others, unless the shard may
    /// still reach them.
    pub(crate) fn keep(&mut self, agrees: impl Fn(&State) -> bool) -> bool {
        let is_possible = self.states().any(&agrees);
        if is_possible && self.is_doubtful() && !self.has_unanswered {
            self.states.retain(agrees);
        }
        is_possible
    }

    pub(crate) fn answered(
        &mut self,
        proposal: &Proposal,
        response: Result<Ack, ProposeError>,
    ) -> Result<(), String> {
        match response {
            Err(ProposeError::Unavailable { .. }) => self.doubt(proposal),
            Ok(Ack::Applied) => self.believe(proposal, Expected::Taken)?,
            Ok(response) => self.believe(proposal, Expected::Answered(response))?,
            Err(ProposeError::Malformed { .. }) => self.believe(proposal, Expected::Malformed)?,
        }
        self.deduplicate()
    }

    /// The shard crashed before it responded. If it has lost this proposal, it has lost all later
    /// ones too.
    pub(crate) fn cut_off(&mut self, proposal: &Proposal) {
        for state in &mut self.states {
            if state.expect(proposal) == Expected::Taken {
                self.before_cut.push(state.clone());
                state.take(proposal);
            }
        }
    }

    /// The shard has started again, after a shutdown or a crash, and has applied its log.
    pub(crate) fn restarted(&mut self) -> Result<(), String> {
        self.states.append(&mut self.before_cut);
        self.has_unanswered = false;
        self.deduplicate()
    }

    fn doubt(&mut self, proposal: &Proposal) {
        let accepting = self.states().filter(|state| state.expect(proposal) == Expected::Taken);
        for mut state in accepting.cloned().collect::<Vec<_>>() {
            state.take(proposal);
            self.states.push(state);
        }
        self.has_unanswered = true;
    }

    fn believe(&mut self, proposal: &Proposal, seen: Expected) -> Result<(), String> {
        self.has_unanswered = false;
        if !self.keep(|state| state.expect(proposal) == seen) {
            let expected: Vec<_> = self.states().map(|state| state.expect(proposal)).collect();
            return Err(format!(
                "{proposal} was answered {seen:?}, and expected is one of {expected:?}"
            ));
        }
        if seen == Expected::Taken {
            for state in &mut self.states {
                state.take(proposal);
            }
        }
        Ok(())
    }

    fn deduplicate(&mut self) -> Result<(), String> {
        for state in std::mem::take(&mut self.states) {
            if !self.states.contains(&state) {
                self.states.push(state);
            }
        }
        match self.states.len() {
            0..=MAX_STATES => Ok(()),
            states => Err(format!("the test cannot follow {states} possible states")),
        }
    }
}
