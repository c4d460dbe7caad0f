//! Finds where the **old series** of a tenant end: those that another system has made of the same
//! spans, and that were imported or written here (decisions 0120 and 0135).
//!
//! ```text
//! old metrics of the query's days ─▶ their services ─▶ the cutover of each ─▶ operator `Cutover`
//! old_metrics                        service           cutovers, takeover
//!                                                          │ calls
//!                                          spans and old calls, compared period by period
//! ```
//!
//! Nothing is stored about a cutover. It follows from the data, so each core finds the same one, and
//! late data and deletes correct it. A tenant without old series pays for one cached listing.

mod calls;
pub(crate) mod cutovers;
mod hidden_calls;
pub(crate) mod increases;
pub(crate) mod old_metrics;
mod recent;
pub(crate) mod service;
pub(crate) mod subject;
mod takeover;

use std::sync::Arc;

use tributary_query::source::SourceError;
use tributary_store::TimeRange;
use tributary_time::Timestamp;

use self::calls::Calls;
use self::cutovers::{Cutovers, KnownCutovers};
use self::hidden_calls::KnownMismatches;
use self::old_metrics::{KnownOldMetrics, OldMetrics};
use self::service::Service;
use self::subject::Subject;
use crate::context::Context;

/// What recent queries have found out.
#[derive(Default)]
pub(crate) struct MigrationCaches {
    old_metrics: KnownOldMetrics,
    cutovers: KnownCutovers,
    mismatches: KnownMismatches,
}

/// The migration of the span metrics, or that of the service graph.
#[derive(Clone)]
pub(crate) struct Migration {
    pub(crate) subject: Subject,
    pub(crate) caches: Arc<MigrationCaches>,
}

impl Migration {
    /// The old metrics that the tenant has on the days of a range.
    pub(crate) async fn old_metrics(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Arc<OldMetrics>, SourceError> {
        self.caches.old_metrics.get(context, self.subject, range).await
    }

    /// The cutovers of some services, for a query that reads the time after `from`.
    pub(crate) async fn cutovers(
        &self,
        context: Context<'_>,
        services: &[&Service],
        from: Timestamp,
    ) -> Result<Cutovers, SourceError> {
        Box::pin(self.caches.cutovers.find(self.calls(context), services, from)).await
    }

    /// The names and the namespaces of the spans that some services have in a range.
    pub(crate) async fn senders(
        &self,
        context: Context<'_>,
        names: &[&str],
        range: TimeRange,
    ) -> Result<Vec<Service>, SourceError> {
        self.calls(context).senders(names, range).await
    }

    /// Warns if the cutovers hide clearly more calls in a range than they show.
    pub(crate) async fn check_hidden_calls(
        &self,
        context: Context<'_>,
        cutovers: &Cutovers,
        range: TimeRange,
    ) -> Result<(), SourceError> {
        let check = self.caches.mismatches.check(context, self.calls(context), cutovers, range);
        Box::pin(check).await
    }

    fn calls<'a>(&'a self, context: Context<'a>) -> Calls<'a> {
        Calls::new(context, self.subject, &self.caches.old_metrics)
    }
}
