//! Builds native histograms from the counters in which the deltas of exponential histograms are
//! added up (decision 0064).
//!
//! Each part is a group of its own, in any shard. A selection finds only those that have had a
//! delta lately. So if it finds any, all of them are read in a second pass.

use std::collections::BTreeMap;

use tributary_model::{HistogramPart, Labels, NativeHistogram};
use tributary_store::{MatchOp, Matcher};

use super::SpanSeries;
use crate::native_column::{NativeColumn, points_of};
use crate::shared_histogram::SharedHistogram;
use crate::source::{Selection, Series, SeriesSet, SourceError};

const PART: &str = NativeHistogram::PART_LABEL;

impl SpanSeries {
    /// Reads the selected series, with one series of histograms in the place of its parts.
    pub(super) async fn read_with_delta_histograms(
        &self,
        selection: &Selection,
    ) -> Result<SeriesSet, SourceError> {
        let mut answer = self.read_with_service_graph(selection).await?;
        let is_part =
            |series: &mut Series| series.complete_to.is_some() && series.labels.get(PART).is_some();
        let is_count =
            |series: &Series| series.labels.get(PART) == Some(NativeHistogram::COUNT_PART);
        let counts = Vec::from_iter(answer.series.extract_if(.., is_part).filter(is_count));
        if counts.is_empty() {
            return Ok(answer);
        }
        let mut of_parts = selection.clone();
        let mut parts = BTreeMap::<Labels, Vec<Series>>::new();
        of_parts.matchers.extend(Matcher::new(PART, MatchOp::NotEqual, ""));
        for part in self.read(&of_parts).await?.series {
            parts.entry(without_part(&part.labels)).or_default().push(part);
        }
        let mut points = 0;
        for count in counts {
            let labels = without_part(&count.labels);
            let parts = parts.remove(&labels).unwrap_or_default();
            let mut natives = NativeColumn::default();
            let names =
                Vec::from_iter(parts.iter().map(|part| part.labels.get(PART).unwrap_or_default()));
            for (index, time) in count.times.iter().enumerate() {
                if index > 0 && count.values[index] == count.values[index - 1] {
                    natives.set(index, natives.get(index - 1).cloned());
                    continue;
                }
                let value = |part: &Series| {
                    let at = part.times.partition_point(|other| other <= time).max(1) - 1;
                    match part.natives.get(at) {
                        Some(page) => HistogramPart::Page(page.positive.clone()),
                        None => HistogramPart::Total(part.values[at]),
                    }
                };
                let histogram =
                    NativeHistogram::from_parts(names.iter().copied().zip(parts.iter().map(value)));
                points += points_of(&histogram);
                self.options.check_points(points)?;
                natives.set(index, Some(SharedHistogram::new(histogram, &self.options.memory)?));
                tokio::task::consume_budget().await;
            }
            answer.series.push(Series {
                labels,
                values: vec![f64::NAN; count.times.len()],
                natives,
                ..count
            });
        }
        Ok(answer)
    }
}

fn without_part(labels: &Labels) -> Labels {
    let mut labels = labels.clone();
    labels.remove(PART);
    labels
}
