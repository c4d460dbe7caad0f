//! Derives the default thresholds of latency objectives.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::time::sleep;
use tracing::warn;
use tributary_model::Tenant;
use tributary_query::source::SourceError;
use tributary_reader::QueryOptions;

use super::context::Context;
use super::role::Deposed;
use crate::cluster::RulesError;
use crate::slo::derive_thresholds;

const FIRST_DERIVATION: Duration = Duration::from_secs(20);
const DERIVE_EVERY: Duration = Duration::from_secs(300);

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
        let tenant = &context.tenant;
        if context.tenant_rules().has_objectives()
            && let Err(error) = Box::pin(update_thresholds(&context, tenant)).await
        {
            warn!(%tenant, %error, "the default thresholds of latency objectives stay as they are");
        }
        sleep(DERIVE_EVERY).await;
    }
}

async fn update_thresholds(context: &Context, tenant: &Tenant) -> Result<(), ThresholdsError> {
    let rules = &context.rules;
    let present = context.rules.thresholds(tenant);
    let source = context.query(QueryOptions::only_spans());
    let derived =
        derive_thresholds(&source, tenant, &rules.options.naming, &present, context.now());
    let origin = "default thresholds of SLOs";
    let derived =
        context.search(origin, Box::pin(context.watch(origin, Box::pin(derived)))).await?;
    if derived != present {
        rules.save_thresholds(tenant, &derived).await?;
    }
    Ok(())
}
