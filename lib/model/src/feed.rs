//! The **feed** of an edge: a summary of the series that it has sent lately (decision 0109).
//!
//! A feed lists the values of some labels. It may cover series that the edge has never sent, but it
//! leaves none out. So whatever does not fit into its limits is dropped by making the feed wider.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_time::{Millis, Timestamp};

use crate::codec::{DecodeError, Reader, Writer};
use crate::edge_scope::EdgeScope;
use crate::tenant::Tenant;

/// The most labels that are listed for one kind of series.
const MAX_LABELS: usize = 32;
/// The maximum size in bytes of the values that a feed lists for one label. The label of the
/// services is exempt, and may fill the whole feed.
const MAX_LABEL_BYTES: usize = 4 << 10;
/// What a tenant takes in the encoding besides its name and its labels, in bytes.
const TENANT_BYTES: usize = 5;
/// The most bytes that a [`FeedSource`] adds to the encoding.
const SOURCE_BYTES: usize = 48;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Feed {
    /// The most by which a healthy edge's watermark lags behind the clock: its window plus its
    /// grace period. `None` if the edge has not reported a feed.
    pub max_lag: Option<Millis>,
    tenants: BTreeMap<Tenant, TenantFeed>,
    /// The series that the edge may send for any tenant, beside those that `tenants` lists.
    others: TenantFeed,
    /// Set in the feed that the cluster keeps for the Kafka sources of an edge, from format level 3 on.
    pub source: Option<FeedSource>,
    /// True if the edge's scope confines it to the listed tenants, so that the cores drop what it
    /// sends for any other. This field is not encoded.
    is_confined: bool,
}

/// The Kafka sources of one edge and tenant, which count as an edge of their own (decision 0146).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedSource {
    /// The id of their edge. It is empty for the built-in edge of a core that is alone.
    pub edge: String,
    /// Their watermark, while they are behind or down.
    pub held_at: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedKind {
    Spans,
    /// All series that are not made from spans.
    Samples,
}

/// The series of a tenant, by their kind. `None` if there are none of a kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TenantFeed([Option<Arc<LabelValues>>; 2]);

/// The values that some labels have in a set of series, with the empty one for a series that lacks
/// the label. All other labels may have any value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelValues(BTreeMap<String, BTreeSet<String>>);

impl Feed {
    /// The maximum size of an encoded feed, in bytes. That is enough for about 2,000 services.
    pub const MAX_BYTES: usize = 48 << 10;
    /// The label under which the services of spans are listed, whatever their label is called.
    pub const SERVICE: &str = "service_name";
    /// A label that an edge adds to its samples here. It is `true` for old series, which are the span
    /// metrics of another system. Their names cannot tell that, since many names are not listed.
    pub const IS_OLD: &str = "__is_old__";
    /// The label with the services of old series, in the same way.
    pub const OLD_SERVICE: &str = "__old_service__";

    /// Returns the feed that is assumed for an edge that reports none, such as one of release
    /// 0.1.0.
    pub fn unreported(region: &str) -> Self {
        let region = (!region.is_empty()).then_some(("region", region));
        let spans = LabelValues::from_series(region.as_slice());
        Feed { others: TenantFeed([Some(spans.into()), Some(Arc::default())]), ..Feed::default() }
    }

    /// Adds a series. Returns whether the feed has changed.
    pub fn add(&mut self, tenant: &Tenant, kind: FeedKind, labels: &[(&str, &str)]) -> bool {
        if !self.tenants.contains_key(tenant) {
            self.tenants.insert(tenant.clone(), TenantFeed::default());
        }
        match &mut self.tenants.get_mut(tenant).expect("it was inserted").0[kind as usize] {
            Some(known) if known.covers(labels) => return false,
            Some(known) => Arc::make_mut(known).add(labels),
            none => *none = Some(LabelValues::from_series(labels).into()),
        }
        true
    }

    /// Adds all series of a later feed of the same edge.
    pub fn merge(&mut self, later: &Feed) {
        self.max_lag = later.max_lag;
        for (tenant, series) in &later.tenants {
            self.tenants.entry(tenant.clone()).or_default().merge(series);
        }
        self.others.merge(&later.others);
        self.limit();
    }

