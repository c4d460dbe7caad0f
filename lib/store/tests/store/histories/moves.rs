//! Exports shards under load, and imports them into a second store or a dropped shard. Crashes and
//! disk faults can interrupt both.

use futures::join;
use rand::rngs::StdRng;
use tokio::task::yield_now;
use tributary_proto::{Ack, ProposeError};

use crate::histories::history::{Crash, Interruption, Pace, PlannedMessage};
use crate::histories::names::SHARDS;
use crate::histories::oracle::state::{Expected, State};
use crate::histories::oracle::worlds::Worlds;
use crate::histories::questions::Question;
use crate::histories::send::{Answered, Progress, send};
use crate::histories::subject::Subject;
use crate::histories::trial::{Backup, Trial, Verdict};

impl Trial<'_> {
    pub(crate) async fn export(
        &mut self,
        planned: &[PlannedMessage],
        after_yields: usize,
        crash: Option<Interruption>,
    ) -> Verdict {
        let is_careful = self.is_careful();
        let is_sure = !is_careful && !self.worlds.iter().any(Worlds::is_doubtful);
        let planned = if is_sure { planned } else { &[] };
        self.exports += 1;
        let name = format!("e{}", self.exports);
        let mut ways: Vec<Vec<State>> =
            self.worlds.iter().map(|worlds| worlds.states().cloned().collect()).collect();
        let likely: Vec<_> = self.worlds.iter().map(|worlds| worlds.likely().clone()).collect();
        let subject = &self.subject;
        let progress = Progress::default();
        let sending = send(
            subject,
            &mut self.edges,
            self.names,
            planned,
            Pace::AtOnce,
            is_careful,
            &progress,
        );
        let exporting = async {
            yield_times(after_yields).await;
            subject.export(&name).await
        };
        let (answered, exported, ()) = join!(sending, exporting, interrupt(subject, crash));
        if is_sure {
            for (shard, way) in ways.iter_mut().enumerate() {
                way.extend(states_on_the_way(likely[shard].clone(), &answered, shard));
            }
        }
        let is_cut = crash.is_some() && self.subject.is_in_memory();
        if is_cut {
            self.believe_until_cut(&answered, is_careful)?;
        } else {
            self.believe(&answered)?;
        }
        match exported {
            Ok(()) => {
                let backup = Backup { name, states: ways };
                if let Some(Backup { name, .. }) = self.backup.replace(backup) {
                    // The store may or may not have deleted the previous export already.
                    self.released.insert(name);
                }
                self.tally.exports += 1;
            }
            Err(error) if !is_cut && !is_careful => {
                return Err(format!("no export, and the disk is well: {error}"));
            }
            Err(_) => drop(self.released.insert(name)),
        }
        match crash {
            Some((_, crash)) => self.crash(crash).await,
            None => Ok(()),
        }
    }

    /// Releases the obsolete exports, and checks that only the latest export is left.
    pub(crate) async fn look_at_exports(&mut self) -> Verdict {
        for name in self.released.clone() {
            let released = self.subject.release(&name).await;
            if self.subject.exports().await?.contains(&name) {
                return Err(format!("export {name} stays: {released:?}"));
            }
            self.released.remove(&name);
        }
        let expected: Vec<_> = self.backup.iter().map(|backup| backup.name.clone()).collect();
        let listed = self.subject.exports().await?;
        if listed == expected {
            Ok(())
        } else {
            Err(format!("exports {expected:?} should be there, and there are {listed:?}"))
        }
    }

    pub(crate) async fn import_elsewhere(&mut self, rng: &mut StdRng) -> Verdict {
        let Some(backup) = &mut self.backup else { return Ok(()) };
        let mut second = self.subject.another().await?;
        for shard in 0..SHARDS {
            match second.import(shard, &self.subject, &backup.name).await {
                Ok(()) => {}
                Err(_) if !self.troubles.is_empty() => {
                    second.end().await;
                    return Ok(());
                }
                Err(error) => return Err(format!("shard {shard} is not imported: {error}")),
            }
        }
        for _ in 0..2 {
            for (shard, states) in backup.states.iter_mut().enumerate() {
                let drawn = [(); 3].map(|()| Question::draw(rng, &states[0]));
                for question in drawn.into_iter().chain([Question::Everything]) {
                    let result = question.ask(&second.view(shard), shard, self.names).await?;
                    let expected = question.expected(&states[0], shard, self.names);
                    states.retain(|state| question.expected(state, shard, self.names) == result);
                    if states.is_empty() {
                        let wrong = expected.against(&result);
                        return Err(format!("import of shard {shard}: {question}\n{wrong}"));
                    }
                }
            }
            second.crash(Crash { seed: self.exports, power: true });
            second.restart().await?;
        }
        second.end().await;
        self.tally.imports += 1;
        Ok(())
    }

    /// Drops a shard, and imports the latest export into it if `imports` is set.
    pub(crate) async fn exchange(
        &mut self,
        shard: usize,
        imports: bool,
        crash: Option<Interruption>,
    ) -> Verdict {
        let backup = if imports { self.backup.clone() } else { None };
        let subject = &self.subject;
        let exchanging = async {
            let dropped = subject.drop_shard(shard).await;
            let imported = match &backup {
                Some(backup) if dropped.is_ok() => {
                    Some(subject.import(shard, subject, &backup.name).await)
                }
                _ => None,
            };
            (dropped, imported)
        };
        let ((dropped, imported), ()) = join!(exchanging, interrupt(subject, crash));
        let is_cut = crash.is_some() && self.subject.is_in_memory();
        if let Some(error) =
            dropped.as_ref().err().or(imported.as_ref().and_then(|i| i.as_ref().err()))
            && !is_cut
            && !self.may_fail(shard)
            && self.troubles.is_empty()
        {
            return Err(format!("shard {shard} is not exchanged, and the disk is well: {error}"));
        }
        let exported = backup.map(|mut backup| backup.states.swap_remove(shard));
        let worlds = &mut self.worlds[shard];
        if dropped.is_ok() {
            worlds.hold(vec![State::default()]);
            self.tally.drops += 1;
        } else if is_cut {
            worlds.may_hold(vec![State::default()]);
        }
        match (imported, exported) {
            (Some(Ok(())), Some(states)) => {
                worlds.hold(states);
                self.tally.imports += 1;
            }
            (Some(Err(_)), Some(states)) if is_cut => worlds.may_hold(states),
            _ => {}
        }
        Ok(())
    }
}

async fn yield_times(many: usize) {
    for _ in 0..many {
        yield_now().await;
    }
}

async fn interrupt(subject: &Subject, crash: Option<Interruption>) {
    if let Some((after_yields, crash)) = crash {
        yield_times(after_yields).await;
        subject.crash(crash);
    }
}

/// Returns each state that a shard passes through while it applies the proposals, including the
/// proposals that a crash interrupted.
fn states_on_the_way(mut state: State, answered: &[Answered], shard: usize) -> Vec<State> {
    let mut way = vec![state.clone()];
    for (proposal, response) in answered.iter().filter(|(proposal, _)| proposal.shard == shard) {
        let is_cut_off = response.as_ref().is_err_and(ProposeError::is_retryable);
        if *response == Ok(Ack::Applied) || is_cut_off && state.expect(proposal) == Expected::Taken
        {
            state.take(proposal);
            way.push(state.clone());
        }
    }
    way
}
