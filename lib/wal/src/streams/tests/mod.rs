//! Tests of the log of streams as a whole.

mod crash_test;
mod damage_test;
mod history_test;
pub(super) mod model;
mod ops_test;
mod service_test;
mod space_test;
