//! The generator's groups as the store knows them.

use anyhow::Context;
use tributary_model::{Delta, Group, GroupId, Layout, SPAN_WEIGHT, SpanKind, StatusCode, Tenant};
use tributary_time::Millis;
use tributary_traffic::series::{Shape, WINDOW_MS};
use tributary_traffic::spans;

pub(crate) struct Groups {
    pub(crate) tenant: Tenant,
    pub(crate) layout: Layout,
    /// The groups, in the generator's order.
    pub(crate) all: Vec<(GroupId, Group)>,
}

impl Groups {
    pub(crate) fn from_shape(shape: &Shape) -> anyhow::Result<Self> {
        let layout = Layout::new(Millis::from_ms(WINDOW_MS), Layout::default().bounds_ns().into())
            .context("a legal layout")?;
        let tenant = Tenant::default();
        let catalogue = shape.catalogue();
        let groups = catalogue.groups().iter().map(|group| {
            let group = named(group)?;
            anyhow::Ok((group.id(&tenant), group))
        });
        let all = groups.collect::<anyhow::Result<_>>()?;
        Ok(Groups { tenant, layout, all })
    }
}

fn named(group: &spans::Group) -> anyhow::Result<Group> {
    Ok(Group {
        service: group.service.clone(),
        span_name: group.name.clone(),
        kind: SpanKind::from_number(group.kind as i32).context("a kind of OTLP")?,
        status: StatusCode::from_number(group.status as i32).context("a status of OTLP")?,
        ..Group::default()
    })
}

pub(crate) fn weighed(delta: tributary_oracle::Delta) -> Delta {
    Delta {
        count: delta.count * SPAN_WEIGHT,
        spans: delta.count,
        sum: delta.sum_us * u128::from(SPAN_WEIGHT),
        buckets: (0..)
            .zip(delta.buckets)
            .filter(|(_, calls)| *calls > 0)
            .map(|(bucket, calls)| (bucket, calls * SPAN_WEIGHT))
            .collect(),
    }
}
