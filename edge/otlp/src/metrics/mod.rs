//! Translates OTLP metrics to series, with the names and labels that Prometheus's own OTLP receiver
//! gives them.
//!
//! ```text
//! request ─reader─▶ one data point at a time ─points─▶ its values ─translation: names, labels─▶ SeriesSink
//! ```
//!
//! Only one resource and one data point are decoded at a time, since a decoded message can take a
//! hundred times its size. A point, a metric or a resource that cannot be stored is rejected alone.

mod names;
mod points;
mod problem;
mod reader;
mod resource;
mod sink;
mod translation;
mod translator;

pub use points::{Measure, Temporality};
pub use problem::InvalidMetrics;
pub use sink::{PointSeries, SeriesSink};
pub use translation::{Translated, translate};
pub use translator::Translator;