    /// Shrinks the feed to at most [`MAX_BYTES`](Self::MAX_BYTES) by no longer listing some labels,
    /// which may then have any value. The largest lists are dropped first, so that one tenant does
    /// not cost the others theirs.
    pub fn limit(&mut self) {
        let tenants = self.tenants.keys().map(|tenant| tenant.as_str().len() + TENANT_BYTES);
        // The rest is for the lag, the number of tenants, and the kinds of series in `others`.
        let mut bytes = tenants.sum::<usize>() + 4 * TENANT_BYTES;
        if bytes > Self::MAX_BYTES / 2 {
            for series in std::mem::take(&mut self.tenants).values() {
                self.others.merge(series);
            }
            bytes = 4 * TENANT_BYTES;
        }
        let tenants = self.tenants.values_mut().chain([&mut self.others]);
        let mut label_values: Vec<_> =
            tenants.flat_map(|series| series.0.iter_mut().flatten()).collect();
        let mut labels = Vec::new();
        for (index, series) in label_values.iter().enumerate() {
            for (name, values) in &series.0 {
                labels.push((label_bytes(name, values), index, name.clone()));
            }
        }
        labels.sort_unstable();
        for (label_bytes, index, name) in labels {
            bytes += label_bytes;
            if bytes > Self::MAX_BYTES {
                Arc::make_mut(label_values[index]).0.remove(&name);
            }
        }
    }

    pub fn remove(&mut self, tenant: &Tenant) {
        self.tenants.remove(tenant);
    }

    /// The part of the feed that the cores would accept. An edge can report any feed.
    #[must_use]
    pub fn within(&self, scope: &EdgeScope) -> Feed {
        let mut feed = self.clone();
        if let Some(tenants) = &scope.tenants {
            feed.is_confined = true;
            feed.tenants.retain(|tenant, _| tenants.contains(tenant));
            let others = std::mem::take(&mut feed.others);
            for tenant in tenants {
                feed.tenants.entry(tenant.clone()).or_default().merge(&others);
            }
        }
        let tenants = feed.tenants.values_mut().chain([&mut feed.others]);
        for series in tenants.flat_map(|series| series.0.iter_mut().flatten()) {
            for (name, value) in &scope.labels {
                if !series.get(name).is_some_and(|values| values.iter().eq([value])) {
                    Arc::make_mut(series).0.insert(name.clone(), [value.clone()].into());
                }
            }
        }
        feed
    }

    /// Makes this the feed of a tenant's Kafka sources, without the series of any other tenant.
    #[must_use]
    pub fn into_source_of(mut self, tenant: &Tenant, source: FeedSource) -> Feed {
        self.tenants.retain(|own, _| own == tenant);
        let max_lag = Some(self.max_lag.unwrap_or_default());
        Feed { max_lag, tenants: self.tenants, source: Some(source), ..Feed::default() }
    }

    /// The feed of the same edge without any series.
    #[must_use]
    pub fn emptied(&self) -> Feed {
        Feed { max_lag: self.max_lag, ..Feed::default() }
    }

    /// Takes the spans of some services of a tenant out of the feed. That has no effect if it does not
    /// list the services.
    pub fn remove_services(&mut self, tenant: &Tenant, is_removed: impl Fn(&str) -> bool) {
        let Some(series) = self.tenants.get_mut(tenant) else { return };
        series.0[FeedKind::Spans as usize].take_if(|spans| {
            Arc::make_mut(spans).0.get_mut(Self::SERVICE).is_some_and(|services| {
                services.retain(|service| !is_removed(service));
                services.is_empty()
            })
        });
    }

    /// The values that a label has in a tenant's series of one kind. `None` if it may have any.
    pub fn values(&self, tenant: &Tenant, kind: FeedKind, label: &str) -> Option<BTreeSet<&str>> {
        let mut values = BTreeSet::new();
        for series in self.series(tenant, kind) {
            values.extend(series.get(label)?.iter().map(String::as_str));
        }
        Some(values)
    }

    /// Whether the edge could begin to send series for a tenant, even if it has sent none so far.
    /// Only its scope can rule that out.
    pub fn may_include(&self, tenant: &Tenant) -> bool {
        (!self.is_confined && self.source.is_none()) || self.tenants.contains_key(tenant)
    }

