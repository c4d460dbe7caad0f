//! The command that removes groups and series of which no data is retained.

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{GroupId, SeriesId, Tenant};

use crate::delete::ids;

/// Removes groups and series without retained data from the dictionary, along with their counter
/// sums. If one receives data again, its counters start at zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpireSeries {
    pub tenant: Tenant,
    /// If `groups` and `series` are both empty, the scan is complete: every series without data up
    /// to `until_ms` has been removed.
    pub groups: Vec<GroupId>,
    pub series: Vec<SeriesId>,
    /// Data that ended later is not touched. At most the start of the first month that has retained
    /// data.
    pub until_ms: i64,
    /// How many entries the shard had applied when they were found to be without data. If others
    /// came between, the command does nothing.
    pub after: Option<u64>,
}

impl ExpireSeries {
    pub(crate) fn series_refs(&self) -> usize {
        self.groups.len() + self.series.len()
    }

    pub(crate) fn encode(&self, w: &mut Writer) {
        w.str(self.tenant.as_str());
        w.signed(self.until_ms);
        w.varint_u64(self.after.map_or(0, |after| after + 1));
        w.varint(self.groups.len() as u64);
        self.groups.iter().for_each(|id| w.fixed(id.0.to_le_bytes()));
        w.varint(self.series.len() as u64);
        self.series.iter().for_each(|id| w.fixed(id.0.to_le_bytes()));
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let until_ms = r.signed()?;
        let after = r.varint()?.checked_sub(1);
        let groups = ids(r)?.into_iter().map(GroupId).collect();
        let series = ids(r)?.into_iter().map(SeriesId).collect();
        Ok(ExpireSeries { tenant, groups, series, until_ms, after })
    }
}
