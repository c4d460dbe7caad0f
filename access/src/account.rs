//! What one tenant uses of one process.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::time::Instant;
use tributary_proto::admin::TenantUse;
use tributary_proto::{Counter, Gauge, Metric, MetricValue};
use tributary_spanmetrics::Tenant;

use crate::rate::{OverLimit, Rate};
use crate::tenant::Limits;

/// What a rate counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volume {
    Spans,
    Samples,
}

#[derive(Debug)]
pub struct Account {
    pub tenant: Tenant,
    /// The rate of each [`Volume`].
    rates: [Mutex<Rate>; 2],
    /// Requests that were refused because of a limit or a share.
    pub refused: Counter,
    pub running_queries: Gauge,
    /// The memory that the bodies of the tenant's requests hold, in bytes.
    pub body_bytes: Arc<AtomicUsize>,
}

impl Account {
    pub(crate) fn new(tenant: Tenant) -> Self {
        Account {
            tenant,
            rates: [(); 2].map(|()| Mutex::new(Rate::new(Instant::now()))),
            refused: Counter::default(),
            running_queries: Gauge::default(),
            body_bytes: Arc::default(),
        }
    }

    /// Checks that the tenant is not above its rate.
    pub fn admit(&self, volume: Volume, limits: Limits) -> Result<(), OverLimit> {
        let (limit, what) = match volume {
            Volume::Spans => (limits.spans_per_second, "spans"),
            Volume::Samples => (limits.samples_per_second, "samples"),
        };
        let Some(wait_s) = self.rate(volume).wait_s(limit, Instant::now()) else { return Ok(()) };
        let limit = limit.unwrap_or_default();
        Err(self.refuse(&format!("sends more than its limit of {limit} {what} a second"), wait_s))
    }

    /// Counts a refusal. `what` continues the sentence "the tenant NAME …".
    pub fn refuse(&self, what: &str, retry_after_s: u64) -> OverLimit {
        self.refused.add(1);
        OverLimit { what: format!("the tenant {} {what}", self.tenant), retry_after_s }
    }

    pub fn add(&self, volume: Volume, amount: u64) {
        self.rate(volume).add(amount);
    }

    pub(crate) fn current_use(&self) -> TenantUse {
        let now = Instant::now();
        TenantUse {
            spans_per_second: self.rate(Volume::Spans).per_second(now),
            samples_per_second: self.rate(Volume::Samples).per_second(now),
            running_queries: self.running_queries.get(),
        }
    }

    pub(crate) fn collect(&self) -> [Metric; 4] {
        let labels = [("tenant", self.tenant.as_str())];
        let total = |volume, name, help| Metric {
            name,
            help,
            labels: vec![("tenant", self.tenant.to_string())],
            value: MetricValue::Counter(self.rate(volume).total as f64),
        };
        [
            total(Volume::Spans, "tributary_tenant_spans_total", "Spans that a tenant has sent."),
            total(
                Volume::Samples,
                "tributary_tenant_samples_total",
                "Samples that a tenant has sent by remote write.",
            ),
            self.refused.labelled(
                "tributary_tenant_requests_refused_total",
                "Requests that were refused because a tenant was above a limit or its share.",
                &labels,
            ),
            self.running_queries.labelled(
                "tributary_tenant_running_queries",
                "Queries of a tenant that are running.",
                &labels,
            ),
        ]
    }

    fn rate(&self, volume: Volume) -> MutexGuard<'_, Rate> {
        self.rates[volume as usize].lock().expect("nothing panics while it is held")
    }
}
