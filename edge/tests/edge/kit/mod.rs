//! What all tests of whole edges share: disks, running edges and cores, and requests.

pub(crate) mod place;
pub(crate) mod world;
