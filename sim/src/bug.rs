//! Bugs that are injected from outside, to see that the scenario would notice them.
//!
//! Each is in a simulated disk or in a proxy in front of a node, so the code of production needs no switch for it.
//!
//! | bug | what happens |
//! |---|---|
//! | ack before sync | the edge's disk never syncs |
//! | watermark apart | the core's disk splits batches: what was counted is durable apart from the data |
//! | duplicate applied | the core's front counts a batch that came twice under another producer |
//! | fingerprints forgotten | the folder of an edge's fingerprints is empty at each start |
//! | trim before carry | that folder is never synced: the journal is trimmed while it alone has them |
//! | waiter acked early | the front answers a repeat while the first is still on its way |
//! | refused after written | the front refuses now and then what the edge has counted |
//! | answered anew | the front answers a repeat by the clock of now |
//! | wrong answer | the core's front answers a report of an edge now and then as if it were another request |

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    AckBeforeSync,
    WatermarkApart,
    DuplicateApplied,
    FingerprintsForgotten,
    TrimBeforeCarry,
    WaiterAckedEarly,
    RefusedAfterWritten,
    AnsweredAnew,
    WrongAnswer,
}

/// The settings of a run other than its seed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scenario {
    pub bug: Option<InjectedBug>,
    /// Whether bits of edges' journals flip. Then spans may be missing, as the edges say, and a request that
    /// was sent again may count again.
    pub is_damaged: bool,
    /// Whether there are three or five cores, with three replicas of each shard.
    pub is_replicated: bool,
    /// Whether these cores also join, leave, move, and lose or damage their disks.
    pub is_changing: bool,
    /// Whether the cores evaluate rules instead, and the faults hit the evaluator.
    pub has_rules: bool,
}

impl Scenario {
    /// One core has as many shards as `tributary dev`.
    pub(crate) fn shards(self) -> u16 {
        if self.is_replicated { 4 } else { 16 }
    }
}

impl InjectedBug {
    pub const ALL: [InjectedBug; 9] = [
        InjectedBug::AckBeforeSync,
        InjectedBug::WatermarkApart,
        InjectedBug::DuplicateApplied,
        InjectedBug::FingerprintsForgotten,
        InjectedBug::TrimBeforeCarry,
        InjectedBug::WaiterAckedEarly,
        InjectedBug::RefusedAfterWritten,
        InjectedBug::AnsweredAnew,
        InjectedBug::WrongAnswer,
    ];

    pub fn name(self) -> &'static str {
        match self {
            InjectedBug::AckBeforeSync => "ack-before-sync",
            InjectedBug::WatermarkApart => "watermark-apart",
            InjectedBug::DuplicateApplied => "duplicate-applied",
            InjectedBug::FingerprintsForgotten => "fingerprints-forgotten",
            InjectedBug::TrimBeforeCarry => "trim-before-carry",
            InjectedBug::WaiterAckedEarly => "waiter-acked-early",
            InjectedBug::RefusedAfterWritten => "refused-after-written",
            InjectedBug::AnsweredAnew => "answered-anew",
            InjectedBug::WrongAnswer => "wrong-answer",
        }
    }
}
