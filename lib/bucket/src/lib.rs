//! Opens a bucket by its URL: `s3://`, `gs://`, `az://` or `file://`.
//!
//! The parameters of a URL say where the bucket is, as in
//! `s3://metrics/prod?endpoint=http://minio:9000`. A URL holds no secrets, since it appears in logs
//! and in the cluster status. Credentials come from the usual variables of each cloud, which are
//! read from the environment and from a file. Without any, the machine's identity is used.

mod bucket_url;
mod error;
mod open;

pub use bucket_url::BucketUrl;
pub use error::OpenError;
