//! One history, checked against the oracle after each step.

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::yield_now;
use tributary_proto::{Ack, ProposeError};
use tributary_store::{ShardCommand, View};

use crate::histories::history::edges::{Edges, Proposal};
use crate::histories::history::{Crash, History, MessageKind, Pace, PlannedMessage, Step, Trouble};
use crate::histories::names::{Names, SHARDS};
use crate::histories::oracle::plain::Plain;
use crate::histories::oracle::state::State;
use crate::histories::oracle::worlds::Worlds;
use crate::histories::questions::{Asked, Question};
use crate::histories::send::{Answered, Glimpse, Progress, propose_all, send, watch};
use crate::histories::subject::{Backend, Subject};
use crate::histories::tally::Tally;

/// The number of random questions for each shard after each step.
const QUESTIONS: usize = 2;
/// The number of steps between two reads of a shard's whole content.
const EVERYTHING: usize = 8;
const READERS: usize = 4;
/// The number of attempts within which a shard must respond after its disk has recovered.
const TRIES: usize = 3;
/// The head sizes in bytes. They cause a checkpoint after each commit, occasionally, or only on
/// request.
const HEADS: [usize; 3] = [0, 4 << 10, 1 << 20];
/// The number of the edge that probes whether a shard is healthy.
const PROBE: usize = 99;

pub(crate) type Verdict = Result<(), String>;

/// A complete export.
#[derive(Clone)]
pub(crate) struct Backup {
    pub(crate) name: String,
    /// The states in which each shard may have been exported. Imports narrow them down.
    pub(crate) states: Vec<Vec<State>>,
}

/// One execution of a history: the store under test, the simulated edges, and the oracle.
pub(crate) struct Trial<'a> {
    pub(crate) names: &'a Names,
    pub(crate) subject: Subject,
    pub(crate) worlds: Vec<Worlds>,
    pub(crate) edges: Edges,
    readers: Vec<Reader>,
    /// The disk faults since the last healing. A shard may still need to reopen after one that has
    /// ended.
    pub(crate) troubles: Vec<Trouble>,
    pub(crate) tally: Tally,
    /// The number of exports that were attempted.
    pub(crate) exports: u64,
    pub(crate) backup: Option<Backup>,
    /// The names of the exports that are obsolete or have failed.
    pub(crate) released: BTreeSet<String>,
}

struct Reader {
    shard: usize,
    view: View,
    /// The states that the shard may have had when the reader was opened.
    states: Vec<State>,
}

pub(crate) async fn run(
    history: &History,
    backend: Backend,
    names: &Names,
) -> Result<Tally, String> {
    let head_bytes = HEADS[history.seed as usize % HEADS.len()];
    let subject = Subject::open(backend, head_bytes).await?;
    let worlds = (0..SHARDS).map(|_| Worlds::new()).collect();
    let mut trial = Trial {
        names,
        subject,
        worlds,
        edges: Edges::default(),
        readers: Vec::new(),
        troubles: Vec::new(),
        tally: Tally::default(),
        exports: 0,
        backup: None,
        released: BTreeSet::new(),
    };
    for (number, drawn) in (1..).zip(&history.steps) {
        let mut rng = StdRng::seed_from_u64(drawn.dice);
        let checked = async {
            trial.step(&drawn.step, &mut rng).await?;
            trial.check(&mut rng, number % EVERYTHING == 0).await
        };
        checked.await.map_err(|wrong| format!("step {number}: {wrong}"))?;
    }
    trial.finish(history.seed).await.map_err(|wrong| format!("at the end: {wrong}"))?;
    trial.tally.histories = 1;
    trial.tally.steps = history.steps.len() as u64;
    Ok(trial.tally)
}

