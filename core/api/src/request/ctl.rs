//! Runs the requests of `tributary ctl` that read a tenant's data. They arrive at the admin port,
//! and have the same limits as those over HTTP.

use tracing::{Instrument, debug_span};
use tributary_access::Caller;
use tributary_model::Tenant;
use tributary_query::report::{QueryDescription, TARGET};

use super::admission::Admitted;
use super::error::ApiError;
use super::tenant_api::TenantApi;
use crate::state::Api;

impl Api {
    /// Runs a request of `tributary ctl` under admission control, and records it if it is slow. The
    /// error is a message for the user.
    pub(crate) async fn serve_ctl<T: Send + 'static, F>(
        &self,
        tenant: &Tenant,
        description: QueryDescription,
        work: impl Fn(TenantApi, Admitted) -> F,
    ) -> Result<T, String>
    where
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let slot = self.admission().take_queue_slot(tenant).map_err(|error| error.message)?;
        let work = |admitted| {
            work(TenantApi::new(self.clone(), Caller::new(tenant.clone(), false)), admitted)
        };
        let span = debug_span!(target: TARGET, "request", %tenant);
        let mut query = self.options().slow_queries.watch(span, tenant, description);
        let running = self.run_admitted(&slot, self.engine().options().timeout, work);
        let outcome = running.instrument(query.span()).await.flatten();
        query.set_outcome(outcome.as_ref().err().map(|error| error.kind.reason()));
        outcome.map_err(|error| error.message)
    }
}
