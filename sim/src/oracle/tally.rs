//! Converts what a shard holds, or a batch carries, into the form in which the oracle counts.

use std::sync::Arc;

use tributary_model::{DeltaSet, GroupContent};
use tributary_oracle::{Delta, Series, WindowEnd};

pub(crate) type Tally = tributary_oracle::Tally<Arc<Series>>;

pub(crate) fn tally_of(content: &DeltaSet) -> Tally {
    let mut tally = Tally::default();
    for (tenant, content) in &content.tenants {
        let groups = content
            .layouts
            .values()
            .flat_map(|of| of.groups.values().map(|group| (&of.layout, group)));
        for (layout, GroupContent { group, windows }) in groups {
            let series = Arc::new(Series {
                tenant: tenant.as_str().into(),
                service: group.service.clone(),
                span_name: group.span_name.clone(),
                kind: group.kind.name().into(),
                status: group.status.name().into(),
                region: group.external.get("region").unwrap_or_default().into(),
            });
            for (end, delta) in windows {
                let delta = Delta::from_weighted(
                    delta.count,
                    delta.sum,
                    &delta.classic_buckets(layout, layout.bounds_ns()),
                );
                tally.add(Arc::clone(&series), WindowEnd(end.0), &delta);
            }
        }
    }
    tally
}
