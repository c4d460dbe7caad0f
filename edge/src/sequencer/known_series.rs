//! The stored series whose labels each shard has got from this producer, by day. Batches name these
//! series by their ids (decision 0084).
//!
//! Labels are left out only while the shard has confirmed all earlier batches. Forgetting a series
//! is always safe, since its labels are then sent again.

use std::time::Duration;

use hashbrown::HashTable;
use tributary_model::{SampleRow, day_of};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::delivery::outbox::Confirmation;

/// How often the edge forgets which series' labels a shard has, so that series that have ended take
/// no memory. The labels of the other series are then sent once more.
const FORGET_EVERY: Duration = Duration::from_secs(3600);
/// The memory that one remembered series takes at worst, in bytes: its hash in a hash table that
/// has just doubled.
const HASH_BYTES: usize = 21;

pub(super) struct KnownSeries {
    seed: u64,
    /// The maximum number of remembered pairs of a series and a day, over all shards. Further
    /// series are always sent with their labels, and do not evict others.
    max_series: usize,
    shards: Vec<ShardSeries>,
}

struct ShardSeries {
    /// A hash of each combination of tenant, series and day whose labels were sent to the shard.
    /// The seed is secret, so a client cannot make two of them collide.
    hashes: HashTable<u64>,
    /// True if the shard has confirmed all earlier batches, and so has the labels of all series in
    /// `hashes`.
    is_confirmed: bool,
    /// The edge's running time at which `hashes` is cleared next.
    forget_at: Duration,
}

impl KnownSeries {
    pub(super) fn new(seed: u64, limit_bytes: usize) -> Self {
        KnownSeries { seed, max_series: limit_bytes / HASH_BYTES, shards: Vec::new() }
    }

    /// Decides for each shard whether the next flush may omit the labels that it was sent before,
    /// and forgets them if the shard may lack some or `FORGET_EVERY` has passed. The batches of all
    /// earlier flushes must be in the outbox. `running` is the edge's running time, and
    /// `confirmations` has an element for each shard.
    pub(super) fn begin_flush(
        &mut self,
        running: Duration,
        confirmations: impl ExactSizeIterator<Item = Confirmation>,
    ) {
        let count = confirmations.len() as u32;
        if self.shards.is_empty() {
            // The shards forget at different times, so that they do not get all labels at once.
            self.shards.extend((0..count).map(|shard| ShardSeries {
                hashes: HashTable::new(),
                is_confirmed: false,
                forget_at: running + FORGET_EVERY + FORGET_EVERY * shard / count,
            }));
        }
        for (shard, confirmation) in self.shards.iter_mut().zip(confirmations) {
            shard.is_confirmed = confirmation == Confirmation::Complete;
            if running >= shard.forget_at {
                shard.forget_at = running + FORGET_EVERY;
                shard.forget();
            } else if confirmation == Confirmation::Doubtful {
                shard.forget();
            }
        }
    }

    /// Returns whether the shard already has the labels for these samples, and remembers the series
    /// if not. After `false` the flush must send the labels, even if a later call for the same
    /// series returns true.
    pub(super) fn check_and_add(&mut self, row: &SampleRow<'_>) -> bool {
        let mut days = row.points.iter().map(|(time, _)| day_of(*time));
        let Some(day) = days.next() else { return false };
        if days.any(|other| other != day) {
            return false;
        }
        let seed = xxh3_64_with_seed(row.tenant.as_str().as_bytes(), self.seed);
        let key = [row.id.0 as u64, (row.id.0 >> 64) as u64, day as u64].map(u64::to_le_bytes);
        let hash = xxh3_64_with_seed(key.as_flattened(), seed);

        let count = self.shards.len();
        let shard = &mut self.shards[usize::from(row.id.shard(count as u16))];
        if shard.hashes.find(hash, |other| *other == hash).is_some() {
            return shard.is_confirmed;
        }
        if shard.hashes.len() < self.max_series / count {
            shard.hashes.insert_unique(hash, hash, |other| *other);
        }
        false
    }

    /// Forgets all series, so that their labels are sent again. It must be called if a flush was
    /// prepared and then abandoned.
    pub(super) fn forget_all(&mut self) {
        for shard in &mut self.shards {
            shard.forget();
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.hashes.allocation_size()).sum()
    }
}

impl ShardSeries {
    fn forget(&mut self) {
        self.hashes = HashTable::new();
    }
}

#[cfg(test)]
mod tests {
    use tributary_model::{Point, SeriesId, Tenant};
    use tributary_time::{Millis, Timestamp};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const LIMIT_BYTES: usize = 1 << 20;

    /// Checks a series of the first shard.
    fn check(known: &mut KnownSeries, tenant: &str, id: u128, times: &[i64]) -> bool {
        let points: Vec<Point> =
            times.iter().map(|ms| (Timestamp::from_ms(*ms), 1.0.into())).collect();
        let tenant = &Tenant::new(tenant).unwrap();
        let id = SeriesId(id);
        known.check_and_add(&SampleRow {
            tenant,
            id,
            labels: &[],
            points: &points,
            is_known: false,
        })
    }

    #[test]
    fn a_series_is_known_for_its_tenant_and_its_day() {
        let mut known = KnownSeries::new(1, LIMIT_BYTES);
        known.begin_flush(SECOND, [Confirmation::Complete].into_iter());
        let midnight = Millis::DAY.as_ms();
        assert!(!check(&mut known, "a", 1, &[1]));
        assert!(check(&mut known, "a", 1, &[2, midnight]));
        assert!(!check(&mut known, "a", 1, &[2, midnight + 1]));
        assert!(!check(&mut known, "a", 1, &[midnight + 1]));
        assert!(!check(&mut known, "a", 2, &[1]));
        assert!(!check(&mut known, "b", 1, &[1]));
    }

    #[test]
    fn labels_are_sent_while_batches_wait_after_a_doubt_and_every_hour() {
        let mut known = KnownSeries::new(1, LIMIT_BYTES);
        let script = [
            (SECOND, Confirmation::Complete, false),
            (SECOND, Confirmation::Pending, false),
            (SECOND, Confirmation::Complete, true),
            (SECOND, Confirmation::Doubtful, false),
            (FORGET_EVERY, Confirmation::Complete, true),
            (FORGET_EVERY + SECOND, Confirmation::Complete, false),
            (FORGET_EVERY + SECOND, Confirmation::Complete, true),
        ];
        for (step, (running, confirmation, expected)) in script.into_iter().enumerate() {
            known.begin_flush(running, [confirmation].into_iter());
            assert_eq!(check(&mut known, "a", 1, &[1]), expected, "step {step}");
        }
        known.forget_all();
        assert!(!check(&mut known, "a", 1, &[1]));
    }

    #[test]
    fn series_beyond_the_limit_keep_their_labels_and_displace_no_others() {
        let mut known = KnownSeries::new(1, LIMIT_BYTES);
        let shards = 64;
        let capacity = LIMIT_BYTES / HASH_BYTES / shards;
        for expected in [0, capacity, capacity] {
            known.begin_flush(SECOND, std::iter::repeat_n(Confirmation::Complete, shards));
            let ids = 0..2 * capacity as u128;
            assert_eq!(ids.filter(|id| check(&mut known, "a", *id, &[1])).count(), expected);
            assert!(known.bytes() <= LIMIT_BYTES / shards);
        }
    }
}
