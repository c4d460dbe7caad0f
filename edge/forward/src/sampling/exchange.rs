//! Publishes a tenant's decisions on the relay, and writes those of other edges to the waiting log.

use std::iter::repeat;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use tributary_model::Limit;
use tributary_proto::link::{ShareDecisions, SharedDecisions};
use tributary_time::{Millis, Timestamp};

use super::record::Decision;
use super::tenant::TenantSampler;
use super::waiting::{MARGIN, Waiting};

const SHARE_EVERY: Duration = Duration::from_secs(1);
/// The delay between two exchanges of sampling decisions while the edge or the relay has more of
/// them than fit into one message.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

pub(super) const ALONE: &str =
    "tail sampling decides alone, so traces that also reach other edges may be incomplete";

/// Periodically sends this edge's sampling decisions for a tenant to the relay on the cores, and
/// fetches those of other edges. Never returns.
pub(super) async fn run(sampler: &TenantSampler) {
    let mut has_more = false;
    let mut has_warned = false;
    loop {
        sleep(if std::mem::take(&mut has_more) { CATCH_UP_INTERVAL } else { SHARE_EVERY }).await;
        if !sampler.state().waiting.is_active() {
            sampler.state().unanswered_since = None;
            continue;
        }
        sampler.state().unanswered_since.get_or_insert_with(Instant::now);
        match share(sampler).await {
            Ok(is_in_step) => {
                has_more = !is_in_step;
                if is_in_step {
                    sampler.state().last_in_step = Some(Instant::now());
                }
                sampler.state().unanswered_since = None;
                if std::mem::take(&mut has_warned) {
                    info!(tenant = %sampler.tenant, "tail sampling shares its decisions again");
                }
            }
            Err(reason) if sampler.is_alone() && !has_warned => {
                has_warned = true;
                warn!(tenant = %sampler.tenant, "{ALONE}: {reason}");
            }
            Err(_) => {}
        }
    }
}

/// Sends this edge's decisions to the relay once, and stores those of other edges. Returns `true`
/// if neither side has more for the other.
async fn share(sampler: &TenantSampler) -> Result<bool, String> {
    let Waiting { relay, relay_position: position, .. } = sampler.state().waiting;
    // The first request only finds the relay.
    let max_decisions =
        if relay == 0 { 0 } else { Limit::DECISION_BYTES.allowed / Decision::BYTES };
    let (own, published) = sampler.state().waiting.unpublished(max_decisions);
    let (own, ages_seconds): (Vec<_>, _) = own.into_iter().unzip();
    let request = ShareDecisions {
        tenant: sampler.tenant.to_string(),
        decisions: Decision::encode_all(&own).into(),
        relay,
        position,
        spans_per_second: sampler.state().rate.own(),
        sender: String::new(),
        ages_seconds,
    };
    let answer = sampler.environment.options.relay.share(request).await?;
    sampler.metrics.published_decisions.add(own.len() as u64);
    sampler.state().rate.other_edges = answer.spans_per_second;
    if answer.relay == relay {
        sampler.state().waiting.set_published(published);
    } else {
        sampler.state().waiting.change_relay(answer.relay);
    }
    let decisions = new_decisions(sampler, &answer);
    sampler.check_capacity().map_err(|error| error.to_string())?;
    sampler.add_decisions(decisions, false).await.map_err(|error| error.to_string())?;
    sampler.state().waiting.relay_position = answer.position;
    Ok(answer.relay == relay && !answer.has_more && own.len() < max_decisions)
}

/// Returns the sampling decisions in the relay's response that are new to this edge. After a change
/// of the relay, old decisions are repeated, and would otherwise take memory for another `wait` of
/// the tenant.
fn new_decisions(sampler: &TenantSampler, answer: &SharedDecisions) -> Vec<Decision> {
    let now = sampler.environment.options.clock.now();
    let wait = sampler.policies().config.wait.to_millis();
    let state = sampler.state();
    // An older decision was published a whole wait before this edge last had all decisions.
    let oldest = state.last_in_step.map_or(Timestamp::MIN, |in_step| {
        now - Millis::from_duration(in_step.elapsed()) - wait - MARGIN
    });
    let ages = answer.ages_seconds.iter().copied().chain(repeat(0));
    let decisions = answer.decisions.iter().flat_map(|encoded| Decision::decode_all(encoded));
    decisions
        .zip(ages.map(|age| now - Millis::from_secs(age.into())))
        .filter(|(decision, time)| *time >= oldest && !state.waiting.knows(decision, *time))
        .map(|(decision, _)| decision)
        .collect()
}
