//! Runs two edges and one to six cores in a deterministic simulation.
//!
//! ```text
//!  clients ─▶ edge north ─┐  QUIC: loss, outages  ┌▶ core: Raft groups, store on its disk
//!          ─▶ edge south ─┴───────────────────────┘
//!                │                                          │
//!             its disk                                   its disk
//!  oracle ◀─ what was sent and acked      what a View or a query says ─▶ invariants
//! ```
//!
//! The code of production runs: ingestion, journal, outbox, QUIC with TLS, Raft, shards and PromQL. The simulator
//! provides time, randomness and UDP, and disks are in memory. Every event goes into a trace, and a seed gives the same
//! trace in every process.
//!
//! Not here: OTLP's receivers and RocksDB, which have tests on real sockets and real files.

#![cfg(madsim)]

mod bug;
mod clients;
mod clock;
mod cluster;
mod disk;
mod entropy;
mod execution;
mod invariants;
mod oracle;
mod scenarios;
mod trace;
mod traffic;
mod udp;
mod weather;

pub use bug::{InjectedBug, Scenario};
pub use execution::{Outcome, run};
