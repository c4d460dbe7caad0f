//! The middleware that takes a request through admission control, and runs it on the workers.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use tokio::time::{Instant, timeout};
use tracing::{Instrument, debug_span};
use tributary_access::Caller;
use tributary_model::Tenant;
use tributary_query::Error as QueryError;
use tributary_query::report::TARGET;

use super::error::{ApiError, ApiErrorKind};
use super::params::{asked_timeout, describe, read_form};
use crate::request::admission::{Admitted, QueueSlot};
use crate::request::sending::send_holding;
use crate::state::Api;

impl Api {
    /// Runs a request on the workers once it has a running slot. If it is denied memory because
    /// another query has the memory lock, it waits for that lock and runs again. The timeout
    /// includes all waiting. The memory is checked whenever the request yields, so no handler can
    /// go without a limit.
    pub(crate) async fn run_admitted<F>(
        &self,
        slot: &QueueSlot,
        limit: Duration,
        mut work: impl FnMut(Admitted) -> F,
    ) -> Result<F::Output, ApiError>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let attempts = async {
            loop {
                let waiting = self.admission().wait_to_run(slot);
                let running =
                    waiting.instrument(debug_span!(target: TARGET, "wait_for_slot")).await;
                let work = work(running.admitted.clone());
                let memory = self.engine().options().memory.clone();
                let work = slot.memory.with(async move { memory.watch(work).await });
                let started = Instant::now();
                let holding = async move {
                    let _running = running;
                    work.await
                };
                let outcome = self.options().workers.run(holding.in_current_span()).await;
                self.metrics().query_micros.add(started.elapsed().as_micros() as u64);
                if !slot.memory.needs_lock() {
                    self.metrics().queries.add(1);
                    return outcome.map_err(QueryError::from);
                }
                slot.memory.count(|| drop(outcome));
                let waiting = slot.memory.wait_for_lock();
                waiting.instrument(debug_span!(target: TARGET, "wait_for_memory")).await;
            }
        };
        Ok(timeout(limit, attempts).await.unwrap_or(Err(QueryError::Timeout))?)
    }
}

/// The middleware of the routes that parse a query or read the data of a tenant.
pub(crate) async fn admit(
    State(api): State<Api>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let Some(caller) = request.extensions().get::<Caller>() else {
        return Err(ApiError::new(
            ApiErrorKind::Internal,
            "the API key of the request was not checked",
        ));
    };
    let slot = api.admission().take_queue_slot(&caller.tenant)?;
    let span = debug_span!(
        target: TARGET,
        "request",
        tenant = %caller.tenant,
        path = request.uri().path(),
    );
    // The readers of one tenant must not see what a slow query says about the others.
    let tenant = if caller.listed.is_empty() { caller.tenant.clone() } else { Tenant::system() };
    let (head, body) = request.into_parts();
    let form = read_form(&head, body, api.options().form_timeout).await?;
    let longest = api.engine().options().timeout;
    let limit = asked_timeout(&head, &form).map_or(longest, |asked| asked.min(longest));
    let mut query = api.options().slow_queries.watch(span, &tenant, describe(&head, &form));
    let handle = move |admitted| {
        let mut request = Request::from_parts(head.clone(), form.clone().into());
        request.extensions_mut().insert(admitted);
        next.clone().run(request)
    };
    let response = api.run_admitted(&slot, limit, handle).instrument(query.span()).await;
    let response = response.into_response();
    query.set_outcome(response.extensions().get::<ApiErrorKind>().map(|kind| kind.reason()));
    Ok(send_holding(slot, query, response, &api.options().workers, longest).await)
}
