//! An aggregation that runs on several tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use tributary_model::Metric;
use tributary_store::View;

use super::outputs::Outputs;
use crate::source::{Selection, SourceError};
use crate::span_series::reading::NodeRequest;
use crate::span_series::requested_series::RequestedSeries;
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
        Job {
            options: options.clone(),
            selection: request.aggregate.selection(),
            // The buckets and the sum of a native histogram have requests of their own.
            metric: if metric == Metric::Native { Metric::Count } else { metric },
            points,
            request,
        }
    }

    /// Reads the shards on several tasks, each of which reads some of them one after the other.
    pub(super) async fn run(self, mut views: Vec<View>) -> Result<Outputs, SourceError> {
        let job = Arc::new(self);
        let tasks = job.options.parallel_tasks.clamp(1, views.len().max(1));
        let mut running = Vec::with_capacity(tasks);
        for task in 0..tasks {
            let later = views.split_off(views.len() / (tasks - task));
            let own = std::mem::replace(&mut views, later);
            let own_job = job.clone();
            running.push(task::spawn(&job.options, async move { own_job.read(own).await }));
        }
        let mut outputs = Outputs::default();
        for task in running {
            outputs.add(task.await??, &job.request.aggregate);
        }
        Ok(outputs)
    }

    async fn read(&self, views: Vec<View>) -> Result<Outputs, SourceError> {
        let NodeRequest { aggregate, reading, .. } = &self.request;
        let requested = RequestedSeries::of(&aggregate.matchers, &reading.naming);
        let mut outputs = Outputs::default();
        for view in &views {
            let reader = ShardReader {
                view,
                cutoffs: view.cutoffs(&aggregate.tenant),
                selection: &self.selection,
                requested: &requested,
                options: &self.options,
                reading,
                visit: None,
                points: &self.points,
                has_span_metrics: &AtomicBool::new(false),
            };
            reader.aggregate(&self.request, self.metric, &mut outputs).await?;
        }
        Ok(outputs)
    }
}
