//! A history is a list of steps drawn from a seed. No step depends on the store's responses to
//! earlier ones, so shrinking can remove any step.
//!
//! To add a kind of step, add a variant of [`Step`], a line in `draw::KINDS`, and its behaviour in
//! `trial`.

mod draw;
pub(crate) mod edges;
mod values;

use std::fmt;

use tributary_disk::ErrorKind;
use tributary_disk::memory::Operation;

use crate::histories::calendar::text;
use crate::histories::oracle::plain::{Deletion, Plain};

#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) seed: u64,
    pub(crate) steps: Vec<Drawn>,
}

#[derive(Clone, Debug)]
pub(crate) struct Drawn {
    pub(crate) step: Step,
    /// The seed of the questions that are asked during and after the step.
    pub(crate) dice: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    Say {
        planned: Vec<PlannedMessage>,
        pace: Pace,
        is_watched: bool,
    },
    /// Every edge resends its unacknowledged batches, and sends nothing new.
    SayAgain,
    /// Opens a reader on a snapshot of a shard, and keeps it open.
    Hold {
        shard: usize,
    },
    /// Reads everything through the oldest open reader, and closes it.
    Release,
    Crash(Crash),
    /// The store crashes while these messages are in flight.
    CrashDuring {
        planned: Vec<PlannedMessage>,
        after_yields: usize,
        crash: Crash,
    },
    Restart,
    /// Every shard writes its head as rows.
    Checkpoint,
    Trouble(Trouble),
    /// All disk faults end.
    Heal,
    /// All shards are exported while these messages are in flight.
    Export {
        planned: Vec<PlannedMessage>,
        after_yields: usize,
        crash: Option<Interruption>,
    },
    /// A second store imports the latest export.
    Import,
    /// A shard is dropped, and then imports the latest export if `imports` is set. Its edges
    /// continue as new producers.
    Exchange {
        shard: usize,
        imports: bool,
        crash: Option<Interruption>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    AtOnce,
    /// Each proposal waits for the response to the previous one, so each is a commit of its own.
    OneByOne,
}

#[derive(Clone, Debug)]
pub(crate) struct PlannedMessage {
    pub(crate) edge: usize,
    pub(crate) shard: usize,
    pub(crate) kind: MessageKind,
}

/// A message to a shard. Batch numbers are relative to the producer's earlier batches.
#[derive(Clone, Debug)]
pub(crate) enum MessageKind {
    /// The producer's next batch, sent after its unacknowledged ones.
    DeltaBatch {
        data: Plain,
        promise_ms: i64,
    },
    Watermark {
        promise_ms: i64,
    },
    /// A stale watermark, which the producer's latest batches have overtaken.
    OldWatermark {
        back: u64,
        promise_ms: i64,
    },
    /// A watermark that refers to batches that were never sent.
    EarlyWatermark {
        ahead: u64,
        promise_ms: i64,
    },
    Repeat {
        back: u64,
    },
    /// A batch with different content under the number of an applied batch.
    Fork {
        back: u64,
        data: Plain,
    },
    Gap {
        ahead: u64,
        data: Plain,
    },
    WrongDigest {
        data: Plain,
    },
    /// A batch that contains groups or series of the other shard.
    Stray {
        data: Plain,
        strays: Plain,
    },
    WrongShard {
        data: Plain,
    },
    Garbage {
        bytes: Vec<u8>,
    },
    Exemplars {
        data: Plain,
    },
    Close,
    /// Sets a tenant's retention cutoffs: for full resolution, minute rollups, hour rollups,
    /// exemplars and samples. This command has no producer.
    Cut {
        tenant: usize,
        cuts_ms: [i64; 5],
    },
    /// Expires some groups, up to a time before which no data is retained. This command
    /// has no producer.
    ExpireSeries {
        forgets: Deletion,
    },
    ExpireProducers {
        until_ms: i64,
    },
    /// Deletes data. This command has no producer. There are few ids, so that some of them repeat.
    DeleteCommand {
        number: u128,
        deletes: Deletion,
    },
}

/// A crash, and the number of yields after which it happens.
pub(crate) type Interruption = (usize, Crash);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Crash {
    pub(crate) seed: u64,
    /// Whether the machine loses power. Otherwise only the process is killed.
    pub(crate) power: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Trouble {
    /// The affected shard, or `None` for the whole disk.
    pub(crate) shard: Option<usize>,
    pub(crate) what: FaultKind,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultKind {
    Fails { on: Operation, kind: ErrorKind, after: u64, times: u64 },
    NoSpace,
}

impl History {
    pub(crate) fn draw(seed: u64, names: &crate::histories::names::Names) -> Self {
        draw::history(seed, names)
    }
}

impl Trouble {
    pub(crate) fn hits(self, shard: usize) -> bool {
        self.shard.is_none_or(|hit| hit == shard)
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}, {} steps", self.seed, self.steps.len())?;
        for (number, drawn) in (1..).zip(&self.steps) {
            writeln!(f, "{number:4}. {}", drawn.step)?;
        }
        Ok(())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Say { planned, pace, is_watched } => {
                let pace = if *pace == Pace::AtOnce { "at once" } else { "one by one" };
                let watched = if *is_watched { ", while somebody reads" } else { "" };
                write!(f, "{pace}{watched}:")?;
                list(f, planned)
            }
            Step::SayAgain => write!(f, "every edge says again what was not answered"),
            Step::Hold { shard } => write!(f, "a reader of shard {shard} begins"),
            Step::Release => write!(f, "the reader that began first is asked everything and ends"),
            Step::Crash(crash) => write!(f, "{crash}"),
            Step::CrashDuring { planned, after_yields, crash } => {
                write!(f, "{crash} after {after_yields} yields of:")?;
                list(f, planned)
            }
            Step::Restart => write!(f, "a restart in peace"),
            Step::Checkpoint => write!(f, "every shard writes a checkpoint"),
            Step::Trouble(Trouble { shard, what }) => {
                let whose = shard.map_or("all shards".into(), |shard| format!("shard {shard}"));
                write!(f, "trouble for {whose}: {what:?}")
            }
            Step::Heal => write!(f, "the disk is well again"),
            Step::Export { planned, after_yields, crash } => {
                write!(f, "an export{} after {after_yields} yields of:", Cut(crash))?;
                list(f, planned)
            }
            Step::Import => write!(f, "another store takes in the last export"),
            Step::Exchange { shard, imports, crash } => {
                let then = if *imports { " and takes in the last export" } else { "" };
                write!(f, "shard {shard} is dropped{then}{}", Cut(crash))
            }
        }
    }
}

struct Cut<'a>(&'a Option<Interruption>);

