//! The record in the bucket of what the files of one tenant and shard hold.

use std::collections::BTreeMap;

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, Result};
use serde::{Deserialize, Serialize};
use tracing::warn;
use tributary_time::Timestamp;

use crate::day::DayCounts;

/// The record of which data one shard has already exported to a tenant's files, so that only
/// changed days are rewritten. Readers of the export do not need it. Without it, the files of all
/// retained days are written again.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The revision of each month whose files were all up to date, by the month's start.
    pub(crate) months: BTreeMap<Timestamp, (u64, u64)>,
    /// The span counts that each day had when its file was written, by the day's start.
    pub(crate) days: BTreeMap<Timestamp, DayCounts>,
}

impl Manifest {
    pub(crate) async fn load(bucket: &dyn ObjectStore, path: &Path) -> Result<Self> {
        let bytes = match bucket.get(path).await {
            Err(Error::NotFound { .. }) => return Ok(Manifest::default()),
            found => found?.bytes().await?,
        };
        Ok(serde_json::from_slice(&bytes).unwrap_or_else(|error| {
            warn!(%path, %error, "a manifest of the table is damaged, so its files are written again");
            Manifest::default()
        }))
    }

    pub(crate) async fn save(&self, bucket: &dyn ObjectStore, path: &Path) -> Result<()> {
        let json = serde_json::to_vec(self).expect("numbers can be encoded");
        bucket.put(path, json.into()).await.map(drop)
    }

    pub(crate) fn forget_days_before(&mut self, time: Timestamp) {
        self.days = self.days.split_off(&time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_does_not_change() {
        let text = r#"{"months":{"0":[1,2]},"days":{"86400000":{"visible":3,"deleted":4}}}"#;
        let decoded: Manifest = serde_json::from_str(text).unwrap();
        assert_eq!(decoded.days[&Timestamp::from_ms(86_400_000)].visible, 3);
        assert_eq!(serde_json::to_string(&decoded).unwrap(), text);
    }
}
