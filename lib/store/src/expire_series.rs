//! The command that removes the counters of groups of which no data is retained.

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{GroupId, Tenant};

use crate::delete::ids;

/// Removes the sums of the expired months of groups without retained data. If one receives data
/// again, its counters start at zero. Labels and samples expire with their days, without a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpireSeries {
    pub tenant: Tenant,
    /// If there are none, the scan is complete: every group without data after `until_ms` has been
    /// removed.
    pub groups: Vec<GroupId>,
    /// Data that ended later is not touched. At most the start of the first month that has retained
    /// data.
    pub until_ms: i64,
    /// How many entries the shard had applied when they were found to be without data. If others
    /// came between, the command does nothing.
    pub after: Option<u64>,
}

impl ExpireSeries {
    pub(crate) fn encode(&self, w: &mut Writer) {
        w.str(self.tenant.as_str());
        w.signed(self.until_ms);
        w.varint_u64(self.after.map_or(0, |after| after + 1));
        w.varint(self.groups.len() as u64);
        self.groups.iter().for_each(|id| w.fixed(id.0.to_le_bytes()));
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let until_ms = r.signed()?;
        let after = r.varint()?.checked_sub(1);
        let groups = ids(r)?.into_iter().map(GroupId).collect();
        Ok(ExpireSeries { tenant, groups, until_ms, after })
    }
}
