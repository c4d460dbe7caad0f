//! Generates the steps of a history from a seed.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use tributary_disk::ErrorKind;
use tributary_disk::memory::Operation;

use super::values::Values;
use super::{Crash, Drawn, FaultKind, History, MessageKind, Pace, PlannedMessage, Step, Trouble};
use crate::histories::names::{Names, SHARDS};

const EDGES: usize = 4;
/// One of this many seeds has a dense series. Such a history is short, since each of its steps
/// takes long.
const DENSE_EVERY: u64 = 200;

struct Draw<'a> {
    rng: StdRng,
    values: Values<'a>,
    is_troubled: bool,
    /// The only shard that gets data, in some histories.
    only_shard: Option<usize>,
}

type Kind = fn(&mut Draw<'_>) -> Step;

/// The kinds of steps, each with its relative frequency.
const KINDS: [(u32, Kind); 14] = [
    (12, |draw| draw.at_once()),
    (6, |draw| draw.one_by_one()),
    (3, |_| Step::SayAgain),
    (3, |draw| draw.hold()),
    (2, |_| Step::Release),
    (1, |draw| Step::Crash(draw.crash())),
    (2, |draw| draw.crash_during()),
    (2, |_| Step::Restart),
    (3, |_| Step::Checkpoint),
    (3, |draw| draw.trouble()),
    (1, |draw| draw.heal()),
    (3, |draw| draw.export()),
    (1, |_| Step::Import),
    (2, |draw| draw.exchange()),
];

pub(super) fn history(seed: u64, names: &Names) -> History {
    let mut rng = StdRng::seed_from_u64(seed);
    let values = Values::new(names, &mut rng);
    let only_shard = rng.gen_ratio(1, 10).then(|| rng.gen_range(0..SHARDS));
    let mut draw = Draw { rng, values, is_troubled: false, only_shard };
    if seed.is_multiple_of(DENSE_EVERY) {
        return History { seed, steps: draw.dense() };
    }
    let steps = (0..draw.rng.gen_range(8..28)).map(|_| draw.next()).collect();
    History { seed, steps }
}

impl Draw<'_> {
    fn next(&mut self) -> Drawn {
        let is_over = self.is_troubled && self.rng.gen_ratio(1, 4);
        let step = if is_over {
            self.heal()
        } else if self.is_troubled && self.rng.gen_ratio(1, 4) {
            Step::Checkpoint
        } else {
            self.any()
        };
        Drawn { step, dice: self.rng.r#gen() }
    }

    fn dense(&mut self) -> Vec<Drawn> {
        let Draw { rng, values, .. } = self;
        let shard = rng.gen_range(0..SHARDS);
        let promise_ms = values.watermark(rng);
        let planned = values
            .dense_series(rng)
            .into_iter()
            .map(|data| PlannedMessage {
                edge: 0,
                shard,
                kind: MessageKind::DeltaBatch { data, promise_ms },
            })
            .collect();
        let say = Step::Say { planned, pace: Pace::OneByOne, is_watched: false };
        let steps = [say, Step::Checkpoint, Step::Crash(self.crash())];
        steps.map(|step| Drawn { step, dice: self.rng.r#gen() }).into()
    }

    fn any(&mut self) -> Step {
        let (_, kind) = KINDS.choose_weighted(&mut self.rng, |(often, _)| *often).expect("some");
        kind(self)
    }

    fn at_once(&mut self) -> Step {
        let many = if self.rng.gen_ratio(1, 8) { 30 } else { 6 };
        let planned = self.planned(1..many, 0..SHARDS);
        Step::Say { planned, pace: Pace::AtOnce, is_watched: self.rng.gen_ratio(1, 3) }
    }

    /// Draws enough messages to one shard to make it compact rows.
    fn one_by_one(&mut self) -> Step {
        let shard = self.rng.gen_range(0..SHARDS);
        let planned = self.planned(4..40, shard..shard + 1);
        Step::Say { planned, pace: Pace::OneByOne, is_watched: self.rng.gen_ratio(1, 3) }
    }

    fn hold(&mut self) -> Step {
        Step::Hold { shard: self.rng.gen_range(0..SHARDS) }
    }

    fn crash(&mut self) -> Crash {
        self.is_troubled = false;
        Crash { seed: self.rng.gen_range(0..1000), power: self.rng.r#gen() }
    }

    fn crash_during(&mut self) -> Step {
        let planned = self.planned(1..12, 0..SHARDS);
        Step::CrashDuring { planned, after_yields: self.rng.gen_range(0..40), crash: self.crash() }
    }

    fn trouble(&mut self) -> Step {
        self.is_troubled = true;
        let shard = self.rng.gen_ratio(3, 4).then(|| self.rng.gen_range(0..SHARDS));
        if self.rng.gen_ratio(1, 4) {
            return Step::Trouble(Trouble { shard: None, what: FaultKind::NoSpace });
        }
        if self.rng.gen_ratio(1, 3) {
            return Step::Trouble(Trouble { shard: None, what: self.log_fails() });
        }
        if self.rng.gen_ratio(1, 4) {
            let on = [Operation::Name, Operation::Replace, Operation::SyncDir];
            let on = *on.choose(&mut self.rng).expect("some");
            return Step::Trouble(Trouble { shard, what: self.fails(on, ErrorKind::Io) });
        }
        let on = [Operation::Write, Operation::Flush, Operation::Flush, Operation::Read];
        let on = *on.choose(&mut self.rng).expect("some");
        let is_full = on != Operation::Read && self.rng.gen_ratio(1, 3);
        let kind = if is_full { ErrorKind::Full } else { ErrorKind::Io };
        Step::Trouble(Trouble { shard, what: self.fails(on, kind) })
    }

    fn log_fails(&mut self) -> FaultKind {
        let on = [Operation::Append, Operation::Sync, Operation::Sync, Operation::Open];
        let on = *on.choose(&mut self.rng).expect("some");
        let kind = if self.rng.gen_ratio(1, 3) { ErrorKind::Full } else { ErrorKind::Io };
        self.fails(on, kind)
    }

    fn fails(&mut self, on: Operation, kind: ErrorKind) -> FaultKind {
        let times = if self.rng.r#gen() { self.rng.gen_range(1..4) } else { u64::MAX };
        FaultKind::Fails { on, kind, after: self.rng.gen_range(0..4), times }
    }

    fn export(&mut self) -> Step {
        let planned = self.planned(0..16, 0..SHARDS);
        Step::Export {
            planned,
            after_yields: self.rng.gen_range(0..30),
            crash: self.interruption(),
        }
    }

    fn exchange(&mut self) -> Step {
        let shard = self.rng.gen_range(0..SHARDS);
        let imports = self.rng.gen_ratio(3, 4);
        Step::Exchange { shard, imports, crash: self.interruption() }
    }

    fn interruption(&mut self) -> Option<(usize, Crash)> {
        self.rng.gen_ratio(1, 4).then(|| (self.rng.gen_range(0..120), self.crash()))
    }

    fn heal(&mut self) -> Step {
        self.is_troubled = false;
        Step::Heal
    }

    fn planned(
        &mut self,
        many: std::ops::Range<usize>,
        shards: std::ops::Range<usize>,
    ) -> Vec<PlannedMessage> {
        let many = self.rng.gen_range(many);
        (0..many)
            .map(|_| {
                self.values.move_on(&mut self.rng);
                let edge = self.rng.gen_range(0..EDGES);
                let shard = self.only_shard.unwrap_or_else(|| self.rng.gen_range(shards.clone()));
                PlannedMessage { edge, shard, kind: self.kind() }
            })
            .collect()
    }

    fn kind(&mut self) -> MessageKind {
        let Draw { rng, values, .. } = self;
        let promise_ms = values.watermark(rng);
        let near = rng.gen_range(1..4);
        match rng.gen_range(0..100) {
            0..10 => MessageKind::Watermark { promise_ms },
            10..12 => MessageKind::OldWatermark { back: near, promise_ms },
            12 => MessageKind::EarlyWatermark { ahead: near, promise_ms },
            13..18 => MessageKind::Repeat { back: rng.gen_range(0..20) },
            18..21 => MessageKind::Fork { back: near - 1, data: values.some_plain(rng) },
            21..24 => MessageKind::Gap { ahead: near, data: values.plain(rng) },
            24 => MessageKind::WrongDigest { data: values.plain(rng) },
            25..27 => {
                MessageKind::Stray { data: values.plain(rng), strays: values.some_plain(rng) }
            }
            27 => MessageKind::WrongShard { data: values.plain(rng) },
            28 => MessageKind::Garbage { bytes: (0..near * 3).map(|_| rng.r#gen()).collect() },
            29..=30 => MessageKind::Close,
            32..34 | 48..50 => values.cut(rng),
            34..37 => values.delete(rng),
            44..46 | 50..56 => values.forget(rng),
            46..48 => MessageKind::ExpireProducers { until_ms: promise_ms },
            37..44 => MessageKind::Exemplars { data: values.exemplars(rng) },
            _ => MessageKind::DeltaBatch { data: values.plain(rng), promise_ms },
        }
    }
}
