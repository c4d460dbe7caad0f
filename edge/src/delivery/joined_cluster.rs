//! The cluster to which an edge belongs, in the file `CLUSTER` of its data folder. A core has it in
//! the cluster metadata.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use bytes::Bytes;
use tributary_disk::{DiskError, ErrorKind, Files};

/// The id of a cluster: a random number that its first core generates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterId(pub [u8; 16]);

impl FromStr for ClusterId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u128::from_str_radix(text, 16).map(|id| ClusterId(id.to_be_bytes()))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinedCluster {
    pub cluster: ClusterId,
    /// The number of shards, which is fixed when the cluster is bootstrapped.
    pub shards: u16,
}

const FILE: &str = "CLUSTER";

impl JoinedCluster {
    pub async fn load(files: &dyn Files) -> tributary_disk::Result<Option<Self>> {
        let Some(text) = files.read(FILE).await? else { return Ok(None) };
        let text = String::from_utf8_lossy(&text);
        let mut words = text.split_whitespace();
        let cluster = words.next().and_then(|word| word.parse().ok());
        let shards = words.next().and_then(|word| word.parse().ok());
        let (Some(cluster), Some(shards)) = (cluster, shards) else {
            let reason = "it is damaged: restore the folder, or start with an empty one";
            return Err(DiskError::new(ErrorKind::Corrupt, FILE, "read", reason));
        };
        Ok(Some(JoinedCluster { cluster, shards }))
    }

    pub async fn save(&self, files: &dyn Files) -> tributary_disk::Result<()> {
        let text = format!("{} {}\n", self.cluster, self.shards);
        files.replace(FILE, Bytes::from(text)).await
    }
}

#[cfg(test)]
mod tests {
    use tributary_disk::memory::MemoryDisk;

    use super::*;

    #[tokio::test]
    async fn membership_is_remembered_and_damage_is_reported() {
        let disk = MemoryDisk::new();
        assert!(JoinedCluster::load(&disk).await.expect("reads").is_none());
        let joined_cluster = JoinedCluster { cluster: ClusterId([7; 16]), shards: 16 };
        joined_cluster.save(&disk).await.expect("writes");
        assert!(JoinedCluster::load(&disk).await.expect("reads") == Some(joined_cluster));
        disk.replace(FILE, Bytes::from_static(b"07")).await.expect("writes");
        assert!(JoinedCluster::load(&disk).await.is_err());
    }
}
