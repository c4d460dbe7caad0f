//! The fuzz target for what a bucket holds.

use std::time::Duration;

use bytes::Bytes;
use tributary_proto::{ShardId, Timeline};

use crate::objects::log_object::{self, LogSection};
use crate::objects::log_tail::LogTail;
use crate::objects::metadata_object;
use crate::objects::names::{LogName, ManifestName, ObjectName, RestoreName};
use crate::objects::restore_record::RestoreRecord;

const EVERY: Duration = Duration::from_secs(10);
const MANIFEST: &str = "manifests/00000/0-1700000000000-2-1699999400000";

/// The fuzz target: parses arbitrary bytes as an object's name, as cluster metadata, as the record
/// of a restore, and as a log object whose checksum is right.
pub fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = (LogName::parse(&text), ManifestName::parse(&text), RestoreName::parse(&text));
    let _ = (metadata_object::decode(bytes), serde_json::from_slice::<RestoreRecord>(bytes));
    let _ = log_object::decode_index(bytes);
    let Ok(sections) = log_object::decode_checked(&Bytes::copy_from_slice(bytes)) else { return };
    let object = log_object::encode(&sections, EVERY);
    assert_eq!(log_object::decode(&object).as_ref(), Some(&sections));
    assert_eq!(
        log_object::decode_index(&object).map(|index| index.ranges.len()),
        Some(sections.len())
    );
    let mut tail = LogTail::new(Timeline(0), 2..6);
    let records: usize = sections.into_iter().map(|section| tail.offer(section).len()).sum();
    assert_eq!(tail.is_complete(), records == 4);
}

pub fn seeds() -> Vec<Vec<u8>> {
    let section = |first| LogSection {
        shard: ShardId(0),
        timeline: Timeline(0),
        first,
        records: vec!["entry".into(); 3],
    };
    let object = log_object::encode(&[section(4), section(1)], EVERY);
    vec![
        MANIFEST.into(),
        object[..object.len() - size_of::<u64>()].into(),
        metadata_object::encode(&Default::default(), None),
    ]
}
