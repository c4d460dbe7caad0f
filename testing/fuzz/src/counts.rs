//! The counts of a request, as the oracle expects them and as the walker found them.
//!
//! Services and dimensions are left out, because the oracle does not turn attribute values into
//! text.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use tributary_model::{DeltaSet, Family};
use tributary_oracle::{Delta, Tally, WindowEnd, kind_name, status_name};
use tributary_otlp::Config;

use crate::seeds::NOW_NS;

/// The span name, the kind and the status.
type Group = (String, &'static str, &'static str);

const MAX_NAME_BYTES: usize = 1024;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) accepted: u64,
    pub(crate) late: u64,
    pub(crate) future: u64,
    pub(crate) tally: Tally<Group>,
}

pub(crate) fn expected(request: &ExportTraceServiceRequest, config: &Config) -> Counts {
    let mut counts = Counts::default();
    let scopes = request.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
    for span in scopes.flat_map(|scope| &scope.spans) {
        let end_ns = span.end_time_unix_nano;
        if u128::from(end_ns) + config.max_span_age.as_nanos() < u128::from(NOW_NS) {
            counts.late += 1;
        } else if u128::from(end_ns) > u128::from(NOW_NS) + config.max_span_ahead.as_nanos() {
            counts.future += 1;
        } else {
            counts.accepted += 1;
            let name = span.name[..span.name.floor_char_boundary(MAX_NAME_BYTES)].to_owned();
            let status = span.status.as_ref().map(|status| status.code);
            let group = (name, kind_name(span.kind), status_name(status));
            counts.tally.add_span(group, end_ns, end_ns.saturating_sub(span.start_time_unix_nano));
        }
    }
    counts
}

pub(crate) fn tally_of(content: &DeltaSet) -> Tally<Group> {
    let mut tally = Tally::default();
    let layouts = content.tenants.values().flat_map(|tenant| tenant.layouts.values());
    for (layout, content) in layouts
        .flat_map(|by_layout| by_layout.groups.values().map(|group| (&by_layout.layout, group)))
    {
        let group = &content.group;
        if group.family != Family::Spans {
            continue;
        }
        for (end, delta) in &content.windows {
            let group = (group.span_name.clone(), group.kind.name(), group.status.name());
            tally.add(
                group,
                WindowEnd(end.0),
                &Delta::from_weighted(delta.count, delta.sum, delta.durations(layout)),
            );
        }
    }
    tally
}
