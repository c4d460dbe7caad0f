//! The naive sum of what was sent, and the content of the shards in the same form.

use std::collections::BTreeMap;

use tributary_model::{DeltaSet, GroupContent};
use tributary_oracle::{Delta, Series, Tally, WindowEnd, kind_name, status_name};

use crate::any_split::sent::{Sent, SentSpan};

#[derive(Debug, Default)]
pub(crate) struct Sums {
    pub(crate) spans: Tally<Series>,
    /// The bits of each value, by tenant, series and time.
    samples: BTreeMap<(String, String, i64), u64>,
}

pub(crate) const REGION: &str = "test";

pub(crate) fn naive(sent: &Sent) -> Sums {
    let mut sums = Sums::default();
    for span in sent.spans.iter().filter(|span| span.is_admitted) {
        sums.spans.add_span(series(span), span.end_ns, duration_ns(span));
    }
    for sample in &sent.samples {
        let key = (sample.tenant.into(), sample.series.to_string(), sample.time_ms);
        sums.samples.insert(key, sample.value().to_bits());
    }
    sums
}

pub(crate) fn series(span: &SentSpan) -> Series {
    Series {
        tenant: span.tenant.into(),
        service: span.service.into(),
        span_name: span.name.into(),
        kind: kind_name(span.kind).into(),
        status: status_name(span.status).into(),
        region: REGION.into(),
    }
}

pub(crate) fn duration_ns(span: &SentSpan) -> u64 {
    span.end_ns.saturating_sub(span.start_ns)
}

impl Sums {
    pub(crate) fn from_content(content: &DeltaSet) -> Self {
        let mut sums = Sums::default();
        for (tenant, content) in &content.tenants {
            let groups = content
                .layouts
                .values()
                .flat_map(|deltas| deltas.groups.values().map(|group| (&deltas.layout, group)));
            let members = groups.filter(|(_, content)| !content.group.family.is_aggregate());
            for (layout, GroupContent { group, windows }) in members {
                let series = Series {
                    tenant: tenant.as_str().into(),
                    service: group.service.clone(),
                    span_name: group.span_name.clone(),
                    kind: group.kind.name().into(),
                    status: group.status.name().into(),
                    region: group.external.get("region").unwrap_or_default().into(),
                };
                for (end, delta) in windows {
                    *sums.spans.entry(series.clone(), WindowEnd(end.0)) =
                        Delta::from_weighted(delta.count, delta.sum, delta.durations(layout));
                }
            }
            for series in content.samples.values() {
                let job = series.labels.get("job").unwrap_or_default();
                for (time, value) in &series.points {
                    sums.samples.insert(
                        (tenant.to_string(), job.into(), time.as_ms()),
                        value.float().to_bits(),
                    );
                }
            }
        }
        sums
    }

    /// Describes the first difference from `other`, if there is one.
    pub(crate) fn differs_from(&self, other: &Sums) -> Option<String> {
        let left = &self.samples;
        let right = &other.samples;
        self.spans.differs_from(&other.spans).or_else(|| {
            let key =
                left.keys().chain(right.keys()).find(|key| left.get(key) != right.get(key))?;
            Some(format!("{key:?}: {:?} and {:?}", left.get(key), right.get(key)))
        })
    }
}