impl Trial<'_> {
    async fn step(&mut self, step: &Step, rng: &mut StdRng) -> Verdict {
        match step {
            Step::Say { planned, pace, is_watched } => {
                self.say(&self.sendable(planned), *pace, *is_watched, rng).await
            }
            Step::SayAgain => {
                let rest = self.edges.rest(self.is_careful());
                self.propose(rest).await.map(drop)
            }
            Step::Hold { shard } => {
                self.hold(*shard);
                Ok(())
            }
            Step::Release if self.readers.is_empty() => Ok(()),
            Step::Release => {
                let reader = self.readers.remove(0);
                self.ask_reader(reader, &Question::Everything).await.map(drop)
            }
            Step::Crash(crash) => self.crash(*crash).await,
            Step::CrashDuring { planned, after_yields, crash } => {
                self.crash_during(&self.sendable(planned), *after_yields, *crash).await
            }
            Step::Restart => self.restart().await,
            Step::Trouble(trouble) => {
                if self.subject.is_in_memory() {
                    self.subject.heal();
                    self.subject.trouble(*trouble);
                    self.troubles.push(*trouble);
                    self.tally.troubles += 1;
                }
                Ok(())
            }
            Step::Checkpoint => self.checkpoint().await,
            Step::Heal => self.heal().await,
            Step::Export { planned, after_yields, crash } => {
                self.export(planned, *after_yields, *crash).await
            }
            Step::Import => self.import_elsewhere(rng).await,
            Step::Exchange { shard, imports, crash } => {
                self.exchange(*shard, *imports, *crash).await?;
                // The shard no longer knows which batches it has acknowledged.
                self.edges.begin_anew(*shard);
                match crash {
                    Some((_, crash)) => self.crash(*crash).await,
                    None => Ok(()),
                }
            }
        }
    }

    /// Omits the messages to shards with an outstanding response. Like real edges, the simulated
    /// ones only resend to such a shard.
    fn sendable(&self, planned: &[PlannedMessage]) -> Vec<PlannedMessage> {
        planned
            .iter()
            .filter(|planned| !self.worlds[planned.shard].has_unanswered)
            .cloned()
            .collect()
    }

    async fn checkpoint(&mut self) -> Verdict {
        match self.subject.checkpoint().await {
            Err(error) if (0..SHARDS).all(|shard| !self.may_fail(shard)) => {
                Err(format!("no checkpoint, and the disk is well: {error}"))
            }
            _ => Ok(()),
        }
    }

    async fn say(
        &mut self,
        planned: &[PlannedMessage],
        pace: Pace,
        is_watched: bool,
        rng: &mut StdRng,
    ) -> Verdict {
        let is_careful = self.is_careful();
        let is_watched = is_watched && !is_careful && !self.worlds.iter().any(Worlds::is_doubtful);
        let progress = Progress::default();
        let states: Vec<_> = self.worlds.iter().map(|worlds| worlds.likely().clone()).collect();
        let subject = &self.subject;
        let names = self.names;
        let edges = &mut self.edges;
        let watching = async {
            if is_watched { watch(subject, names, &states, rng, &progress).await } else { vec![] }
        };
        let sending = send(subject, edges, names, planned, pace, is_careful, &progress);
        let (answered, glimpses) = futures::join!(sending, watching);
        check_glimpses(&glimpses, &answered, &states, self.names, &mut self.tally)?;
        self.believe(&answered)
    }

    pub(crate) fn believe(&mut self, answered: &[Answered]) -> Verdict {
        for (proposal, response) in answered {
            self.count(response);
            if let Err(error @ ProposeError::Unavailable { .. }) = response
                && !self.may_fail(proposal.shard)
            {
                return Err(format!("{proposal} has no answer, and the disk is well: {error}"));
            }
            let held = |worlds: &Worlds| worlds.likely().plain.cells.len() as u64;
            let worlds = &mut self.worlds[proposal.shard];
            let before = held(worlds);
            worlds.answered(proposal, response.clone())?;
            // Only expiry is counted here, although a delete removes cells too.
            if matches!(proposal.entry, ShardCommand::ExpireSeries(_)) {
                self.tally.forgotten += before.saturating_sub(held(worlds));
            }
        }
        Ok(())
    }

    fn count(&mut self, response: &Result<Ack, ProposeError>) {
        self.tally.proposals += 1;
        match response {
            Ok(Ack::Applied) => self.tally.taken += 1,
            Err(ProposeError::Unavailable { .. }) => self.tally.unanswered += 1,
            _ => self.tally.told_otherwise += 1,
        }
    }

    fn hold(&mut self, shard: usize) {
        if self.may_fail(shard) || self.readers.len() == READERS {
            return;
        }
        let states = self.worlds[shard].states().cloned().collect();
        self.readers.push(Reader { shard, view: self.subject.view(shard), states });
        self.tally.readers += 1;
    }

    /// Crashes the store and starts it again. On RocksDB, which cannot lose writes within one
    /// process, this is a clean restart.
    pub(crate) async fn crash(&mut self, crash: Crash) -> Verdict {
        if !self.subject.is_in_memory() {
            return self.restart().await;
        }
        self.subject.crash(crash);
        self.begin_again().await?;
        self.tally.crashes += 1;
        for worlds in &mut self.worlds {
            worlds.restarted()?;
        }
        Ok(())
    }

    async fn crash_during(
        &mut self,
        planned: &[PlannedMessage],
        after_yields: usize,
        crash: Crash,
    ) -> Verdict {
        let is_careful = self.is_careful();
        let subject = &self.subject;
        let names = self.names;
        let progress = Progress::default();
        let sending =
            send(subject, &mut self.edges, names, planned, Pace::AtOnce, is_careful, &progress);
        let crashing = async {
            for _ in 0..after_yields {
                yield_now().await;
            }
            subject.crash(crash);
        };
        let (answered, ()) = futures::join!(sending, crashing);
        self.believe_until_cut(&answered, is_careful)?;
        self.crash(crash).await
    }

    pub(crate) fn believe_until_cut(&mut self, answered: &[Answered], is_careful: bool) -> Verdict {
        for (proposal, response) in answered {
            self.count(response);
            let is_unanswered = response.as_ref().is_err_and(ProposeError::is_retryable);
            let worlds = &mut self.worlds[proposal.shard];
            if is_unanswered && !is_careful && self.subject.is_in_memory() {
                worlds.cut_off(proposal);
            } else {
                worlds.answered(proposal, response.clone())?;
            }
        }
        Ok(())
    }

    async fn restart(&mut self) -> Verdict {
        self.begin_again().await?;
        self.tally.restarts += 1;
        for worlds in &mut self.worlds {
            worlds.restarted()?;
        }
        Ok(())
    }

    async fn begin_again(&mut self) -> Verdict {
        self.readers.clear();
        self.subject.end().await;
        self.subject.heal();
        self.troubles.clear();
        if self.subject.is_in_memory() {
            // After a stop with a full disk, tasks of the Raft groups hold the tables until their
            // timers end. The clock is paused.
            tokio::time::sleep(std::time::Duration::from_secs(300)).await;
        }
        self.subject.begin().await
    }

    /// Ends all disk faults, and checks that every shard responds. It first closes all readers,
    /// since a failed shard waits for them.
    async fn heal(&mut self) -> Verdict {
        self.subject.heal();
        self.troubles.clear();
        for reader in std::mem::take(&mut self.readers) {
            self.ask_reader(reader, &Question::Everything).await?;
        }
        // The checkpoint reopens a shard that has closed its rows to readers, and empties a full
        // head.
        self.checkpoint().await?;
        for shard in 0..SHARDS {
            let kind = MessageKind::DeltaBatch { data: Plain::default(), promise_ms: i64::MIN };
            self.until_answered(PlannedMessage { edge: PROBE, shard, kind }).await?;
        }
        self.look_at_exports().await
    }

    async fn until_answered(&mut self, planned: PlannedMessage) -> Verdict {
        for _ in 0..TRIES {
            let proposals = self.edges.resolve(&planned, self.names, false);
            let answered = self.propose(proposals).await?;
            if answered.iter().all(|(_, response)| response.is_ok()) {
                return Ok(());
            }
        }
        Err(format!("shard {} stays without an answer though its disk is well", planned.shard))
    }

    async fn propose(&mut self, proposals: Vec<Proposal>) -> Result<Vec<Answered>, String> {
        let answered = propose_all(&self.subject, proposals, &Progress::default()).await;
        for (proposal, response) in &answered {
            self.edges.heard(proposal, response);
        }
        self.edges.settle();
        self.believe(&answered)?;
        Ok(answered)
    }

    async fn finish(&mut self, seed: u64) -> Verdict {
        self.heal().await?;
        let rest = self.edges.rest(false);
        self.propose(rest).await?;
        let mut rng = StdRng::seed_from_u64(seed);
        self.check(&mut rng, true).await?;
        self.crash(Crash { seed, power: true }).await?;
        self.check(&mut rng, true).await?;
        self.import_elsewhere(&mut rng).await?;
        self.readers.clear();
        self.subject.end().await;
        let counted = self.subject.counted;
        self.tally.commits = counted.commits;
        self.tally.checkpoints = counted.checkpoints;
        self.tally.compactions = counted.compactions;
        self.tally.reopened = counted.reopened;
        Ok(())
    }

    async fn check(&mut self, rng: &mut StdRng, reads_everything: bool) -> Verdict {
        for _ in 0..self.readers.len() {
            let reader = self.readers.remove(0);
            let state = &reader.states[0];
            let is_all = rng.gen_ratio(1, 4);
            let question = if is_all { Question::Everything } else { Question::draw(rng, state) };
            let reader = self.ask_reader(reader, &question).await?;
            self.readers.push(reader);
        }
        for shard in 0..SHARDS {
            let is_all = reads_everything || self.worlds[shard].is_doubtful();
            let drawn = (0..QUESTIONS).map(|_| Question::draw(rng, self.worlds[shard].likely()));
            let everything = is_all.then_some(Question::Everything);
            for question in drawn.chain(everything).collect::<Vec<_>>() {
                self.ask(shard, &question).await?;
            }
        }
        Ok(())
    }

    async fn ask(&mut self, shard: usize, question: &Question) -> Verdict {
        self.tally.questions += 1;
        let view = self.subject.view(shard);
        let result = question.ask(&view, shard, self.names).await;
        let Some(result) = self.readable(shard, result, question)? else { return Ok(()) };
        let worlds = &mut self.worlds[shard];
        let names = self.names;
        if worlds.keep(|state| question.expected(state, shard, names) == result) {
            return Ok(());
        }
        let expected = question.expected(worlds.likely(), shard, names);
        Err(format!("shard {shard} was asked for {question}\n{}", expected.against(&result)))
    }

    async fn ask_reader(
        &mut self,
        mut reader: Reader,
        question: &Question,
    ) -> Result<Reader, String> {
        self.tally.held_questions += 1;
        let result = question.ask(&reader.view, reader.shard, self.names).await;
        let Some(result) = self.readable(reader.shard, result, question)? else {
            return Ok(reader);
        };
        let shard = reader.shard;
        let names = self.names;
        let expected = question.expected(&reader.states[0], shard, names);
        reader.states.retain(|state| question.expected(state, shard, names) == result);
        if reader.states.is_empty() {
            let wrong = expected.against(&result);
            return Err(format!(
                "a held reader of shard {shard} was asked for {question}\n{wrong}"
            ));
        }
        Ok(reader)
    }

    fn readable(
        &self,
        shard: usize,
        result: Asked,
        question: &Question,
    ) -> Result<Option<crate::histories::questions::Answer>, String> {
        match result {
            Ok(result) => Ok(Some(result)),
            Err(_) if self.may_fail(shard) => Ok(None),
            Err(error) => Err(format!(
                "shard {shard} does not tell {question}, and its disk is well: {error}"
            )),
        }
    }

    pub(crate) fn may_fail(&self, shard: usize) -> bool {
        self.worlds[shard].has_unanswered || self.troubles.iter().any(|trouble| trouble.hits(shard))
    }

    pub(crate) fn is_careful(&self) -> bool {
        (0..SHARDS).any(|shard| self.may_fail(shard))
    }
}

