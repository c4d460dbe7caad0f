//! An aggregation that runs on several tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use tributary_store::View;

use super::outputs::Outputs;
use super::request::NodeRequest;
use super::rows::Extreme;
use crate::source::{Selection, SourceError, TimeMs};
use crate::span_series::requested_series::{Metric, RequestedSeries};
use crate::span_series::{Options, ShardReader, task};

pub(super) struct Job {
    request: NodeRequest,
    options: Options,
    selection: Selection,
    metric: Metric,
    /// The number of points in the outputs so far, over all tasks and portions of the request.
    points: Arc<AtomicUsize>,
}

impl Job {
    pub(super) fn new(
        request: NodeRequest,
        metric: Metric,
        options: &Options,
        points: Arc<AtomicUsize>,
    ) -> Self {
        let NodeRequest { aggregate, naming, idle_ms, .. } = &request;
        let idle = Duration::from_millis(idle_ms.unsigned_abs());
        Job {
            options: Options { naming: naming.clone(), idle, ..options.clone() },
            selection: aggregate.selection(),
            metric,
            points,
            request,
        }
    }

    /// Reads the shards on several tasks, each of which reads some of them one after the other.
    pub(super) async fn run(self, mut views: Vec<View>) -> Result<Outputs, SourceError> {
        let job = Arc::new(self);
        let tasks = job.tasks(&views)?.clamp(1, views.len().max(1));
        let mut running = Vec::with_capacity(tasks);
        for task in 0..tasks {
            let later = views.split_off(views.len() / (tasks - task));
            let own = std::mem::replace(&mut views, later);
            let own_job = job.clone();
            running.push(task::spawn(&job.options, async move { own_job.read(own).await }));
        }
        let mut outputs = Outputs::default();
        for task in running {
            outputs.add(task.await??, Extreme::of(&job.request.aggregate));
        }
        Ok(outputs)
    }

    /// The number of tasks whose groups fit into a query's memory, if each has data in every window.
    fn tasks(&self, views: &[View]) -> Result<usize, SourceError> {
        let layouts = views.iter().flat_map(|view| view.layouts(&self.selection.tenant));
        let layouts = layouts.map(|(_, layout)| {
            let columns = if self.metric == Metric::Buckets { layout.buckets() } else { 1 };
            (self.selection.end - self.selection.start) / TimeMs::from(layout.window_ms())
                * (1 + columns) as TimeMs
        });
        let (points, limit) = (layouts.max().unwrap_or(0).max(1) as usize, self.options.max_points);
        if points > limit {
            return Err(SourceError::TooMuch(format!(
                "a group has up to {points} points in this range, and one query may have {limit}, \
                 which depend on query.memory"
            )));
        }
        Ok(self.options.parallel_tasks.min(limit / points))
    }

    async fn read(&self, views: Vec<View>) -> Result<Outputs, SourceError> {
        let NodeRequest { aggregate, naming, complete_to, .. } = &self.request;
        let requested = RequestedSeries::of(&aggregate.matchers, naming);
        let mut outputs = Outputs::default();
        for view in &views {
            let reader = ShardReader {
                view,
                cutoffs: view.cutoffs(&aggregate.tenant),
                selection: &self.selection,
                requested: &requested,
                options: &self.options,
                complete_to: *complete_to,
                visit: None,
                points: &self.points,
                has_span_metrics: &AtomicBool::new(false),
            };
            reader.aggregate(aggregate, self.metric, &mut outputs).await?;
        }
        Ok(outputs)
    }
}
