//! The series of several tenants as one source, in which the label `__tenant_id__` names the tenant.
//!
//! Each tenant is read with a request of its own. Sums, minima and maxima are computed for each
//! tenant first, so they cost what they would cost in one query for each.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use tributary_model::{Labels, METRIC_NAME, Tenant};
use tributary_store::{Listing, ListingSubject, Matcher};

use crate::fine::{HistogramSeries, Statistic};
use crate::source::{
    AggregateOp, AggregateRequest, AggregatedSeries, Aggregation, ExemplarSet, Grouping,
    LabelsRequest, ListedLabels, SamplesRequest, Selection, SeriesSet, SeriesSource, SourceError,
};

const TENANT: &str = "__tenant_id__";
/// The name under which a series keeps such a label of its own, as in Mimir.
const ORIGINAL_TENANT: &str = "original___tenant_id__";

/// It ignores the field `tenant` of all requests.
pub struct SeveralTenants {
    pub source: Arc<dyn SeriesSource>,
    pub tenants: Vec<Tenant>,
}

#[async_trait]
impl SeriesSource for SeveralTenants {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let mut all = SeriesSet::default();
        for own in self.selections(selection) {
            add_set(&mut all, self.source.select(&own).await?, &own.tenant);
        }
        Ok(all)
    }

    async fn select_stored(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let mut all = SeriesSet::default();
        for own in self.selections(selection) {
            add_set(&mut all, self.source.select_stored(&own).await?, &own.tenant);
        }
        Ok(all)
    }

    async fn aggregate_samples(
        &self,
        request: &SamplesRequest,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        // The engine drops the names from partial results of any function.
        if request.function.is_some() && !request.drops_name() {
            return Ok(None);
        }
        let needs_aggregation = request.aggregation.is_some();
        let mut all = AggregatedSeries { needs_aggregation, ..AggregatedSeries::default() };
        for Selection { tenant, matchers, .. } in self.selections(&request.selection()) {
            let aggregation = request.aggregation.clone().and_then(partial);
            let own = SamplesRequest { tenant, matchers, aggregation, ..request.clone() };
            let Some(found) = self.source.aggregate_samples(&own).await? else { return Ok(None) };
            add_rows(&mut all, found, &own.tenant, request.steps.count());
        }
        Ok(Some(all))
    }

    fn computes(&self, request: &AggregateRequest) -> bool {
        self.requests(request).iter().all(|own| self.source.computes(own))
    }

    async fn aggregate(&self, request: &AggregateRequest) -> Result<AggregatedSeries, SourceError> {
        let needs_aggregation = request.aggregation.is_some();
        let mut all = AggregatedSeries { needs_aggregation, ..AggregatedSeries::default() };
        for own in self.requests(request) {
            let found = self.source.aggregate(&own).await?;
            add_rows(&mut all, found, &own.tenant, request.steps.count());
        }
        Ok(all)
    }

    async fn statistic(
        &self,
        request: &AggregateRequest,
        statistic: Statistic,
    ) -> Result<Option<AggregatedSeries>, SourceError> {
        let aggregation = request.aggregation.as_ref();
        if aggregation.is_some_and(|aggregation| aggregation.op != AggregateOp::Sum) {
            return Ok(None);
        }
        let mut all = AggregatedSeries::default();
        for own in self.requests(request) {
            let Some(found) = self.source.statistic(&own, statistic).await? else {
                return Ok(None);
            };
            add_rows(&mut all, found, &own.tenant, request.steps.count());
        }
        if aggregation.is_none_or(keeps_tenant) {
            return Ok(Some(all));
        }
        self.without_tenant(all, request, statistic).await.map(Some)
    }

    async fn labels(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let mut listing = Listing::new(request.subject.clone(), request.limit);
        let mut warnings = Vec::new();
        let lists_tenants = request.subject == ListingSubject::Values(TENANT.into());
        for selection in self.selections(&request.selection) {
            let tenant = selection.tenant.clone();
            let mut own = LabelsRequest { selection, ..request.clone() };
            if lists_tenants {
                own.subject = ListingSubject::Values(METRIC_NAME.into());
            }
            let found = self.source.labels(&own).await?;
            warnings.extend(found.warnings);
            if request.subject == ListingSubject::Series {
                for mut labels in found.listing.into_series() {
                    add_label(&mut labels, &tenant);
                    listing.add(&labels);
                }
            } else if !found.listing.is_empty() {
                listing.add(&Labels::from_pairs([(TENANT, tenant.as_str())]));
                if !lists_tenants {
                    listing.merge(found.listing);
                }
            }
        }
        Ok(ListedLabels { listing, warnings })
    }

    async fn exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        let mut all = ExemplarSet::default();
        for own in self.selections(selection) {
            let mut found = self.source.exemplars(&own).await?;
            found.series.iter_mut().for_each(|series| add_label(&mut series.labels, &own.tenant));
            all.series.extend(found.series);
            all.warnings.extend(found.warnings);
            all.infos.extend(found.infos);
        }
        Ok(all)
    }
}

