//! The operators that read the samples of a series.

pub(super) mod extrapolation;
pub(super) mod lookup;
pub(super) mod over_time;
pub(super) mod rate;
pub(super) mod resets;
pub(super) mod samples;
pub(super) mod windows;
