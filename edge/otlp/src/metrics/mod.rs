//! Translates OTLP metrics to series, with the names and labels that Prometheus's own OTLP receiver
//! gives them.
//!
//! ```text
//! request ─reader─▶ one data point at a time ─points─▶ its values ─Translator: names, labels─▶ SeriesSink
//! ```
//!
//! Only one resource and one data point are decoded at a time, since a decoded message can take a
//! hundred times its size.

mod names;
mod points;
mod reader;
mod translator;

pub use points::{Measure, PointSeries, Temporality};
pub use reader::InvalidMetrics;
pub use translator::{SeriesSink, Translator};
