//! The memory and the tasks that the reads of one query may have.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use tributary_disk::{DiskError, ErrorKind};
use tributary_model::Tenant;
use tributary_query::report::current_counters;
use tributary_query::source::SourceError;
use tributary_query::{MemoryCheck, POINT_BYTES};
use tributary_store::{ReadBudget, View};

/// How a process counts the memory and the CPU time of its queries.
pub trait Accounting: Send + Sync {
    /// Makes a task a part of the query that this thread is running.
    fn count_task(&self, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()>;

    /// Lets a tenant pay for the CPU time of the query that this thread is running.
    fn charge(&self, tenant: &Tenant);
}

/// The limits of one query. [`Options`](crate::Options) describes the fields.
#[derive(Clone)]
pub(crate) struct Limits {
    pub(crate) max_points: usize,
    pub(crate) memory: MemoryCheck,
    pub(crate) parallel_tasks: usize,
    pub(crate) accounting: Option<Arc<dyn Accounting>>,
}

impl Limits {
    /// Fails if one query may not have so many points.
    pub(crate) fn check_points(&self, all: usize) -> Result<(), SourceError> {
        let limit = self.max_points;
        if all > limit {
            return Err(SourceError::TooMuch(format!(
                "it needs {all} points or more, and one query may have {limit}, which depend on the setting memory"
            )));
        }
        Ok(self.memory.check()?)
    }

    /// Lets these views together load as many bytes of labels and samples as a query may have, and
    /// has their reads counted in the query's report.
    pub(crate) fn apply_to(&self, views: &mut [View]) {
        let budget = self.read_budget();
        let counters = current_counters();
        for view in views {
            view.set_budget(budget.clone());
            if let Some(counters) = &counters {
                view.set_counters(counters.clone());
            }
        }
    }

    /// A budget of as many bytes of labels and samples as a query may have.
    pub(crate) fn read_budget(&self) -> ReadBudget {
        let memory = self.memory.clone();
        let loaded = AtomicUsize::new(0);
        let limit = self.max_points.saturating_mul(POINT_BYTES);
        Arc::new(move |bytes| {
            let all = loaded.fetch_add(bytes, Ordering::Relaxed) + bytes;
            if all > limit {
                return Err(format!(
                    "it needs {all} bytes of labels and samples or more, and one query may have {limit}, which depend on the setting memory"
                ));
            }
            memory.check().map_err(|denied| denied.0)
        })
    }

    pub(crate) fn charge(&self, tenant: &Tenant) {
        if let Some(accounting) = &self.accounting {
            accounting.charge(tenant);
        }
    }
}

/// Converts an error of the store. One that a read budget has caused is the query's own fault.
pub(crate) fn store_error(error: DiskError) -> SourceError {
    match error.kind {
        ErrorKind::OverBudget => SourceError::TooMuch(error.reason),
        _ => SourceError::Store(error.to_string()),
    }
}
