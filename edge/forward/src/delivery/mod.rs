//! Sends the queues to the destinations (decision 0068).
//!
//! ```text
//!           one for each destination   one for the forwarder
//! sender ─▶ scheduler: slot, memory ─▶ workspace: read, edit, split, compress ─▶ Exporter
//!    ▲                                                                              │
//!    └───────────── backoff, with no slot and no memory ◀───────── failure ─────────┘
//! ```
//!
//! Each cursor has a **sender**, so a destination that fails for one tenant or signal holds up no
//! other. A sender works in **rounds**. A round turns entries into a few megabytes of messages, and
//! sends those. A large request takes several rounds, and a round that fails is forgotten and
//! prepared again from the queue.
//!
//! Memory is divided in two, so that a destination that does not respond holds only its own part:
//!
//! - The `workspace` has what a round needs while it is prepared. It never waits for the network.
//! - The `scheduler` of each destination has the finished messages, which are charged by their
//!   size, and a reserve for small rounds.

mod messages;
mod reading;
mod retry_limits;
mod rounds;
mod scheduler;
mod sender;
mod step;
mod workspace;

#[cfg(feature = "fuzzing")]
pub(crate) use messages::check_rounds;
pub(crate) use scheduler::{MessageMemory, Scheduler};
pub(crate) use sender::{Schedulers, Sender};
pub(crate) use workspace::Workspace;
