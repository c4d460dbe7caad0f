//! Notes the outages of edges between the timestamps of rules, and tells each tenant which of its
//! sites are cut off.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tributary_model::{Feed, FeedKind, Labels, Tenant, rfc3339};
use tributary_reader::EdgeWatermark;
use tributary_time::{Millis, Timestamp};

use crate::definition::ALERT_NAME;
use crate::evaluator::context::Context;
use crate::evaluator::notification::{Notification, RESEND, VALID, with_tenant};
use crate::evaluator::readiness::{PATIENCE, late_edges};
use crate::evaluator::role::Deposed;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The lag of an edge from which on its tenants get the alert `TributarySiteCutOff`. A restart of
/// its machine takes less.
const CUT_OFF: Millis = Millis::from_mins(2);
/// The most services or jobs that an alert names.
const MAX_NAMES: usize = 50;

/// The alerts that fire, by their tenant and region, each with the time at which it was last sent.
type Sent = BTreeMap<(Tenant, String), (Notification, Timestamp)>;

pub(in crate::evaluator) async fn watch_edges(context: Arc<Context>) -> Result<(), Deposed> {
    let mut sent = Sent::new();
    loop {
        if sent.is_empty() {
            super::pause(&context, LOOK_EVERY).await;
        } else {
            sleep(LOOK_EVERY).await;
        }
        let freshness = context.freshness().await;
        let now = context.now();
        let mut late: Vec<_> = late_edges(&freshness).cloned().collect();
        super::note(&context, &late, now).await?;
        // All edges seem late just after the cluster was down, and while a shard is.
        if now - context.began_at >= PATIENCE && freshness.has_all_shards {
            late.retain(|edge| (Timestamp::EPOCH..now - CUT_OFF).contains(&edge.watermark));
            let due = take_due(&mut sent, alerts(&context, &late), now);
            context.notify(&due);
        }
    }
}

fn alerts(
    context: &Context,
    cut_off: &[EdgeWatermark],
) -> BTreeMap<(Tenant, String), Notification> {
    let metadata = context.rules.cluster.metadata();
    let tenant = &context.tenant;
    let has_services = context.tenant_rules().has_objectives();
    let mut sites = BTreeMap::<_, Vec<_>>::new();
    // The tenants of an edge of release 0.1.0 are not known.
    for edge in cut_off.iter().filter(|edge| edge.feed.max_lag.is_some()) {
        let Some(member) = metadata.edges.get(&edge.edge.to_string()) else { continue };
        if has_services && edge.feed.includes(tenant) {
            sites.entry((tenant.clone(), member.region.clone())).or_default().push(edge);
        }
    }
    let alerts = sites.into_iter().map(|(site, edges)| {
        let alert = alert(&site.0, &site.1, &edges, &context.rules.options.naming.calls);
        (site, alert)
    });
    alerts.collect()
}

fn alert(tenant: &Tenant, region: &str, edges: &[&EdgeWatermark], calls: &str) -> Notification {
    let names = |kind, label| {
        let values = edges.iter().map(|edge| edge.feed.values(tenant, kind, label));
        let values = values.collect::<Option<Vec<_>>>();
        values.map_or("too many to list".into(), |values| list(values.into_iter().flatten()))
    };
    let complete_to = edges.iter().map(|edge| edge.watermark).min().unwrap_or_default();
    let since = rfc3339::format(complete_to);
    let edge_names = list(edges.iter().map(|edge| &*edge.name));
    let labels = [(ALERT_NAME, "TributarySiteCutOff"), ("severity", "warning"), ("region", region)];
    let annotations = [
        ("summary", format!("No data has arrived from {edge_names} since {since}.")),
        (
            "description",
            "The cores see no new failure of its services and jobs, and no recovery. \
             When the data arrives, the rules are evaluated again for this period."
                .into(),
        ),
        ("edges", edge_names),
        ("services", names(FeedKind::Spans, Feed::SERVICE)),
        ("jobs", names(FeedKind::Samples, "job")),
    ];
    Notification {
        tenant: tenant.clone(),
        labels: with_tenant(Labels::from_pairs(labels), tenant, |_| false),
        annotations: Labels::from_pairs(annotations),
        starts_at: complete_to + CUT_OFF,
        ends_at: Timestamp::EPOCH,
        query: format!("sum by (region) (rate({calls}[1m]))"),
    }
}

fn list<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: BTreeSet<_> = names.filter(|name| !name.is_empty()).collect();
    let listed = names.iter().copied().take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(MAX_NAMES) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// Returns the alerts that are new, have to be repeated or have ended, and notes that they are
/// sent.
fn take_due(
    sent: &mut Sent,
    firing: BTreeMap<(Tenant, String), Notification>,
    now: Timestamp,
) -> Vec<Notification> {
    let ended = sent.extract_if(.., |site, _| !firing.contains_key(site));
    let mut due: Vec<_> =
        ended.map(|(_, (alert, _))| Notification { ends_at: now, ..alert }).collect();
    for (site, alert) in firing {
        let known = sent.get(&site);
        if known.is_none_or(|(_, sent_at)| !(Millis::ZERO..RESEND).contains(&(now - *sent_at))) {
            let starts_at = known.map_or(alert.starts_at, |(known, _)| known.starts_at);
            let alert = Notification { starts_at, ends_at: now + VALID, ..alert };
            sent.insert(site, (alert.clone(), now));
            due.push(alert);
        }
    }
    due
}
