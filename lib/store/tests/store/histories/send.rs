//! Sends proposals to the store, and reads the shards while the proposals are under way.

use std::cell::Cell;

use futures::future::join_all;
use rand::Rng;
use rand::rngs::StdRng;
use tokio::task::{unconstrained, yield_now};
use tributary_proto::{Ack, ProposeError};

use crate::histories::history::edges::{Edges, Proposal};
use crate::histories::history::{Pace, PlannedMessage};
use crate::histories::names::{Names, SHARDS};
use crate::histories::oracle::state::State;
use crate::histories::questions::{Asked, Question};
use crate::histories::subject::Subject;

/// The maximum number of messages in a step during a disk fault. More would leave too many possible
/// states.
const CAREFUL: usize = 4;
const GLIMPSES: usize = 4;

pub(crate) type Answered = (Proposal, Result<Ack, ProposeError>);

/// A read that ran while proposals were in flight, after the shard had responded to `answered` of
/// them.
pub(crate) struct Glimpse {
    pub(crate) shard: usize,
    pub(crate) answered: usize,
    pub(crate) question: Question,
    pub(crate) result: Asked,
}

#[derive(Default)]
pub(crate) struct Progress {
    answered: [Cell<usize>; SHARDS],
    is_over: Cell<bool>,
}

/// Sends the proposals for `planned`. Returns them with their responses, in the order in which each
/// shard got them.
pub(crate) async fn send(
    subject: &Subject,
    edges: &mut Edges,
    names: &Names,
    planned: &[PlannedMessage],
    pace: Pace,
    is_careful: bool,
    progress: &Progress,
) -> Vec<Answered> {
    let planned = if is_careful { &planned[..planned.len().min(CAREFUL)] } else { planned };
    let at_a_time = if pace == Pace::AtOnce { planned.len().max(1) } else { 1 };
    let mut answered = Vec::new();
    for planned in planned.chunks(at_a_time) {
        let proposals: Vec<_> =
            planned.iter().flat_map(|planned| edges.resolve(planned, names, is_careful)).collect();
        if pace == Pace::AtOnce {
            answered.extend(propose_all(subject, proposals, progress).await);
        } else {
            for proposal in proposals {
                answered.extend(propose_all(subject, vec![proposal], progress).await);
            }
        }
        for (proposal, response) in &answered {
            edges.heard(proposal, response);
        }
        edges.settle();
    }
    progress.is_over.set(true);
    answered
}

pub(crate) async fn propose_all(
    subject: &Subject,
    proposals: Vec<Proposal>,
    progress: &Progress,
) -> Vec<Answered> {
    let proposal = |proposal: Proposal| async {
        // Without `unconstrained`, tokio's cooperative scheduling could reorder the proposals.
        let response = unconstrained(subject.propose(&proposal)).await;
        let answered = &progress.answered[proposal.shard];
        answered.set(answered.get() + 1);
        (proposal, response)
    };
    join_all(proposals.into_iter().map(proposal)).await
}

/// Reads the shards until all proposals have responses. Questions are drawn from `states`, the
/// states before the step.
pub(crate) async fn watch(
    subject: &Subject,
    names: &Names,
    states: &[State],
    rng: &mut StdRng,
    progress: &Progress,
) -> Vec<Glimpse> {
    let mut glimpses = Vec::new();
    while !progress.is_over.get() && glimpses.len() < GLIMPSES {
        for _ in 0..rng.gen_range(0..30) {
            yield_now().await;
        }
        let shard = rng.gen_range(0..SHARDS);
        let is_all = rng.gen_ratio(1, 2);
        let question =
            if is_all { Question::Everything } else { Question::draw(rng, &states[shard]) };
        let answered = progress.answered[shard].get();
        let view = subject.view(shard);
        let result = question.ask(&view, shard, names).await;
        glimpses.push(Glimpse { shard, answered, question, result });
    }
    glimpses
}
