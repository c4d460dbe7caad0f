//! The section `parquet_export`: where and how often span metrics are written as Parquet files.

use tributary_bucket::BucketUrl;
use tributary_model::Duration;

use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// The Parquet export: span metrics by the minute, as Parquet files. Give all cores the
    /// same section.
    pub struct ParquetExport {
        /// Where the files are written: `s3://bucket/prefix`, `gs://…`, `az://…` or
        /// `file:///folder`. If empty, nothing is exported.
        pub url: String = String::new(),
        /// A file with lines such as `AWS_ACCESS_KEY_ID=…`. If empty, credentials come from the
        /// environment or the machine's identity.
        pub credentials_file: String = String::new(),
        /// How often the days that have changed are written again.
        pub interval: Duration = Duration::minutes(60),
    }
}

impl ParquetExport {
    pub(crate) fn check(&self, checks: &mut Checks) {
        if !self.url.is_empty() && self.url.parse::<BucketUrl>().is_err() {
            checks.invalid("url", &self.url, BucketUrl::ACCEPTED);
        }
        // The shortest retention is a day, and each day must be written before it expires.
        checks.within("interval", self.interval, Duration::seconds(1)..=Duration::minutes(12 * 60));
    }
}
