//! The fuzz target for what a bucket holds.

use bytes::Bytes;
use tributary_proto::{ShardId, Timeline};

use crate::objects::log_object::{self, Run};
use crate::objects::log_tail::LogTail;
use crate::objects::metadata_object;
use crate::objects::names::{LogName, ManifestName, ObjectName};

const MANIFEST: &str = "manifests/00000/0-1700000000000-2-1699999400000";

/// Reads bytes as a name, as metadata, and as a log object whose checksum is right.
pub fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (LogName::parse(&text), metadata_object::decode(bytes));
    let manifest = ManifestName::parse(&text)
        .or(ManifestName::parse(MANIFEST))
        .expect("the constant is valid");
    let Ok(runs) = log_object::decode_checked(&Bytes::copy_from_slice(bytes)) else { return };
    assert_eq!(log_object::decode(&log_object::encode(&runs)).as_ref(), Some(&runs));
    let mut tail = LogTail::after(&manifest);
    let records: usize = runs.into_iter().map(|run| tail.offer(run, manifest.time_ms).len()).sum();
    assert_eq!(manifest.entries + records as u64, tail.entries);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let run = |first| Run {
        shard: ShardId(0),
        timeline: Timeline(0),
        first,
        records: vec!["entry".into(); 3],
    };
    let object = log_object::encode(&[run(4), run(1)]);
    vec![
        MANIFEST.into(),
        object[..object.len() - size_of::<u64>()].into(),
        metadata_object::encode(&Default::default(), None),
    ]
}