/// Checks the reads that ran concurrently with proposals. Each must match an intermediate state
/// that includes all acknowledged proposals, and is not older than the state of the previous read.
fn check_glimpses(
    glimpses: &[Glimpse],
    answered: &[Answered],
    states: &[State],
    names: &Names,
    tally: &mut Tally,
) -> Verdict {
    for (shard, state) in states.iter().enumerate() {
        let glimpses: Vec<_> = glimpses.iter().filter(|glimpse| glimpse.shard == shard).collect();
        if glimpses.is_empty() {
            continue;
        }
        let mut way = vec![state.clone()];
        for (proposal, response) in answered.iter().filter(|(proposal, _)| proposal.shard == shard)
        {
            let mut state = way.last().expect("not empty").clone();
            if *response == Ok(Ack::Applied) {
                state.take(proposal);
            }
            way.push(state);
        }
        let mut at = 0;
        for Glimpse { answered, question, result, .. } in glimpses {
            let result =
                result.as_ref().map_err(|error| format!("a glimpse of {question}: {error}"))?;
            at = at.max(*answered);
            let found = way[at..]
                .iter()
                .position(|state| question.expected(state, shard, names) == *result);
            let Some(found) = found else {
                let wrong = question.expected(&way[at], shard, names).against(result);
                return Err(format!("shard {shard} was asked for {question} meanwhile\n{wrong}"));
            };
            at += found;
            tally.glimpses += 1;
            tally.glimpses_between += u64::from(0 < at && at < way.len() - 1);
        }
    }
    Ok(())
}
