//! Counts the events in histories, to check that the tests reach the cases they are meant to cover.

use std::fmt;
use std::ops::AddAssign;

/// The minimum number of histories for checking frequencies. Fewer may miss an event by chance.
const ENOUGH: u64 = 40;

macro_rules! tally {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {
        #[derive(Clone, Copy, Debug, Default)]
        pub(crate) struct Tally { $($(#[$doc])* pub(crate) $name: u64),+ }

        impl AddAssign for Tally {
            fn add_assign(&mut self, other: Tally) {
                $(self.$name += other.$name;)+
            }
        }

        impl fmt::Display for Tally {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let counts = [$((stringify!($name), self.$name)),+];
                let words = counts.map(|(name, count)| format!("{count} {}", name.replace('_', " ")));
                f.write_str(&words.join(", "))
            }
        }
    };
}

tally! {
    histories,
    steps,
    proposals,
    taken,
    /// Proposals with a response other than `Applied`.
    told_otherwise,
    unanswered,
    commits,
    checkpoints,
    compactions,
    crashes,
    restarts,
    troubles,
    reopened,
    questions,
    readers,
    /// Reads through readers that were opened in an earlier step.
    held_questions,
    /// Reads while proposals were in flight.
    glimpses,
    /// The glimpses that saw a state between the start and the end of their step.
    glimpses_between,
    exports,
    imports,
    drops,
    /// Windows that the expiry of series removed from their counters.
    forgotten,
}

impl Tally {
    /// Returns the events that happened too rarely. Each minimum is about a third of the usual
    /// average per history on the memory disk.
    pub(crate) fn too_rare(&self) -> Vec<&'static str> {
        let wanted = [
            ("taken", self.taken, 25.0),
            ("told otherwise", self.told_otherwise, 4.0),
            ("unanswered", self.unanswered, 0.5),
            ("checkpoints", self.checkpoints, 3.0),
            ("compactions", self.compactions, 0.3),
            ("crashes", self.crashes, 0.7),
            ("restarts", self.restarts, 0.3),
            ("troubles", self.troubles, 0.3),
            ("reopened", self.reopened, 0.02),
            ("held questions", self.held_questions, 2.0),
            ("glimpses", self.glimpses, 2.0),
            ("glimpses between", self.glimpses_between, 0.2),
            ("exports", self.exports, 0.5),
            ("imports", self.imports, 0.5),
            ("drops", self.drops, 0.3),
            ("forgotten", self.forgotten, 0.1),
        ];
        let is_rare = |count: u64, each: f64| (count as f64) < each * self.histories as f64;
        let rare = wanted.into_iter().filter(|(_, count, each)| is_rare(*count, *each));
        if self.histories < ENOUGH { Vec::new() } else { rare.map(|(name, ..)| name).collect() }
    }
}
