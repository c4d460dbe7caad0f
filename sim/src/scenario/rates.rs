//! The final check of rates before and after some deletes.

use tributary_model::{Naming, Tenant};
use tributary_oracle::Series;
use tributary_selection::{MatchOp, Matcher};
use tributary_store::{DeleteId, DeleteRequest, StoreHandle, TimeRange};
use tributary_time::{Millis, Timestamp};

use super::world::World;
use crate::invariants::{self, AllowedLosses, ExpectedRates, Violation};
use crate::oracle::{CROWDED, Tally, WINDOW, call_name};
use crate::random::{between, one_of};

const TENANTS: [&str; 3] = ["default", "shop", CROWDED];

impl World {
    /// Checks the rates, deletes some data, and checks them again. So it has to come after all
    /// other checks of the counts.
    pub(super) async fn check_rates(
        &self,
        stores: &[StoreHandle],
        exact: &Tally,
        allowed_losses: &AllowedLosses,
        complete_to: Timestamp,
    ) -> Result<(), Violation> {
        let regions: Vec<_> =
            self.regions().filter(|region| allowed_losses.is_intact(region)).collect();
        let mut expected = ExpectedRates::new(exact, &regions, complete_to);
        self.ask_for_rates(&expected).await?;

        self.is_deleting.set(true);
        // The range ends inside a window, so that it never ends with a day of the index.
        let to = complete_to - between(0..15) as i64 * WINDOW + Millis::ONE;
        let from = to - one_of([WINDOW, Millis::from_secs(45), Millis::from_secs(1000)]);
        let range = TimeRange { from, to };
        let render_call = call_name("render", "");
        let is_render = |series: &Series| {
            series.span_name == "render" || series.span_name.starts_with(&render_call)
        };
        for (tenant, range) in [("default", range), ("shop", TimeRange::ALL)] {
            self.delete(tenant, "span_name", "render", range).await;
            expected.delete(|series| series.tenant == tenant && is_render(series), range);
        }
        self.delete(CROWDED, "service_name", "cart", range).await;
        expected.delete(|series| series.tenant == CROWDED && series.service == "cart", range);
        invariants::replicas_are_alike(stores).await?;
        self.ask_for_rates(&expected).await
    }

    async fn ask_for_rates(&self, expected: &ExpectedRates) -> Result<(), Violation> {
        for tenant in TENANTS {
            let source = one_of(self.cores.in_use()).handle().series;
            Box::pin(invariants::rates_are_exact(source, expected, tenant)).await?;
        }
        Ok(())
    }

    async fn delete(&self, tenant: &str, label: &str, value: &str, range: TimeRange) {
        self.trace.event(format_args!("{tenant}: {label}={value} is deleted in {range:?}"));
        let matchers = vec![Matcher::new(label, MatchOp::Equal, value).expect("it is no pattern")];
        let request = DeleteRequest {
            id: DeleteId(between(0..u64::MAX).into()),
            tenant: Tenant::new(tenant).expect("a valid name"),
            groups: Some(matchers.clone()),
            naming: Naming::default(),
            series: matchers,
            range,
        };
        self.cores
            .retry(|core| {
                let request = request.clone();
                async move { core.cluster.store().delete(request).await }
            })
            .await;
    }
}
