//! Runs every route and every input of a node with extreme data, and compares the allocator's peak
//! with what the node has charged.
//!
//! The routes come from the tables of the running node, and the inputs from `Signal::ALL` and
//! `WRITE_PATHS`. Each test needs a process of its own, as nextest gives it. With `--no-capture`,
//! the tests print what each request took.

mod inputs;
mod message;
mod meter;
mod node;
mod otlp;
mod remote_write;
mod routes;

const MIB: usize = 1 << 20;
/// The node's `query.memory`.
const QUERY_MEMORY_BYTES: usize = 16 * MIB;
