//! What the rules of a tenant may hold together between two evaluations (decision 0137).

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use tributary_access::{ActiveSeries, Limits};
use tributary_model::{Labels, Limit, LimitExceeded, SeriesId, Tenant};

/// Rules that hold at most this many bytes have a reserve, which is as large as the budget. So one
/// noisy rule cannot keep a rule with a few alerts from firing.
const SMALL_RULE_BYTES: usize = 8 << 10;
/// The least default of `recorded_series`. Rules on span metrics write series too, even if the
/// tenant may send only a few by remote write.
const LEAST_RECORDED_SERIES: u64 = 10_000;

/// The budget of a tenant's own rules. The default has no limits, and serves the built-in rules,
/// whose size follows from the tenant's label sets.
#[derive(Default)]
pub(crate) struct RuleBudget {
    alerts: Arc<Quota>,
    recorded: Arc<Quota>,
    series: Mutex<Option<(Limit, ActiveSeries)>>,
}

/// A number of bytes of which rules hold parts.
#[derive(Default)]
struct Quota(Mutex<QuotaState>);

#[derive(Default)]
struct QuotaState {
    limit: Option<Limit>,
    used: usize,
}

/// The bytes that one rule holds of a budget, until this is dropped.
pub(crate) struct Charge {
    quota: Arc<Quota>,
    bytes: usize,
}

impl RuleBudget {
    /// Applies a tenant's limits. `query_bytes` is the memory of one query, with which the default
    /// of `recorded_bytes` grows.
    pub(crate) fn set_limits(&self, limits: Limits, query_bytes: usize) {
        let usual_bytes = Limit::RECORDED_BYTES.allowed.max(query_bytes / 2) as u64;
        let recorded = Limit::RECORDED_BYTES.set_to(limits.recorded_bytes.or(Some(usual_bytes)));
        self.recorded.0.lock().limit = Some(recorded);
        self.alerts.0.lock().limit = Some(Limit::ALERT_BYTES.set_to(limits.alert_bytes));

        let usual_series = limits.active_series.map(|active| active.max(LEAST_RECORDED_SERIES));
        let limit = Limit::RECORDED_SERIES.set_to(limits.recorded_series.or(usual_series));
        let mut series = self.series.lock();
        let active = series.take().map(|(_, active)| active);
        *series = Some((limit, active.unwrap_or_else(|| ActiveSeries::new(Instant::now()))));
    }

    pub(crate) fn charge_for_alerts(&self) -> Charge {
        Charge { quota: Arc::clone(&self.alerts), bytes: 0 }
    }

    pub(crate) fn charge_for_series(&self) -> Charge {
        Charge { quota: Arc::clone(&self.recorded), bytes: 0 }
    }

    /// Checks that the rules have lately written a series, or that they may write one more.
    pub(crate) fn admit(&self, tenant: &Tenant, series: &Labels) -> Result<(), LimitExceeded> {
        let Some((limit, active)) = &mut *self.series.lock() else { return Ok(()) };
        active.advance_to(Instant::now());
        active.admit(SeriesId::from_labels(tenant, series), *limit).map(drop)
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Changes the charge. Only a larger one can fail, and then stays as it was.
    pub(crate) fn set(&mut self, bytes: usize) -> Result<(), LimitExceeded> {
        let mut quota = self.quota.0.lock();
        let used = (quota.used - self.bytes).saturating_add(bytes);
        let fits_reserve = |limit: &Limit| bytes <= SMALL_RULE_BYTES && used / 2 <= limit.allowed;
        if let Some(limit) = quota.limit.filter(|limit| bytes > self.bytes && !fits_reserve(limit))
        {
            limit.check(used)?;
        }
        quota.used = used;
        self.bytes = bytes;
        Ok(())
    }

    pub(crate) fn release(&mut self) {
        self.quota.0.lock().used -= std::mem::take(&mut self.bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_with_few_alerts_passes_although_another_has_the_whole_budget() {
        let budget = RuleBudget::default();
        budget.set_limits(Limits { alert_bytes: Some(100_000), ..Limits::default() }, 0);
        let mut noisy = budget.charge_for_alerts();
        let mut quiet = budget.charge_for_alerts();
        assert_eq!(noisy.set(100_000), Ok(()));
        assert_eq!(quiet.set(SMALL_RULE_BYTES), Ok(()));
        assert!(quiet.set(SMALL_RULE_BYTES + 1).is_err());
        assert_eq!(noisy.set(99_999), Ok(()));
        drop(noisy);
        assert_eq!(quiet.set(100_000), Ok(()));
    }

    #[test]
    fn many_small_rules_hold_at_most_twice_the_budget() {
        let budget = RuleBudget::default();
        budget.set_limits(Limits { alert_bytes: Some(100_000), ..Limits::default() }, 0);
        let mut charges: Vec<_> = (0..100).map(|_| budget.charge_for_alerts()).collect();
        let passed = charges.iter_mut().filter_map(|charge| charge.set(8000).ok());
        assert_eq!(passed.count(), 25);
    }
}