impl SeveralTenants {
    /// A selection for each tenant that the matchers of `__tenant_id__` allow, with the others.
    fn selections(&self, selection: &Selection) -> Vec<Selection> {
        let (of_tenant, others): (Vec<Matcher>, _) =
            selection.matchers.iter().cloned().partition(|matcher| matcher.name() == TENANT);
        let is_selected = |tenant: &&Tenant| of_tenant.iter().all(|of| of.matches(tenant.as_str()));
        let own = |tenant| Selection { tenant, matchers: others.clone(), ..*selection };
        self.tenants.iter().filter(is_selected).cloned().map(own).collect()
    }

    fn requests(&self, request: &AggregateRequest) -> Vec<AggregateRequest> {
        let own = |Selection { tenant, matchers, .. }| {
            let aggregation = request.aggregation.clone().and_then(partial);
            AggregateRequest { tenant, matchers, aggregation, ..*request }
        };
        self.selections(&request.selection()).into_iter().map(own).collect()
    }

    /// Removes the tenant from the labels of quantiles. Where several tenants then have the same
    /// labels, it computes the quantile of the sum of their fine buckets.
    async fn without_tenant(
        &self,
        by_tenant: AggregatedSeries,
        request: &AggregateRequest,
        statistic: Statistic,
    ) -> Result<AggregatedSeries, SourceError> {
        let AggregatedSeries { metric, labels, values, present, mut warnings, infos, .. } =
            by_tenant;
        let mut rows = BTreeMap::<Labels, Vec<usize>>::new();
        for (row, mut labels) in labels.into_iter().enumerate() {
            labels.remove(TENANT);
            rows.entry(labels).or_default().push(row);
        }
        let mut histograms = BTreeMap::<Labels, Vec<HistogramSeries>>::new();
        if rows.values().any(|rows| rows.len() > 1) {
            for own in self.requests(request) {
                let found = self.source.fine_histograms(&own).await?;
                warnings.extend(found.warnings);
                for series in found.series {
                    histograms.entry(series.labels.clone()).or_default().push(series);
                }
            }
        }
        let steps = request.steps.count();
        let mut all = AggregatedSeries { metric, warnings, infos, ..AggregatedSeries::default() };
        for (labels, rows) in rows {
            if let [row] = rows[..] {
                all.values.extend(&values[row * steps..][..steps]);
            } else {
                let parts = histograms.remove(&labels).unwrap_or_default();
                all.values.extend(HistogramSeries::statistic_of_sum(&parts, steps, statistic));
                tokio::task::yield_now().await;
            }
            all.present
                .extend((0..steps).map(|at| rows.iter().any(|row| present[row * steps + at])));
            all.labels.push(labels);
        }
        Ok(all)
    }
}

/// The aggregation for one tenant, if applying it once more to the results of all gives the answer.
fn partial(mut aggregation: Aggregation) -> Option<Aggregation> {
    if let Grouping::By(labels) = &mut aggregation.grouping {
        labels.retain(|label| label != TENANT);
    }
    Some(aggregation).filter(|of| !matches!(of.op, AggregateOp::Avg | AggregateOp::Count))
}

fn keeps_tenant(aggregation: &Aggregation) -> bool {
    match &aggregation.grouping {
        Grouping::By(labels) => labels.iter().any(|label| label == TENANT),
        Grouping::Without(labels) => labels.iter().all(|label| label != TENANT),
    }
}

fn add_set(all: &mut SeriesSet, mut found: SeriesSet, tenant: &Tenant) {
    found.series.iter_mut().for_each(|series| add_label(&mut series.labels, tenant));
    all.series.extend(found.series);
    all.warnings.extend(found.warnings);
    all.infos.extend(found.infos);
}

fn add_rows(
    all: &mut AggregatedSeries,
    mut found: AggregatedSeries,
    tenant: &Tenant,
    steps: usize,
) {
    found.labels.iter_mut().for_each(|labels| add_label(labels, tenant));
    all.needs_aggregation |= found.needs_aggregation;
    all.metric.clone_from(&found.metric);
    all.append(found, steps);
}

fn add_label(labels: &mut Labels, tenant: &Tenant) {
    if let Some(own) = labels.remove(TENANT) {
        labels.set(ORIGINAL_TENANT, own);
    }
    labels.set(TENANT, tenant.as_str());
}
