//! The evaluator's work for SLOs besides their rules: it derives their default thresholds, and
//! names incidents in their notifications.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::warn;
use tributary_explain::{Incident, Period, Reader, ongoing_incidents};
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

#[derive(Debug, Error)]
enum SearchError {
    #[error(transparent)]
    Read(#[from] SourceError),
    #[error("it took more than {} s", INCIDENT_TIMEOUT.as_secs())]
    Timeout,
    #[error("it panicked; please report this bug")]
    Panic,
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
    let derived = context.watch(tenant, "default thresholds of SLOs", Box::pin(derived)).await?;
    if derived != present {
        rules.save_thresholds(tenant, &derived).await?;
    }
    Ok(())
}

/// Gives each firing alert the annotation `incident`, if its service is part of an ongoing one.
/// `time_ms` is that of the evaluation. All SLO alerts that send notifications are in one rule
/// group, so they share one search.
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
    let label = &context.rules.options.naming.service;
    let service_of =
        |notification: &Notification| notification.labels.get(label).unwrap_or_default().to_owned();
    let services = firing.iter().map(|notification| service_of(notification)).collect();
    let incidents = match search_incidents(context, &tenant, &services, time_ms).await {
        Ok(incidents) => incidents,
        Err(error) => {
            let alerts = firing.len();
            warn!(%tenant, alerts, %error, "the search for incidents failed, so SLO alerts are sent without them");
            return;
        }
    };
    for notification in firing {
        let service = service_of(notification);
        let own = incidents.iter().filter(|incident| incident.services.contains(&service));
        let texts = Vec::from_iter(own.map(|incident| &*incident.text));
        notification.annotations.set("incident", texts.join("\n"));
    }
}

async fn search_incidents(
    context: &Context,
    tenant: &Tenant,
    services: &BTreeSet<String>,
    time_ms: i64,
) -> Result<Vec<Incident>, SearchError> {
    let reader = Reader {
        source: &context.source,
        tenant,
        naming: &context.rules.options.naming,
        matchers: Vec::new(),
        complete_to_ms: time_ms,
        warnings: Default::default(),
    };
    let period = Period { start_ms: time_ms - INCIDENT_RANGE_MS, end_ms: time_ms };
    let search = Box::pin(ongoing_incidents(&reader, services, period));
    let search = context.watch(tenant, "incidents of SLO alerts", search);
    // The notifications must be sent even if the search panics.
    let search = AssertUnwindSafe(search).catch_unwind();
    let ended = timeout(INCIDENT_TIMEOUT, search).await.map_err(|_| SearchError::Timeout)?;
    Ok(ended.map_err(|_| SearchError::Panic)??)
}
