//! The files in an edge's data folder that outlive its local copy.
//!
//! A file that is damaged counts as missing, and one that cannot be written is tried again at the
//! next change. The copy goes on with what it has in memory.

use prost::Message;
use tracing::warn;
use tributary_disk::Files;
use tributary_proto::link::CopyRules;
use tributary_rules::Takeover;
use tributary_time::Timestamp;

const STATE_FILE: &str = "LOCAL_COPY";
const RULES_FILE: &str = "LOCAL_COPY_RULES";

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct SavedState {
    /// The number of the cluster's first delete request that the local copy has not applied yet. It
    /// is `None` for a new copy.
    #[prost(uint64, optional, tag = 1)]
    pub(super) next_delete: Option<u64>,
    #[prost(int64, tag = 2)]
    pub(super) takeover_from_ms: i64,
    #[prost(int64, tag = 3)]
    pub(super) takeover_until_ms: i64,
}

impl SavedState {
    pub(super) async fn load(files: &dyn Files) -> Self {
        load(files, STATE_FILE).await
    }

    pub(super) async fn save(self, files: &dyn Files) {
        save(files, STATE_FILE, &self).await;
    }

    pub(super) fn takeover(self) -> Takeover {
        Takeover {
            from: Timestamp::from_ms(self.takeover_from_ms),
            until: Timestamp::from_ms(self.takeover_until_ms),
        }
    }
}

pub(super) async fn load_rules(files: &dyn Files) -> CopyRules {
    load(files, RULES_FILE).await
}

pub(super) async fn save_rules(files: &dyn Files, rules: &CopyRules) {
    save(files, RULES_FILE, rules).await;
}

async fn load<T: Message + Default>(files: &dyn Files, file: &str) -> T {
    let stored = files.read(file).await.ok().flatten().unwrap_or_default();
    T::decode(stored)
        .inspect_err(|error| warn!(file, %error, "a file is damaged"))
        .unwrap_or_default()
}

async fn save(files: &dyn Files, file: &str, content: &impl Message) {
    if let Err(error) = files.replace(file, content.encode_to_vec().into()).await {
        warn!(file, %error, "a file of the local copy cannot be saved");
    }
}
