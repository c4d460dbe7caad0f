//! Checks single rows for damage.

use tributary_journal::disk::ColumnFamilyId;
use tributary_model::codec::DecodeError;

use super::blocks::BlockKey;
use super::dictionary::Definition;
use super::exemplars::ExemplarKey;
use super::index::PartKey;
use super::recent::RecentRows;
use super::samples::SampleKey;
use super::totals::MonthKey;
use super::{Damaged, envelope};

/// Checks the checksum of the value and the form of the key. The value is decoded only in the
/// dictionary, where it must match the key.
pub(crate) fn check(family: ColumnFamilyId, key: &[u8], value: &[u8]) -> Result<(), Damaged> {
    envelope::check(value)?;
    let is_known = match family {
        // A shard reads and checks all these rows when it opens.
        super::COMMIT => true,
        super::DICTIONARY => return Definition::decode(key, value).map(drop),
        super::RECENT => RecentRows::decode(key).is_some(),
        super::BLOCKS | super::ROLLUPS => BlockKey::decode(key).is_some(),
        super::TOTALS => MonthKey::decode(key).is_some() || BlockKey::decode_prefix(key).is_some(),
        super::SAMPLES => SampleKey::decode(key).is_some(),
        super::EXEMPLARS => ExemplarKey::decode(key).is_some(),
        super::INDEX => PartKey::decode(key).is_some(),
        _ => false,
    };
    if is_known { Ok(()) } else { Err(DecodeError::Bad("key").into()) }
}