    /// The series of one kind that the edge may send for a tenant.
    pub fn series(
        &self,
        tenant: &Tenant,
        kind: FeedKind,
    ) -> impl Iterator<Item = &Arc<LabelValues>> + use<'_> {
        let listed = self.tenants.get(tenant).into_iter().chain([&self.others]);
        listed.filter_map(move |series| series.0[kind as usize].as_ref())
    }

    /// Whether the edge may send any series for a tenant.
    pub fn includes(&self, tenant: &Tenant) -> bool {
        self.tenants
            .get(tenant)
            .into_iter()
            .chain([&self.others])
            .any(|series| *series != TenantFeed::default())
    }

    /// The tenants that the feed names.
    pub fn tenants(&self) -> impl Iterator<Item = &Tenant> {
        self.tenants.keys()
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut w = Writer::new();
        let max_lag_ms = self.max_lag.unwrap_or_default().as_ms();
        w.varint(max_lag_ms.clamp(0, u32::MAX.into()) as u32);
        self.others.encode(&mut w);
        w.varint_u64(self.tenants.len() as u64);
        for (tenant, series) in &self.tenants {
            w.str(tenant.as_str());
            series.encode(&mut w);
        }
        if let Some(FeedSource { edge, held_at }) = &self.source {
            w.str(edge);
            w.signed(held_at.unwrap_or(Timestamp::MAX).as_ms());
        }
        w.into_bytes()
    }

    pub fn decode(encoded: &[u8]) -> Result<Self, DecodeError> {
        if encoded.len() > Self::MAX_BYTES + SOURCE_BYTES {
            return Err(DecodeError::Bad("size of a feed"));
        }
        let mut r = Reader::new(encoded);
        let max_lag_ms = u32::try_from(r.varint()?).map_err(|_| DecodeError::Bad("lag"))?;
        let max_lag = Some(Millis::from_ms(max_lag_ms.into()));
        let others = TenantFeed::decode(&mut r)?;
        let mut tenants = BTreeMap::new();
        for _ in 0..r.varint()? {
            let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
            tenants.insert(tenant, TenantFeed::decode(&mut r)?);
        }
        let mut source = None;
        if !r.is_empty() {
            let edge = r.str()?.to_owned();
            let held_at =
                Some(Timestamp::from_ms(r.signed()?)).filter(|time| *time < Timestamp::MAX);
            source = Some(FeedSource { edge, held_at });
        }
        r.finish()?;
        Ok(Feed { max_lag, tenants, others, source, is_confined: false })
    }
}

impl TenantFeed {
    fn merge(&mut self, other: &TenantFeed) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            match (own, other) {
                (_, None) => {}
                (Some(own), Some(other)) => Arc::make_mut(own).merge(other),
                (own, other) => own.clone_from(other),
            }
        }
    }

    fn encode(&self, w: &mut Writer) {
        for series in &self.0 {
            w.varint_u64(series.as_ref().map_or(0, |series| series.0.len() as u64 + 1));
            for (name, values) in series.iter().flat_map(|series| &series.0) {
                w.str(name);
                w.varint_u64(values.len() as u64);
                for value in values {
                    w.str(value);
                }
            }
        }
    }

    fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut feed = TenantFeed::default();
        for series in &mut feed.0 {
            let Some(count) = r.varint()?.checked_sub(1) else { continue };
            if count > MAX_LABELS as u64 {
                return Err(DecodeError::Bad("number of labels"));
            }
            let mut labels = BTreeMap::new();
            for _ in 0..count {
                let name = r.str()?.to_owned();
                let values = (0..r.varint()?).map(|_| r.str().map(str::to_owned));
                labels.insert(name, values.collect::<Result<_, _>>()?);
            }
            *series = Some(LabelValues(labels).into());
        }
        Ok(feed)
    }
}

impl LabelValues {
    /// Returns the values that a label has in these series, or `None` if it may have any value.
    pub fn get(&self, label: &str) -> Option<&BTreeSet<String>> {
        self.0.get(label)
    }

