//! The results of aggregations that the source computed (pushdown).

use tributary_model::{Labels, METRIC_NAME};

use super::frame::{Columns, Frame};
use super::histogram::histograms::Histograms;
use super::meter::Meter;
use super::operator::Operand;
use super::ranges::rate::COUNTER_ENDINGS;
use crate::annotations::Annotations;
use crate::error::Error;
use crate::source::AggregatedSeries;

#[derive(Clone, Debug, Default)]
pub(crate) struct Computed {
    metric: String,
    labels: Vec<Labels>,
    bounds: Option<Vec<String>>,
    columns: Columns,
}

impl Computed {
    pub(crate) fn new(
        series: AggregatedSeries,
        steps: usize,
        meter: &Meter,
    ) -> Result<Self, Error> {
        let AggregatedSeries { metric, labels, bounds, values, present, natives, .. } = series;
        let buckets = bounds.as_ref().map_or(1, Vec::len);
        if values.len() != labels.len() * buckets * steps || present.len() != labels.len() * steps {
            return Err(Error::Internal(format!(
                "{} aggregated series of {metric} have {} values",
                labels.len(),
                values.len()
            )));
        }
        meter.take_read(values.len() + natives.points())?;
        let present = match buckets {
            1 => present,
            _ => present.chunks_exact(steps).flat_map(|row| row.repeat(buckets)).collect(),
        };
        Ok(Computed {
            metric,
            labels,
            bounds,
            columns: Columns::new(steps, values, present, natives),
        })
    }

    /// Adds a note if the metric does not have the name of a counter.
    pub(crate) fn check_name(&self, notes: &mut Annotations) {
        let is_counter = self.metric.is_empty()
            || COUNTER_ENDINGS.iter().any(|ending| self.metric.ends_with(ending));
        if !self.labels.is_empty() && !is_counter && self.columns.natives().is_empty() {
            notes.possible_non_counter(&self.metric);
        }
    }

    /// Removes the name from series that all have the same one.
    pub(crate) fn drop_name(&mut self) {
        self.labels.iter_mut().for_each(|labels| _ = labels.remove(METRIC_NAME));
    }

    pub(crate) fn cells(&self) -> usize {
        self.columns.cells()
    }

    /// Takes the series out.
    pub(crate) fn take(&mut self) -> Self {
        std::mem::take(self)
    }

    pub(crate) fn into_frame(self, meter: &Meter) -> Result<Frame, Error> {
        let Computed { labels, bounds, columns, .. } = self;
        match bounds {
            Some(bounds) => Histograms { labels, bounds, columns }.into_frame(meter),
            None => Ok(Frame { labels, columns }),
        }
    }

    pub(crate) fn into_operand(self) -> Operand {
        let Computed { labels, bounds, columns, .. } = self;
        match bounds {
            Some(bounds) => Operand::Histograms(Histograms { labels, bounds, columns }),
            None => Operand::Vector(Frame { labels, columns }),
        }
    }
}
