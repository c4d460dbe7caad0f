//! The forecast of the day on which a disk is full.
//!
//! It does not extrapolate the free space, which logs and compaction move up and down, and which
//! says nothing about retention. It takes the size of each stored day, assumes that every coming
//! day is like the mean of the last week, and lets each day expire when its retention says so. A
//! store whose new days are as large as those that expire therefore never fills its disk.

use std::collections::BTreeMap;

use tributary_metadata::RetentionPolicy;
use tributary_model::Duration;
use tributary_store::DayBytes;
use tributary_time::Millis;

/// The number of finished days whose mean is assumed for each coming day. A week has weekdays and
/// a weekend.
const TYPICAL_DAYS: i64 = 7;
/// When the forecast looks for a tenant's first day of data, it skips days that are this many times
/// smaller than the largest recent day, since they hold only stray data.
const STRAY_RATIO: u64 = 100;
/// The days for which expired hourly rollups may stay on disk, until their whole month has expired.
const REST_OF_MONTH_DAYS: i64 = 30;
/// How many days the forecast looks ahead.
const HORIZON_DAYS: i64 = 3660;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Forecast {
    /// The core has no finished day of data yet.
    #[default]
    Unknown,
    /// Retention frees space in time, or the disk lasts for more than ten years.
    Never,
    /// The disk fills on the day that is this many days after today.
    FullInDays(u32),
}

/// What a core stores of a tenant.
pub(super) struct TenantData {
    /// The retention policy that is in effect for the tenant.
    pub(super) retention: RetentionPolicy,
    /// The bytes of each day, by the days since 1970.
    pub(super) days: BTreeMap<i64, DayBytes>,
}

/// By how many bytes the stored data changes on each day, from today on.
struct Changes {
    today: i64,
    bytes: Vec<i128>,
}

/// Forecasts the day on which the stored data has grown by more than `available_bytes`.
pub(super) fn forecast(tenants: &[TenantData], today: i64, available_bytes: u64) -> Forecast {
    let total_bytes =
        |day: &DayBytes| day.raw + day.minutes + day.hours + day.exemplars + day.samples;
    if tenants.iter().all(|tenant| tenant.first_day_before(today, total_bytes).is_none()) {
        return Forecast::Unknown;
    }
    let mut changes = Changes { today, bytes: vec![0; HORIZON_DAYS as usize] };
    for tenant in tenants {
        let RetentionPolicy { raw, hours, exemplars, samples, .. } = tenant.retention;
        changes.add_kind(tenant, lifetime_days(raw), |day| day.raw);
        changes.add_kind(tenant, lifetime_days(hours) + REST_OF_MONTH_DAYS, |day| day.hours);
        changes.add_kind(tenant, lifetime_days(exemplars), |day| day.exemplars);
        changes.add_kind(tenant, lifetime_days(samples), |day| day.samples);
        changes.add_minutes(tenant);
    }
    let mut growth_bytes = 0;
    for (days, bytes) in (0..).zip(changes.bytes) {
        growth_bytes += bytes;
        if growth_bytes > i128::from(available_bytes) {
            return Forecast::FullInDays(days);
        }
    }
    Forecast::Never
}

impl Changes {
    /// Adds the growth and the expiry of one kind of a tenant's data to the forecast. The data is
    /// written on the day to which it belongs, and stays for `lifetime` days. `bytes_of` selects
    /// the kind.
    fn add_kind(&mut self, tenant: &TenantData, lifetime: i64, bytes_of: fn(&DayBytes) -> u64) {
        let today = self.today;
        let typical = tenant.mean_before(today, lifetime - 1, bytes_of);
        for (day, bytes) in tenant.days.range(..today) {
            self.add(day + lifetime, -i128::from(bytes_of(bytes)));
        }
        let so_far = i128::from(tenant.days.get(&today).map_or(0, bytes_of));
        let whole = so_far.max(typical);
        self.add(today, whole - so_far);
        self.add(today + lifetime, -whole);
        self.add_coming_days(today + 1, lifetime, typical);
    }

    /// Adds the growth and the expiry of a tenant's one-minute rollups to the forecast. They are
    /// written when the full resolution of their day expires.
    fn add_minutes(&mut self, tenant: &TenantData) {
        let today = self.today;
        let begin = lifetime_days(tenant.retention.raw);
        let end = lifetime_days(tenant.retention.minutes);
        for (day, bytes) in &tenant.days {
            self.add(day + end, -i128::from(bytes.minutes));
        }
        if end <= begin {
            return;
        }
        let first_raw = tenant.days.iter().find(|(_, bytes)| bytes.raw > 0);
        let first_raw = first_raw.map_or(today, |(day, _)| *day).min(today);
        let typical_raw = tenant.mean_before(today, begin - 1, |day| day.raw);
        // Until there are minutes, assume that they save nothing, as for rarely used label sets.
        let typical = match tenant.mean_before(first_raw, end - begin, |day| day.minutes) {
            0 => typical_raw,
            measured => measured.min(typical_raw),
        };
        self.add_coming_days(first_raw + begin, end - begin, typical);
    }

    /// Adds data to the forecast that grows by `bytes` a day from the day `first` on. The growth
    /// ends after `lifetime` days, since as much then expires each day.
    fn add_coming_days(&mut self, first: i64, lifetime: i64, bytes: i128) {
        for day in first..(first + lifetime).min(self.today + HORIZON_DAYS) {
            self.add(day, bytes);
        }
    }

    /// Adds `bytes` to the change of a day. A change for a past day counts for today.
    fn add(&mut self, day: i64, bytes: i128) {
        if let Some(change) = self.bytes.get_mut((day - self.today).max(0) as usize) {
            *change += bytes;
        }
    }
}

impl TenantData {
    /// The first day with a substantial amount of the tenant's data, among the two weeks before
    /// `end`. So neither a few late spans nor older imported history count as the beginning of the
    /// data.
    fn first_day_before(&self, end: i64, bytes_of: fn(&DayBytes) -> u64) -> Option<i64> {
        let recent = self.days.range(end - TYPICAL_DAYS..=end);
        let least = recent.map(|(_, bytes)| bytes_of(bytes)).max().unwrap_or(0) / STRAY_RATIO;
        let mut days = self.days.range(end - 2 * TYPICAL_DAYS..end);
        days.find(|(_, bytes)| bytes_of(bytes) > least).map(|(day, _)| *day)
    }

    /// The tenant's mean bytes per day over the last whole days before `end`. It uses at most a
    /// week, and at most `retained` days, since older ones have expired.
    fn mean_before(&self, end: i64, retained: i64, bytes_of: fn(&DayBytes) -> u64) -> i128 {
        let Some(oldest) = self.first_day_before(end, bytes_of) else { return 0 };
        // The data probably began in the middle of its oldest day.
        let whole_days = end - oldest - 1;
        let count = whole_days.min(retained).clamp(1, TYPICAL_DAYS);
        let days = self.days.range(end - count..end);
        days.map(|(_, bytes)| i128::from(bytes_of(bytes))).sum::<i128>() / i128::from(count)
    }
}

/// The number of days on which a day's data is on disk. Data expires at midnight, once the end of
/// its day is older than the retention.
fn lifetime_days(retention: Duration) -> i64 {
    retention.as_ms().div_ceil(Millis::DAY.as_ms() as u64) as i64 + 1
}

#[cfg(test)]
#[path = "forecast_test.rs"]
mod tests;
