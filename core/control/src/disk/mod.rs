//! The space on a core's disk.
//!
//! - `space` says what a core stops doing as its disk fills.
//! - `forecast` computes in how many days that will happen, and `overhead` smooths its input.
//! - `monitor` applies both to the measurements of a running core.

mod forecast;
pub(crate) mod monitor;
mod overhead;
mod space;

pub use monitor::DiskMonitor;
pub use space::DiskSpace;
