//! A source that holds its series in memory.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tributary_model::Labels;
use tributary_query::source::{Selection, Series, SeriesSet, SeriesSource, SourceError};
use tributary_selection::Matcher;
use tributary_time::Timestamp;

#[derive(Default)]
pub(crate) struct MemorySource {
    series: Mutex<Vec<Series>>,
}

impl MemorySource {
    pub(crate) fn add(
        &self,
        labels: Labels,
        samples: Vec<(Timestamp, f64)>,
        complete_to: Option<Timestamp>,
    ) {
        let (times, values): (Vec<_>, Vec<_>) = samples.into_iter().unzip();
        self.add_series(Series {
            labels,
            times: times.into(),
            values,
            natives: Default::default(),
            complete_to,
        });
    }

    pub(crate) fn add_series(&self, series: Series) {
        self.series.lock().push(series);
    }
}

#[async_trait]
impl SeriesSource for MemorySource {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let mut set = SeriesSet::default();
        for series in self.series.lock().iter() {
            let labels = &series.labels;
            if !Matcher::all_match(&selection.matchers, labels) {
                continue;
            }
            let from = series.times.partition_point(|&t| t <= selection.start);
            let until = series.times.partition_point(|&t| t <= selection.end);
            if from < until {
                set.series.push(Series {
                    labels: labels.clone(),
                    times: Arc::from(&series.times[from..until]),
                    values: series.values[from..until].to_vec(),
                    natives: (from..until).map(|at| series.natives.get(at).cloned()).collect(),
                    complete_to: series.complete_to,
                });
            }
        }
        Ok(set)
    }
}
