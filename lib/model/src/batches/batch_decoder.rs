//! Decodes the batches of a shard one after the other, for tools and tests that stand in its place.

use std::collections::BTreeMap;

use crate::batches::delta_set::DeltaSet;
use crate::codec::DecodeError;
use crate::labels::Labels;
use crate::sample::{Point, SeriesId};
use crate::spans::window::day_of;
use crate::tenant::Tenant;

/// Remembers the labels of all series for each day on which they had samples, so that it can
/// resolve the references of later batches.
#[derive(Clone, Debug, Default)]
pub struct BatchDecoder {
    labels: BTreeMap<(Tenant, SeriesId, i64), Labels>,
}

impl BatchDecoder {
    /// Decodes the shard's next batch. Fails if a series that is named only by its id has a sample
    /// on a day for which no earlier batch had its labels.
    pub fn decode(&mut self, batch: &[u8]) -> Result<DeltaSet, DecodeError> {
        let content = DeltaSet::decode_with(batch, |tenant, id, points| {
            let labels_on_day =
                |(time, _): &Point| self.labels.get(&(tenant.clone(), id, day_of(*time))).cloned();
            points.iter().map(labels_on_day).collect::<Option<Vec<_>>>()?.pop()
        })?;
        for (tenant, tenant_content) in &content.tenants {
            for (id, series) in &tenant_content.samples {
                for time in series.points.keys() {
                    let key = (tenant.clone(), *id, day_of(*time));
                    self.labels.entry(key).or_insert_with(|| series.labels.clone());
                }
            }
        }
        Ok(content)
    }
}
