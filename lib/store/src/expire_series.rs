//! The command that removes the counters of groups of which no data is retained.

use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{GroupId, Tenant};
use tributary_time::Timestamp;

use crate::delete::ids;
use crate::family::read_time;

/// The command that removes groups without retained data, by deleting the sums of their expired
/// months. If such a group receives data again, its counters start at zero. Labels and samples
/// expire with their days, without a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpireSeries {
    pub tenant: Tenant,
    /// The groups to remove. An empty list says that the scan is complete: every group without data
    /// after `until` has been removed.
    pub groups: Vec<GroupId>,
    /// The time up to which data is removed. It is at most the start of the first month that has
    /// retained data.
    pub until: Timestamp,
    /// The number of log entries that the shard had applied when the scan found the groups without
    /// data. If it has applied more entries since, the command does nothing.
    pub after: Option<u64>,
}

impl ExpireSeries {
    pub(crate) fn encode(&self, w: &mut Writer) {
        w.str(self.tenant.as_str());
        w.signed(self.until.as_ms());
        w.varint_u64(self.after.map_or(0, |after| after + 1));
        w.varint(self.groups.len() as u64);
        for id in &self.groups {
            w.fixed(id.0.to_le_bytes());
        }
    }

    pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let tenant = Tenant::new(r.str()?).map_err(|_| DecodeError::Bad("tenant"))?;
        let until = read_time(r)?;
        let after = r.varint()?.checked_sub(1);
        let groups = ids(r)?.into_iter().map(GroupId).collect();
        Ok(ExpireSeries { tenant, groups, until, after })
    }
}
