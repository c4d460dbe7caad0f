//! The series of several operators, of which no two have the same series.

use std::fmt;

use async_trait::async_trait;
use futures::future::try_join_all;
use tributary_query::FineHistograms;
use tributary_query::pushdown::Pack;
use tributary_query::source::{Computation, ScanResult, Series, SourceError};
use tributary_selection::Listing;
use tributary_store::TimeRange;

use super::operator::Operator;
use crate::context::Context;
use crate::listing::ListRequest;

/// The most children that are read at the same time. Each may wait for other cores.
const CHILDREN_AT_ONCE: usize = 4;

pub(crate) struct Union(Vec<Box<dyn Operator>>);

impl Union {
    /// Returns the union of some operators, or the only one itself.
    pub(crate) fn boxed(mut children: Vec<Box<dyn Operator>>) -> Box<dyn Operator> {
        if children.len() == 1 { children.remove(0) } else { Box::new(Union(children)) }
    }
}

#[async_trait]
impl Operator for Union {
    fn children(&self) -> Vec<&dyn Operator> {
        self.0.iter().map(Box::as_ref).collect()
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        let mut all = Vec::new();
        let mut points = 0;
        for children in self.0.chunks(CHILDREN_AT_ONCE) {
            let reads = children.iter().map(|child| child.samples(context, range));
            for found in try_join_all(reads).await? {
                points += found.iter().map(Series::size).sum::<usize>();
                all.extend(found);
            }
            context.limits().check_points(points)?;
        }
        Ok(all)
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let mut all = request.empty_listing();
        for children in self.0.chunks(CHILDREN_AT_ONCE) {
            let reads = children.iter().map(|child| child.list(context, request));
            for found in try_join_all(reads).await? {
                all.merge(found);
            }
        }
        Ok(all)
    }

    async fn scan(
        &self,
        context: Context<'_>,
        computation: &Computation,
    ) -> Result<ScanResult, SourceError> {
        let partial = computation.partial();
        let mut all = ScanResult::default();
        for children in self.0.chunks(CHILDREN_AT_ONCE) {
            let reads = children.iter().map(|child| child.scan(context, &partial));
            for found in try_join_all(reads).await? {
                all.add(found, &partial);
            }
            context.limits().check_points(all.rows.iter().map(|rows| rows.values.len()).sum())?;
        }
        Ok(all)
    }

    async fn fine_histograms(
        &self,
        context: Context<'_>,
        computation: &Computation,
        pack: Pack,
    ) -> Result<FineHistograms, SourceError> {
        let mut all = FineHistograms { has_exact_bounds: true, ..FineHistograms::default() };
        for child in &self.0 {
            let found = child.fine_histograms(context, computation, pack).await?;
            // The bounds change only if the shards had to be opened again.
            if !all.series.is_empty() && found.bounds_ns != all.bounds_ns {
                return Err(SourceError::Lost("the bucket bounds have changed meanwhile".into()));
            }
            all.bounds_ns = found.bounds_ns;
            all.has_exact_bounds &= found.has_exact_bounds;
            for series in found.series {
                match all.series.binary_search_by(|known| known.labels.cmp(&series.labels)) {
                    Ok(index) => all.series[index].add(&series),
                    Err(index) => all.series.insert(index, series),
                }
            }
        }
        Ok(all)
    }
}

impl fmt::Display for Union {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "nothing" } else { "union" })
    }
}
