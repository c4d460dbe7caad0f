//! The evaluator's work for SLOs besides their rules: it derives their default thresholds, and
//! names incidents in their notifications.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::warn;
use tributary_explain::{Period, Reader, explain};
use tributary_model::Tenant;
use tributary_query::source::SourceError;

use super::context::Context;
use super::notification::Notification;
use super::role::Deposed;
use crate::cluster::{RulesError, SLO_FILE};
use crate::slo::derive_thresholds;

const FIRST_DERIVATION: Duration = Duration::from_secs(20);
const DERIVE_EVERY: Duration = Duration::from_secs(300);
/// The range in which incidents are searched. It is that of the web UI's overview.
const INCIDENT_RANGE_MS: i64 = 3_600_000;
/// How long a notification waits at most for its incident.
const INCIDENT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Error)]
enum ThresholdsError {
    #[error(transparent)]
    Read(#[from] SourceError),
    #[error(transparent)]
    Save(#[from] RulesError),
}

pub(super) async fn keep_thresholds(context: Arc<Context>) -> Result<(), Deposed> {
    sleep(FIRST_DERIVATION).await;
    loop {
        let catalogue = context.rules.catalogue();
        for tenant in
            catalogue.files.iter().filter(|file| file.name == SLO_FILE).map(|file| &file.tenant)
        {
            if let Err(error) = Box::pin(update_thresholds(&context, tenant)).await {
                warn!(%tenant, %error, "the default thresholds of latency objectives stay as they are");
            }
        }
        sleep(DERIVE_EVERY).await;
    }
}

async fn update_thresholds(context: &Context, tenant: &Tenant) -> Result<(), ThresholdsError> {
    let rules = &context.rules;
    let present = context.rules.thresholds(tenant);
    let derived = derive_thresholds(
        &context.source,
        (tenant, &rules.options.naming),
        &present,
        context.now_ms(),
    );
    let derived = derived.await?;
    if derived != present {
        rules.save_thresholds(tenant, &derived).await?;
    }
    Ok(())
}

/// Gives each firing alert the annotation `incident`, if its service is part of an ongoing one.
/// `time_ms` is that of the evaluation.
pub(super) async fn name_incidents(
    context: &Context,
    notifications: &mut [Notification],
    time_ms: i64,
) {
    let now_ms = context.now_ms();
    let firing = Vec::from_iter(
        notifications.iter_mut().filter(|notification| notification.ends_ms > now_ms),
    );
    let Some(tenant) = firing.first().map(|notification| notification.tenant.clone()) else {
        return;
    };
    let naming = &context.rules.options.naming;
    let source = &context.source;
    let matchers = Vec::new();
    let reader = Reader {
        source,
        tenant: &tenant,
        naming,
        matchers,
        complete_to_ms: time_ms,
        warnings: Default::default(),
    };
    let period = Period { start_ms: time_ms - INCIDENT_RANGE_MS, end_ms: time_ms };
    // The notifications must be sent even if the search fails or panics.
    let search = AssertUnwindSafe(explain(&reader, None, period, None)).catch_unwind();
    let Ok(Ok(Ok(found))) = timeout(INCIDENT_TIMEOUT, search).await else {
        return;
    };
    for notification in firing {
        let service = notification.labels.get(&naming.service).unwrap_or_default();
        let own = found
            .incidents
            .iter()
            .filter(|incident| incident.until.is_none() && incident.services.contains(service));
        notification
            .annotations
            .set("incident", Vec::from_iter(own.map(|incident| &*incident.text)).join("\n"));
    }
}