    /// The labels that are listed, with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &BTreeSet<String>)> {
        self.0.iter().map(|(label, values)| (label.as_str(), values))
    }

    /// Starts a set with its first series, which decides which labels are listed.
    fn from_series(labels: &[(&str, &str)]) -> Self {
        let names = labels.iter().take(MAX_LABELS).map(|(name, _)| (*name).to_owned());
        let mut values = LabelValues(names.map(|name| (name, BTreeSet::new())).collect());
        values.add(labels);
        values
    }

    fn covers(&self, labels: &[(&str, &str)]) -> bool {
        self.0.iter().all(|(name, values)| values.contains(value_of(labels, name)))
    }

    fn add(&mut self, labels: &[(&str, &str)]) {
        self.0.retain(|name, values| {
            !values.insert(value_of(labels, name).to_owned()) || fits(name, values)
        });
    }

    fn merge(&mut self, other: &LabelValues) {
        self.0.retain(|name, values| {
            let Some(more) = other.0.get(name) else { return false };
            values.extend(more.iter().cloned());
            fits(name, values)
        });
    }
}

fn value_of<'a>(labels: &[(&str, &'a str)], label: &str) -> &'a str {
    labels.iter().find(|(name, _)| *name == label).map_or("", |(_, value)| value)
}

fn fits(name: &str, values: &BTreeSet<String>) -> bool {
    let limit = if name == Feed::SERVICE { Feed::MAX_BYTES } else { MAX_LABEL_BYTES };
    label_bytes(name, values) <= limit
}

/// The size of a label in the encoding, or a little more. No length takes over three bytes.
fn label_bytes(name: &str, values: &BTreeSet<String>) -> usize {
    name.len() + 6 + values.iter().map(|value| value.len() + 3).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;

    fn tenant(number: usize) -> Tenant {
        Tenant::new(&format!("team-{number}")).unwrap()
    }

    fn covers(feed: &Feed, tenant: &Tenant, labels: &[(&str, &str)]) -> bool {
        feed.series(tenant, FeedKind::Samples).any(|series| series.covers(labels))
    }

    #[test]
    fn tenant_with_too_many_services_costs_the_others_nothing() {
        let mut feed = Feed::default();
        for (number, services) in [(0, 1500), (1, 1400), (2, 3)] {
            for service in 0..services {
                let labels =
                    [("region", "eu"), (Feed::SERVICE, &format!("a-service-{service:07}"))];
                feed.add(&tenant(number), FeedKind::Samples, &labels);
            }
        }
        feed.limit();
        let covered = |labels| [0, 1, 2, 3].map(|number| covers(&feed, &tenant(number), labels));
        assert_eq!(covered(&[("region", "eu"), (Feed::SERVICE, "x")]), [true, false, false, false]);
        assert_eq!(covered(&[("region", "us"), (Feed::SERVICE, "x")]), [false; 4]);
    }

    #[test]
    fn too_many_tenants_become_any_tenant() {
        let mut feed = Feed::default();
        for number in 0..5000 {
            feed.add(&tenant(number), FeedKind::Samples, &[("region", "eu")]);
        }
        feed.limit();
        let feed = Feed::decode(&feed.encode()).unwrap();
        let covered =
            ["eu", "us"].map(|region| covers(&feed, &tenant(9999), &[("region", region)]));
        assert_eq!(covered, [true, false]);
    }

    proptest! {
        #[test]
        fn feed_covers_all_series_of_its_reports_within_its_size(
            reports in vec(vec((0..20usize, btree_map("[a-e]", "[a-z]{1,2}|x{900}[a-z]", 0..5)), 0..60), 1..4),
        ) {
            let pairs = |labels| pairs_of(labels).collect::<Vec<_>>();
            let mut stored = Feed::default();
            for series in &reports {
                let mut report = Feed::default();
                for (number, labels) in series {
                    report.add(&tenant(*number), FeedKind::Samples, &pairs(labels));
                }
                report.limit();
                stored.merge(&Feed::decode(&report.encode()).unwrap());
            }
            prop_assert_eq!(&Feed::decode(&stored.encode()).unwrap(), &stored);
            for (number, labels) in reports.iter().flatten() {
                prop_assert!(covers(&stored, &tenant(*number), &pairs(labels)));
            }
        }
    }

    fn pairs_of(labels: &BTreeMap<String, String>) -> impl Iterator<Item = (&str, &str)> {
        labels.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}
