//! Uploads the cluster metadata and the states of rules. The leader of the cluster metadata does
//! so.

use std::sync::Arc;
use std::time::Duration;

use tributary_access::stored::Stored;
use tributary_metadata::{BackupChange, ClusterMetadata, RuleStates};
use tributary_time::{Millis, Timestamp};
use tributary_tls::pki::certificate_fingerprint;

use super::uploader::Uploader;
use crate::error::Result;
use crate::objects::metadata_object;
use crate::objects::names::{METADATA, RULES, StateName};
use crate::objects::retention::day_of;

/// How often the cluster metadata is checked for changes to upload. It is short, since the edges
/// cannot make up for a change that is lost.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The minimum interval between uploads for changes that users can cause: sign-outs and the audit
/// records of tenants. Without it, any user could fill the bucket.
const USER_CHANGES_EVERY: Millis = Millis::from_mins(5);

/// The interval between two uploads of the rule states, as a multiple of the log's upload interval.
/// After a restore, the rules catch up from there.
const RULES_EVERY: u32 = 6;

#[derive(Default)]
pub(crate) struct MetadataUploads {
    metadata: Option<Arc<ClusterMetadata>>,
    /// The cluster's `tables_round` at the last upload of the metadata. It rises with each request
    /// to upload all tables, which also makes the metadata due.
    tables_round: u64,
    uploaded_rules: Option<Arc<RuleStates>>,
    /// The snapshot of the rule states that is uploaded next, and the time at which it was taken.
    next_rules: Option<(Arc<RuleStates>, Timestamp)>,
}

impl MetadataUploads {
    /// Uploads the cluster metadata and the rule states if they are due and this core leads the
    /// metadata. Returns the delay until the next round.
    pub(crate) async fn round(&mut self, uploader: &Uploader) -> Result<Duration> {
        check_key(uploader).await?;
        if uploader.cluster.leads_metadata() {
            self.upload_metadata(uploader).await?;
            self.upload_rules(uploader).await?;
        } else {
            *self = MetadataUploads::default();
        }
        Ok(LOOK_EVERY)
    }

    /// Uploads the cluster metadata if it has changed. It is also uploaded whenever all tables are:
    /// at the beginning of each day, and on request.
    async fn upload_metadata(&mut self, uploader: &Uploader) -> Result<()> {
        let Uploader { cluster, bucket, identity, .. } = uploader;
        let state = cluster.metadata();
        let is_recent = uploader.now() < state.backup.metadata_uploaded + USER_CHANGES_EVERY;
        let is_current = |uploaded: &ClusterMetadata| {
            let is_same = uploaded.audit == state.audit;
            uploaded.for_backup() == state.for_backup() && (is_recent || is_same)
        };
        let key = bucket.keys.first();
        if state.backup.key != key.fingerprint {
            self.uploaded_rules = None;
        } else if self.metadata.as_deref().is_some_and(is_current)
            && state.backup.ca == identity.as_ref().map(|identity| identity.trusted_cas().current)
            && self.tables_round == state.backup.tables_round
            && day_of(state.backup.metadata_uploaded) >= day_of(uploader.now())
        {
            return Ok(());
        }
        let id = uploader.connect().await?;
        // This comes first, since a restore cannot go on from a CA that its metadata does not know.
        let ca = identity.as_ref().map(|identity| identity.issuer());
        // With the progress of the backup, the object also shows how far the log has to reach.
        let metadata = cluster.latest_metadata().await?;
        // The name has to come after that of the last upload, even if that core's clock was ahead.
        let time = uploader.now().max(cluster.metadata().backup.metadata_uploaded + Millis::ONE);
        let name = StateName { folder: METADATA, generation: metadata.membership.generation, time };
        bucket.put_state(name, &key, metadata_object::encode(&metadata, ca.as_ref())).await?;
        let ca = ca.and_then(|ca| certificate_fingerprint(&ca.certificate));
        let uploaded = BackupChange::MetadataUploaded { ca, key: key.fingerprint, now: time };
        uploader.confirm(id, uploaded).await?;
        self.metadata = Some(metadata);
        self.tables_round = state.backup.tables_round;
        Ok(())
    }

    /// Uploads the states of rules when they are due, but only once the shards' backups have the
    /// samples that the rules had recorded by then. Otherwise the restored rules would not evaluate
    /// the timestamps again whose samples are lost.
    async fn upload_rules(&mut self, uploader: &Uploader) -> Result<()> {
        let cluster = &uploader.cluster;
        let state = uploader.cluster.metadata();
        let time = uploader.now();
        let (rules, taken) =
            self.next_rules.get_or_insert_with(|| (cluster.rule_states(), time)).clone();
        let every = Millis::from_duration(RULES_EVERY * uploader.options.every);
        let is_due = self.uploaded_rules.is_none() || time - taken >= every;
        if !is_due || state.backup.complete_until(&state.membership) < Some(taken) {
            return Ok(());
        }
        if self.uploaded_rules.as_ref() != Some(&rules) {
            let name = StateName { folder: RULES, generation: state.membership.generation, time };
            uploader
                .bucket
                .put_state(name, &uploader.bucket.keys.first(), rules.encode().into())
                .await?;
        }
        self.uploaded_rules = Some(rules);
        self.next_rules = None;
        Ok(())
    }
}

/// Fails unless this core has the key of the latest upload. So a core with a wrong or an outdated
/// key cannot change the key of the backup.
async fn check_key(uploader: &Uploader) -> Result<()> {
    let check = || match uploader.cluster.metadata().backup.key.as_str() {
        "" => Ok(()),
        in_use => uploader.bucket.keys.find(in_use).map(drop),
    };
    if check().is_err() {
        // The backup at a new URL may have any key.
        uploader.connect().await?;
    }
    check()
}
