//! The section `backup`: where the cores upload their data, and for how long it stays there.

use tributary_bucket::BucketUrl;
use tributary_model::Duration;

use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// The continuous backup in object storage.
    pub struct Backup {
        /// Where the backup goes: `s3://bucket/prefix`, `gs://bucket/prefix`,
        /// `az://container/prefix` or `file:///folder`. The parameters `endpoint`, `region` (S3)
        /// and `account` (Azure) may follow. If empty, there is no backup.
        pub url: String = String::new(),
        /// A file with the key that encrypts the cluster metadata: at least 32 random characters.
        /// If empty, the key is taken from the variable TRIBUTARY_BACKUP_KEY. Without this key, the
        /// backup cannot be restored. To replace it, put a new key on a line above it.
        pub encryption_key_file: String = String::new(),
        /// A file with lines such as `AWS_ACCESS_KEY_ID=…`. If empty, the environment or the
        /// machine's identity is used.
        pub credentials_file: String = String::new(),
        /// Any moment of this last period can be restored.
        pub point_in_time: Duration = Duration::days(7),
        /// One moment of each day of this last period can be restored.
        pub daily: Duration = Duration::days(90),
        /// The time between two uploads of the log.
        pub interval: Duration = Duration::seconds(10),
    }
}

impl Backup {
    pub(crate) fn check(&self, checks: &mut Checks) {
        if !self.url.is_empty() && self.url.parse::<BucketUrl>().is_err() {
            // The text may have a password.
            checks.invalid("url", "not shown", BucketUrl::ACCEPTED);
        }
        checks.within("point_in_time", self.point_in_time, Duration::days(1)..=Duration::days(90));
        checks.within("daily", self.daily, Duration::ZERO..=Duration::days(3660));
        checks.within("interval", self.interval, Duration::seconds(1)..=Duration::minutes(1));
    }
}
