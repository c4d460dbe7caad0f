//! Feeds the same entries to two stores, with different batching, restarts and possibly disks, and
//! compares them.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tributary_proto::{Ack, ProposeError, ShardId};

use crate::histories::history::edges::{Edges, Proposal};
use crate::histories::history::{History, Step};
use crate::histories::names::{Names, SHARDS};
use crate::histories::oracle::state::{Expected, State};
use crate::histories::questions::Question;
use crate::histories::send::{Progress, propose_all};
use crate::histories::subject::{Backend, Subject};
use crate::histories::tally::Tally;
use crate::histories::trial::Verdict;

/// The batching, checkpoints and restarts of one store. They must not affect its responses or read
/// results.
struct Schedule {
    most_at_once: usize,
    /// The average number of batches between restarts.
    restart: u32,
    /// The average number of batches between checkpoints.
    checkpoint: u32,
    head_bytes: usize,
}

const ONE_BY_ONE: Schedule =
    Schedule { most_at_once: 1, restart: 200, checkpoint: 100, head_bytes: 0 };
const IN_BULK: Schedule =
    Schedule { most_at_once: 60, restart: 8, checkpoint: 20, head_bytes: 64 << 10 };

/// A proposal, and its response.
type Fed = (Proposal, Expected);

pub(crate) async fn run(
    history: &History,
    second: Backend,
    names: &Names,
) -> Result<Tally, String> {
    let entries = entries(history, names);
    let mut rng = StdRng::seed_from_u64(history.seed);
    let mut states = vec![State::default(); SHARDS];
    let first = Backend::Memory(tributary_disk::memory::MemoryDisk::new());
    let mut stores =
        [(ONE_BY_ONE, open(first, &ONE_BY_ONE).await?), (IN_BULK, open(second, &IN_BULK).await?)];
    let mut tally = Tally { histories: 1, ..Tally::default() };
    let mut rest = entries.as_slice();
    while !rest.is_empty() {
        let (part, later) = rest.split_at(rng.gen_range(1..=rest.len()));
        rest = later;
        for (proposal, expected) in part {
            if *expected == Expected::Taken {
                states[proposal.shard].take(proposal);
            }
        }
        for (schedule, store) in &mut stores {
            feed(store, schedule, part, &mut rng, &mut tally).await?;
        }
        let [(_, first), (_, second)] = &stores;
        compare(first, second, &states, names, &mut rng, &mut tally).await?;
    }
    for (_, store) in &mut stores {
        store.end().await;
        tally.commits += store.counted.commits;
        tally.checkpoints += store.counted.checkpoints;
        tally.compactions += store.counted.compactions;
    }
    Ok(tally)
}

async fn open(backend: Backend, schedule: &Schedule) -> Result<Subject, String> {
    Subject::open(backend, schedule.head_bytes).await
}

/// Returns the proposals of a history with their expected responses, assuming no faults.
fn entries(history: &History, names: &Names) -> Vec<Fed> {
    let mut edges = Edges::default();
    let mut states = vec![State::default(); SHARDS];
    let mut entries = Vec::new();
    for drawn in &history.steps {
        let (Step::Say { planned, .. } | Step::CrashDuring { planned, .. }) = &drawn.step else {
            continue;
        };
        for planned in planned {
            for proposal in edges.resolve(planned, names, false) {
                let expected = states[proposal.shard].expect(&proposal);
                if expected == Expected::Taken {
                    states[proposal.shard].take(&proposal);
                }
                edges.heard(&proposal, &response(expected, &proposal));
                entries.push((proposal, expected));
            }
            edges.settle();
        }
    }
    entries
}

fn response(expected: Expected, proposal: &Proposal) -> Result<Ack, ProposeError> {
    let shard = ShardId(proposal.shard as u16);
    match expected {
        Expected::Taken => Ok(Ack::Applied),
        Expected::Answered(response) => Ok(response),
        Expected::Malformed => Err(ProposeError::Malformed { shard, reason: String::new() }),
    }
}

async fn feed(
    store: &mut Subject,
    schedule: &Schedule,
    mut part: &[Fed],
    rng: &mut StdRng,
    tally: &mut Tally,
) -> Verdict {
    while !part.is_empty() {
        let many = rng.gen_range(1..=schedule.most_at_once).min(part.len());
        let (batch, later) = part.split_at(many);
        part = later;
        let proposals = batch.iter().map(|(proposal, _)| proposal.clone()).collect();
        let answered = propose_all(store, proposals, &Progress::default()).await;
        for ((proposal, result), (_, expected)) in answered.iter().zip(batch) {
            let is_malformed = matches!(result, Err(ProposeError::Malformed { .. }));
            let as_expected = match expected {
                Expected::Malformed => is_malformed,
                expected => *result == response(*expected, proposal),
            };
            if !as_expected {
                return Err(format!(
                    "{proposal} was answered {result:?}, and expected is {expected:?}"
                ));
            }
        }
        tally.proposals += batch.len() as u64;
        if rng.gen_ratio(1, schedule.checkpoint) {
            store.checkpoint().await.map_err(|error| error.to_string())?;
        }
        if rng.gen_ratio(1, schedule.restart) {
            store.restart().await?;
            tally.restarts += 1;
        }
    }
    Ok(())
}

async fn compare(
    first_store: &Subject,
    second_store: &Subject,
    states: &[State],
    names: &Names,
    rng: &mut StdRng,
    tally: &mut Tally,
) -> Verdict {
    for (shard, state) in states.iter().enumerate() {
        let views = [first_store.view(shard), second_store.view(shard)];
        let drawn: Vec<_> = (0..4).map(|_| Question::draw(rng, state)).collect();
        for question in drawn.into_iter().chain([Question::Everything]) {
            let expected = question.expected(state, shard, names);
            for (number, view) in (1..).zip(&views) {
                tally.questions += 1;
                let result = question.ask(view, shard, names).await?;
                if result != expected {
                    let wrong = expected.against(&result);
                    return Err(format!("store {number}, shard {shard}, {question}\n{wrong}"));
                }
            }
        }
        let error = |error: tributary_disk::DiskError| error.to_string();
        let [first, second] = &views;
        let digests = [
            first.replica_digest().await.map_err(error)?,
            second.replica_digest().await.map_err(error)?,
        ];
        if digests[0] != digests[1] {
            return Err(format!("shard {shard} has digest {} and {}", digests[0], digests[1]));
        }
    }
    Ok(())
}
