//! The layer of the process's subscriber that passes spans to the collectors of their queries.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::{LookupSpan, SpanRef};

use super::collector::{Collector, ReadId};
use super::{Phase, TARGET};

/// Returns the `tracing` layer that collects the spans of queries into reports. It has a filter of
/// its own, so the log's filter must apply only to the log's layer.
pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    let query_spans = filter_fn(|span| span.target() == TARGET && *span.level() <= Level::DEBUG);
    Collecting.with_filter(query_spans.with_max_level_hint(Level::DEBUG))
}

/// The query and the read to which a span belongs. It is kept in the span's extensions.
#[derive(Clone)]
pub(super) struct Owner {
    pub(super) collector: Arc<Mutex<Collector>>,
    pub(super) read: Option<ReadId>,
}

impl Owner {
    /// The owner of a span, or else of its nearest ancestor that has one.
    pub(super) fn for_span<'a, R: LookupSpan<'a>>(span: &SpanRef<'a, R>) -> Option<Owner> {
        span.scope().find_map(|span| span.extensions().get::<Owner>().cloned())
    }
}

struct Collecting;

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Collecting {
    fn on_new_span(&self, fields: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let Some(phase) = Phase::from_span_name(span.name()) else { return };
        let Some(Owner { collector, mut read }) = Owner::for_span(&span) else { return };
        let mut query = collector.lock();
        let now = Instant::now();
        if phase == Phase::Select {
            read = Some(query.begin_read(now));
        } else if let Some(phases) = query.phases(read) {
            phases.open(phase, now);
        }
        if let Some(read) = query.read(read) {
            fields.record(read);
        }
        drop(query);
        span.extensions_mut().insert(Owner { collector, read });
    }

    fn on_record(&self, id: &Id, fields: &Record<'_>, context: Context<'_, S>) {
        let Some(owner) = context.span(id).as_ref().and_then(Owner::for_span) else { return };
        if let Some(read) = owner.collector.lock().read(owner.read) {
            fields.record(read);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let Some(owner) = context.event_span(event).as_ref().and_then(Owner::for_span) else {
            return;
        };
        if let Some(read) = owner.collector.lock().read(owner.read) {
            event.record(read);
        }
    }

    fn on_close(&self, id: Id, context: Context<'_, S>) {
        let Some(span) = context.span(&id) else { return };
        let Some(owner) = span.extensions_mut().remove::<Owner>() else { return };
        let Some(phase) = Phase::from_span_name(span.name()) else { return };
        let mut query = owner.collector.lock();
        let now = Instant::now();
        if let (Phase::Select, Some(read)) = (phase, owner.read) {
            query.end_read(read, now);
        } else if let Some(phases) = query.phases(owner.read) {
            phases.close(phase, now);
        }
    }
}
