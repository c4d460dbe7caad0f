//! The series of several tenants as one source, in which the label `__tenant_id__` names the
//! tenant.
//!
//! Each tenant is read with a request of its own, and the result is the union of theirs. Sums,
//! minima, maxima and counts are computed for each tenant first. An average over several tenants
//! needs each series, and a quantile the fine histograms of each output.

use std::sync::Arc;

use async_trait::async_trait;
use tributary_model::{Labels, METRIC_NAME, Tenant};
use tributary_selection::{Listing, ListingSubject, Matcher};
use tributary_time::Timestamp;

use crate::source::{
    Aggregation, ExemplarSet, Grouping, LabelsRequest, ListedLabels, ScanRequest, ScanResult,
    Selection, SeriesSet, SeriesSource, SourceError,
};

const TENANT: &str = "__tenant_id__";
/// The name to which a series' own `__tenant_id__` label is moved, as in Mimir.
const ORIGINAL_TENANT: &str = "original___tenant_id__";

/// A series source that reads the series of several tenants as one, and adds the label
/// `__tenant_id__` to each. It ignores the field `tenant` of all requests.
pub struct SeveralTenants {
    pub source: Arc<dyn SeriesSource>,
    pub tenants: Vec<Tenant>,
}

#[async_trait]
impl SeriesSource for SeveralTenants {
    async fn select(&self, selection: &Selection) -> Result<SeriesSet, SourceError> {
        let mut union = SeriesSet::default();
        for own in self.selections(selection) {
            let mut found = self.source.select(&own).await?;
            for series in &mut found.series {
                add_label(&mut series.labels, &own.tenant);
            }
            union.add(found);
        }
        Ok(union)
    }

    fn announce(&self, scans: &[ScanRequest]) {
        let scans: Vec<_> = scans.iter().flat_map(|scan| self.scans(scan)).collect();
        self.source.announce(&scans);
    }

    async fn scan(&self, request: &ScanRequest) -> Result<ScanResult, SourceError> {
        let mut union = ScanResult::default();
        for own in self.scans(request) {
            let mut found = self.source.scan(&own).await?;
            for labels in found.labels_mut() {
                add_label(labels, &own.tenant);
            }
            union.add(found, &own.computation);
        }
        Ok(union)
    }

    async fn complete_to(&self, selection: &Selection) -> Result<Option<Timestamp>, SourceError> {
        let mut times = Vec::new();
        for own in self.selections(selection) {
            times.extend(self.source.complete_to(&own).await?);
        }
        Ok(times.into_iter().min())
    }

    async fn labels(&self, request: &LabelsRequest) -> Result<ListedLabels, SourceError> {
        let mut listing = Listing::new(request.subject.clone(), request.limit);
        let mut warnings = Vec::new();
        let mut infos = Vec::new();
        let lists_tenants = request.subject == ListingSubject::Values(TENANT.into());
        for selection in self.selections(&request.selection) {
            let tenant = selection.tenant.clone();
            let mut own = LabelsRequest { selection, ..request.clone() };
            if lists_tenants {
                own.subject = ListingSubject::Values(METRIC_NAME.into());
            }
            let found = self.source.labels(&own).await?;
            warnings.extend(found.warnings);
            infos.extend(found.infos);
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
        Ok(ListedLabels { listing, warnings, infos })
    }

    async fn exemplars(&self, selection: &Selection) -> Result<ExemplarSet, SourceError> {
        let mut union = ExemplarSet::default();
        for own in self.selections(selection) {
            let mut found = self.source.exemplars(&own).await?;
            for series in &mut found.series {
                add_label(&mut series.labels, &own.tenant);
            }
            union.series.extend(found.series);
            union.warnings.extend(found.warnings);
            union.infos.extend(found.infos);
        }
        Ok(union)
    }
}

impl SeveralTenants {
    /// Returns the scan for each tenant that a request selects.
    fn scans(&self, request: &ScanRequest) -> Vec<ScanRequest> {
        let whole = &request.computation;
        let shares_outputs =
            whole.aggregation.as_ref().is_some_and(|by| !by.grouping.keeps(TENANT));
        let mut own = if shares_outputs { whole.partial() } else { whole.clone() };
        if let Some(Aggregation { grouping: Grouping::By(labels), .. }) = &mut own.aggregation {
            labels.retain(|label| label != TENANT);
        }
        self.selections(&request.selection())
            .into_iter()
            .map(|Selection { tenant, matchers, .. }| ScanRequest {
                tenant,
                matchers,
                computation: own.clone(),
            })
            .collect()
    }

    /// Returns a selection for each tenant that the matchers of `__tenant_id__` allow. Each has
    /// only the other matchers.
    fn selections(&self, selection: &Selection) -> Vec<Selection> {
        let (tenant_matchers, others): (Vec<Matcher>, _) =
            selection.matchers.iter().cloned().partition(|matcher| matcher.name() == TENANT);
        self.tenants
            .iter()
            .filter(|tenant| tenant_matchers.iter().all(|matcher| matcher.matches(tenant.as_str())))
            .map(|tenant| Selection {
                tenant: tenant.clone(),
                matchers: others.clone(),
                ..*selection
            })
            .collect()
    }
}

fn add_label(labels: &mut Labels, tenant: &Tenant) {
    if let Some(own) = labels.remove(TENANT) {
        labels.set(ORIGINAL_TENANT, own);
    }
    labels.set(TENANT, tenant.as_str());
}
