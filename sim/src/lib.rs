//! Runs two to four edges and one to six cores in a deterministic simulation.
//!
//! ```text
//!  clients ─▶ edge north ─┐  QUIC: loss, outages  ┌▶ core: Raft groups, store on its disk
//!          ─▶ edge south ─┴───────────────────────┘
//!                │                                          │
//!             its disk                                   its disk
//!  oracle ◀─ what was sent and acked      what a View or a query says ─▶ invariants
//! ```
//!
//! The code of production runs: ingestion, journal, outbox, QUIC with TLS, and whole cores. The
//! simulator provides time, randomness and UDP, and disks are in memory. Every event goes into a
//! trace, and a seed gives the same trace in every process.
//!
//! Not here: gRPC, HTTP and RocksDB, which have tests on real sockets and real files.

#![cfg(madsim)]

mod alerts;
mod bucket;
mod bug;
mod clients;
mod clock;
mod cluster;
mod coverage;
mod disk;
mod entropy;
mod execution;
mod invariants;
mod network;
mod oracle;
mod plan;
mod random;
mod scale;
mod scenario;
mod scripts;
mod trace;
mod traffic;

pub use bug::InjectedBug;
pub use coverage::RARE_PATHS;
pub use execution::{Simulation, run};
pub use plan::{Fault, Plan};
pub use scale::Scale;
pub use scripts::{SCRIPTS, Script};
