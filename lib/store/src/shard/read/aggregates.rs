//! Finds aggregates, and tells a query where they cannot replace their members.
//!
//! Aggregates have index parts of their own. So a search for them reads nothing about other groups,
//! and no search for other groups, and no statistic, can come across them.

use std::collections::BTreeMap;
use std::sync::Arc;

use tributary_model::{Family, Field, Group, GroupId, METRIC_NAME, Naming, Tenant};
use tributary_selection::{MatchOp, Matcher};

use super::find::{Wanted, required_value};
use crate::definition::EncodedGroups;
use crate::delete::TimeRange;
use crate::metric_selector::MetricSelector;
use crate::run::SeriesKind;
use crate::shard::model::view::View;

impl View {
    /// Returns the aggregates of a family that may match and may have windows that end in the
    /// range. The matchers must not be on the metric name or on `le`.
    pub async fn find_aggregates(
        &self,
        tenant: &Tenant,
        family: &Family,
        matchers: &[&Matcher],
        naming: &Naming,
        range: TimeRange,
    ) -> tributary_disk::Result<BTreeMap<GroupId, Arc<Group>>> {
        self.decode(&self.find_encoded_aggregates(tenant, family, matchers, naming, range).await?)
    }

    /// Finds aggregates as [`Self::find_aggregates`] does, without decoding them.
    pub async fn find_encoded_aggregates(
        &self,
        tenant: &Tenant,
        family: &Family,
        matchers: &[&Matcher],
        naming: &Naming,
        range: TimeRange,
    ) -> tributary_disk::Result<EncodedGroups> {
        if !self.contents.get(tenant).is_some_and(|summary| summary.has_aggregates) {
            return Ok(EncodedGroups::default());
        }
        let family_matcher =
            Matcher::new(METRIC_NAME, MatchOp::Equal, family.key()).expect("it is no pattern");
        let matchers: Vec<_> = matchers.iter().copied().chain([&family_matcher]).collect();
        let wanted = Wanted {
            kind: SeriesKind::Aggregates,
            families: std::slice::from_ref(family),
            service: required_value(&matchers, &naming.service),
        };
        self.find_by_fields(tenant, wanted, |_| true, &matchers, naming, range).await
    }

    /// The range and the services of each delete that hides aggregates or their members in this
    /// shard. There, the aggregates of these services may differ from the sums of their members.
    pub fn deleted_services(
        &self,
        tenant: &Tenant,
    ) -> impl Iterator<Item = (TimeRange, &[String])> {
        let deletes = self.deletes.iter().map(|tombstone| &tombstone.delete);
        deletes
            .filter(move |delete| delete.tenant == *tenant && !delete.services.is_empty())
            .map(|delete| (delete.range, delete.services.as_slice()))
    }

    /// Returns the aggregates all of whose members match. Their members are in other shards, so
    /// that can only be told from the labels that an aggregate shares with them.
    pub(super) async fn aggregates_to_delete(
        &self,
        tenant: &Tenant,
        matchers: &[Matcher],
        naming: &Naming,
        range: TimeRange,
    ) -> tributary_disk::Result<BTreeMap<GroupId, Arc<Group>>> {
        let selector = MetricSelector::new(matchers, naming);
        let label_matchers: Vec<_> = matchers
            .iter()
            .filter(|matcher| matcher.name() != METRIC_NAME && !matcher.matches_all())
            .collect();
        let mut aggregates = BTreeMap::new();
        for members in Family::BUILT_IN {
            if let Some(family) = members.aggregate()
                && !selector.metrics(&members).is_empty()
            {
                aggregates.extend(
                    self.find_aggregates(tenant, &family, &label_matchers, naming, range).await?,
                );
            }
        }
        aggregates.retain(|_, aggregate| {
            label_matchers.iter().all(|matcher| shares_label(aggregate, matcher.name(), naming))
                && Matcher::all_match(label_matchers.iter().copied(), &naming.labels(aggregate))
        });
        Ok(aggregates)
    }
}

/// Whether a label has the same value in an aggregate as in each of its members.
fn shares_label(aggregate: &Group, label: &str, naming: &Naming) -> bool {
    let is_own_label = |(field, _): (Field<'_>, &str)| {
        !matches!(field, Field::Dimension(_)) && naming.label(field) == label
    };
    aggregate.family.keeps_label(label)
        || naming.is_job(label)
        || (!Naming::is_exported_label(label) && aggregate.fields().any(is_own_label))
}
