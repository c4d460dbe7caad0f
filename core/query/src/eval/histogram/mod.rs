//! The functions of histograms.

pub(super) mod bucket_quantile;
pub(super) mod histogram_quantile;
pub(super) mod histograms;
