//! Tests of PromQL as a whole. They are one binary, so that they are linked once.

mod golden;
mod promqltest;
mod robustness;
mod semantics;
mod support;
