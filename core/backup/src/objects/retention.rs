//! Decides which objects have expired and which times can be restored, without IO.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tributary_proto::ShardId;
use tributary_raft::DeletionTime;
use tributary_time::{Millis, Timestamp};

use super::names::{Dated, ManifestName, newest_until};
use crate::options::Options;

/// The cutoff times of the backup's two retention periods, as of one moment.
#[derive(Clone, Copy)]
pub(crate) struct Retention {
    /// The start of the period in which any point in time can be restored.
    pub(crate) point_in_time: Timestamp,
    /// The start of the period in which the first backup of each day can be restored.
    daily: Timestamp,
}

impl Retention {
    pub(crate) fn new(options: &Options, now: DeletionTime) -> Self {
        let ago = |period| period_start(period, now.timestamp());
        Retention { point_in_time: ago(options.point_in_time), daily: ago(options.daily) }
    }

    /// Divides the objects of one history into those that stay and those that have expired. `names`
    /// are the manifests of one shard, or the uploads of the cluster metadata or of the rule
    /// states. The newest one always stays.
    pub(crate) fn divide<N: Dated + Copy>(self, names: &[N]) -> (Vec<N>, Vec<N>) {
        let base = newest_until(names, self.point_in_time);
        let mut by_time = names.to_vec();
        by_time.sort_by_key(Dated::time);
        let mut days = BTreeSet::new();
        by_time.into_iter().partition(|name| {
            let day = day_of(name.time());
            let is_daily = days.insert(day) && day > day_of(self.daily);
            is_daily || name.time() > self.point_in_time || Some(name) == base
        })
    }

    /// The time before which no restore needs a log object.
    pub(crate) fn log_from(self, manifests: &[ManifestName]) -> Timestamp {
        by_shard(manifests)
            .values()
            .map(|names| match newest_until(names, self.point_in_time) {
                Some(base) => base.log_from,
                None => names.iter().map(|name| name.log_from).fold(Timestamp::MAX, Timestamp::min),
            })
            .min()
            .unwrap_or(Timestamp::MIN)
    }
}

/// The start of a retention period that ends at `now`.
pub(crate) fn period_start(period: Duration, now: Timestamp) -> Timestamp {
    now.saturating_sub(Millis::from_duration(period))
}

pub(crate) fn day_of(time: Timestamp) -> i64 {
    time.as_ms().div_euclid(Millis::DAY.as_ms())
}

pub(crate) fn by_shard(manifests: &[ManifestName]) -> BTreeMap<ShardId, Vec<ManifestName>> {
    let mut shards = BTreeMap::<_, Vec<_>>::new();
    for name in manifests {
        shards.entry(name.shard).or_default().push(*name);
    }
    shards
}

/// Returns the times of the daily backups: for each day, the time by which all `shards` had
/// uploaded their first tables of that day. Days that lack a shard are omitted.
pub(crate) fn daily_moments(manifests: &[ManifestName], shards: u16) -> Vec<Timestamp> {
    let mut days = BTreeMap::<_, BTreeMap<_, Timestamp>>::new();
    for name in manifests {
        let first =
            days.entry(day_of(name.time)).or_default().entry(name.shard).or_insert(Timestamp::MAX);
        *first = name.time.min(*first);
    }
    let whole = days.into_values().filter(|day| day.len() == usize::from(shards));
    whole.filter_map(|day| day.into_values().max()).collect()
}

/// The earliest time at which all shards in the backup have tables.
pub(crate) fn earliest_time(manifests: &[ManifestName]) -> Option<Timestamp> {
    by_shard(manifests).values().filter_map(|names| names.iter().map(|name| name.time).min()).max()
}

#[cfg(test)]
mod tests {
    use tributary_proto::Timeline;

    use super::*;

    fn start_of_hour(hour: i64) -> Timestamp {
        Timestamp::EPOCH + Millis::from_hours(hour)
    }

    fn manifest(timeline: u32, hour: i64) -> ManifestName {
        let time = start_of_hour(hour);
        ManifestName {
            shard: ShardId(0),
            timeline: Timeline(timeline),
            time,
            entries: 0,
            log_from: time - Millis::ONE,
        }
    }

    fn at_hour(hour: i64) -> Retention {
        let days = |days: u64| Duration::from_secs(days * 24 * 3600);
        Retention::new(
            &Options { point_in_time: days(2), daily: days(5), ..Options::default() },
            DeletionTime::for_test(start_of_hour(hour)),
        )
    }

    #[test]
    fn the_last_days_stay_whole_and_earlier_ones_keep_their_first_backup() {
        let twice_a_day: Vec<_> = (0..=20).map(|half| manifest(0, 12 * half)).collect();
        let retention = at_hour(240 + 13);
        let (kept, _) = retention.divide(&twice_a_day);
        let hours: Vec<_> =
            kept.iter().map(|name| (name.time - Timestamp::EPOCH) / Millis::HOUR).collect();
        assert_eq!(hours, [144, 168, 192, 204, 216, 228, 240]);
        assert_eq!(retention.log_from(&kept), start_of_hour(204) - Millis::ONE);
    }

    #[test]
    fn the_latest_timeline_stays_however_old_it_is() {
        let (kept, _) = at_hour(10_000).divide(&[manifest(0, 1), manifest(1, 2), manifest(0, 3)]);
        assert_eq!(kept, [manifest(1, 2)]);
    }
}
