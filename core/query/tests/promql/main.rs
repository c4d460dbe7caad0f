//! Tests of PromQL as a whole. They are one binary, so that they are linked once. Those that
//! need Prometheus's data are in the binary `conformance`.

mod robustness;
mod semantics;
mod support;
