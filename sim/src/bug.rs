//! Bugs that are injected from outside, to see that the scenario would notice them.
//!
//! Each is in a simulated disk or in a proxy in front of a node, so the code of production needs no
//! switch for it.
//!
//! | bug | what happens |
//! |---|---|
//! | ack before sync | the edge's disk never syncs |
//! | watermark apart | the core's disk splits batches: what was counted is durable apart from the data |
//! | duplicate applied | the core's proxy counts a batch that came twice under another producer |
//! | fingerprints forgotten | the folder of an edge's fingerprints is empty at each start |
//! | trim before carry | that folder is never synced: the journal is trimmed while it alone has them |
//! | waiter acked early | the proxy acknowledges a repeat while the first is still on its way |
//! | refused after written | the proxy now and then rejects what the edge has counted |
//! | answered anew | the proxy responds to a repeat by the clock of now |
//! | wrong answer | the core's proxy responds to a report of an edge now and then as if it were another request |

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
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
