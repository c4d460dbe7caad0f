//! The content of batches, and its encoding.

pub(crate) mod batch_decoder;
pub(crate) mod batch_writer;
pub(crate) mod delta_set;
pub(crate) mod references;
pub(crate) mod request_samples;
pub(crate) mod section;