impl fmt::Display for Cut<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some((after_yields, crash)) => write!(f, ", but {crash} after {after_yields} yields,"),
            None => Ok(()),
        }
    }
}

fn list(f: &mut fmt::Formatter<'_>, planned: &[PlannedMessage]) -> fmt::Result {
    for message in planned {
        write!(f, "\n        {message}")?;
    }
    Ok(())
}

impl fmt::Display for PlannedMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PlannedMessage { edge, shard, kind } = self;
        write!(f, "edge {edge} to shard {shard}: ")?;
        match kind {
            MessageKind::DeltaBatch { data, promise_ms } => {
                write!(f, "a slice, whole to {}: {data}", text(*promise_ms))
            }
            MessageKind::Watermark { promise_ms } => {
                write!(f, "nothing, whole to {}", text(*promise_ms))
            }
            MessageKind::OldWatermark { back, .. } => write!(f, "a promise from {back} slices ago"),
            MessageKind::EarlyWatermark { ahead, .. } => {
                write!(f, "a promise for {ahead} slices ahead")
            }
            MessageKind::Repeat { back } => write!(f, "again its slice of {back} before the last"),
            MessageKind::Fork { back, .. } => {
                write!(f, "another slice for that of {back} before the last")
            }
            MessageKind::Gap { ahead, .. } => write!(f, "a slice {ahead} too far"),
            MessageKind::WrongDigest { .. } => write!(f, "a slice with a wrong digest"),
            MessageKind::Stray { .. } => write!(f, "a slice with strays of another shard"),
            MessageKind::WrongShard { .. } => write!(f, "a slice that is meant for another shard"),
            MessageKind::Garbage { bytes } => write!(f, "{} bytes of garbage", bytes.len()),
            MessageKind::Exemplars { data } => write!(f, "exemplars: {data}"),
            MessageKind::Close => write!(f, "its end"),
            MessageKind::Cut { tenant, cuts_ms } => {
                write!(f, "t{tenant} is kept from {} on", cuts_ms.map(text).join(", "))
            }
            MessageKind::ExpireSeries { forgets: Deletion { tenant, groups, series, to, .. } } => {
                write!(f, "forget t{tenant}/g{groups:?}/m{series:?} up to {}", text(*to))
            }
            MessageKind::ExpireProducers { until_ms } => {
                write!(f, "forget sources that were closed by {}", text(*until_ms))
            }
            MessageKind::DeleteCommand { number, deletes } => {
                let Deletion { tenant, groups, series, from, to } = deletes;
                let range = format!("from {} to {}", text(*from), text(*to));
                write!(f, "delete {number}: t{tenant}/g{groups:?}/m{series:?} {range}")
            }
        }
    }
}

impl fmt::Display for Crash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.power { "the power goes" } else { "the process dies" };
        write!(f, "{what} (seed {})", self.seed)
    }
}

/// Prints the number and the time range of the windows of each tenant, group and layout.
impl fmt::Display for Plain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Plain::default() {
            return write!(f, "empty");
        }
        let mut grouped = Vec::<((usize, usize, usize), Vec<i64>)>::new();
        for (tenant, group, layout, end) in self.cells.keys() {
            let key = (*tenant, *group, *layout);
            match grouped.last_mut() {
                Some((last, ends)) if *last == key => ends.push(*end),
                _ => grouped.push((key, vec![*end])),
            }
        }
        for ((tenant, group, layout), ends) in grouped {
            write!(f, "t{tenant}/g{group}/layout {layout} ")?;
            match ends.as_slice() {
                [end] => write!(f, "{}; ", text(*end))?,
                [first, .., last] => {
                    write!(f, "{} from {} to {}; ", ends.len(), text(*first), text(*last))?;
                }
                [] => {}
            }
        }
        for ((tenant, series, time), bits) in &self.points {
            write!(f, "t{tenant}/m{series} {} = {bits:x}; ", text(*time))?;
        }
        for ((tenant, group, minute), (duration, ..)) in &self.exemplars {
            write!(f, "t{tenant}/g{group} {duration} ns before {}; ", text(*minute))?;
        }
        Ok(())
    }
}
