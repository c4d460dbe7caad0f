//! The start of a query's report, and the ways to reach it from inside the query.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::Span;
use tracing_subscriber::Registry;
use tracing_subscriber::registry::{LookupSpan, SpanRef};
use tributary_proto::query as proto;
use tributary_selection::ReadCounters;

use super::QueryReport;
use super::collector::Collector;
use super::layer::Owner;

/// Collects the report of the work that runs in one span.
pub struct Recording {
    span: Span,
    collector: Arc<Mutex<Collector>>,
}

impl Recording {
    /// Starts recording the work that runs in `span`, which must have the target
    /// [`TARGET`](super::TARGET) and a name that is not that of a phase. If recordings are nested,
    /// only the inner one counts its spans.
    pub fn start(span: Span) -> Self {
        let collector = Arc::new(Mutex::new(Collector::new(Instant::now())));
        let owner = Owner { collector: collector.clone(), read: None };
        in_registry(&span, |span| span.extensions_mut().replace(owner));
        Recording { span, collector }
    }

    /// The span in which the work has to run.
    pub fn span(&self) -> Span {
        self.span.clone()
    }

    pub fn report(&self) -> QueryReport {
        self.collector.lock().report(Instant::now())
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.collector.lock().elapsed()
    }

    /// Returns the report as a message for the core that has requested this work, or `None` if
    /// spans are not collected.
    pub fn to_message(&self) -> Option<proto::ReadReport> {
        if self.span.is_disabled() {
            return None;
        }
        Some(self.report().counts.to_message(self.elapsed().as_micros() as u64))
    }
}

/// The report of the running query up to now. It is empty outside of a [`Recording`].
pub fn current_report() -> QueryReport {
    current_owner().map(|owner| owner.collector.lock().report(Instant::now())).unwrap_or_default()
}

/// Returns the counters of the selector that is being read, to which the store adds what it reads.
/// A report takes their values when it is made, so it includes the rows of a read that never ends.
pub fn current_counters() -> Option<Arc<ReadCounters>> {
    let owner = current_owner()?;
    owner.collector.lock().read(owner.read).map(|read| read.counters.clone())
}

/// Adds the work of another core to the running read.
pub fn add_other_core(core: u64, work: &proto::ReadReport) {
    let Some(owner) = current_owner() else { return };
    if let Some(read) = owner.collector.lock().read(owner.read) {
        read.add_other_core(core, work);
    }
}

#[allow(clippy::redundant_closure, reason = "the function alone would have only one lifetime")]
fn current_owner() -> Option<Owner> {
    in_registry(&Span::current(), |span| Owner::for_span(span))
}

/// Calls `visit` with the subscriber's data of a span, unless the span is disabled.
fn in_registry<T>(
    span: &Span,
    visit: impl FnOnce(&SpanRef<'_, Registry>) -> Option<T>,
) -> Option<T> {
    span.with_subscriber(|(id, subscriber)| {
        let registry = subscriber.downcast_ref::<Registry>()?;
        visit(&registry.span(id)?)
    })?
}
