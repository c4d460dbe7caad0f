use super::*;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::{
    ExponentialHistogram, Gauge, Histogram, Metric, ResourceMetrics, ScopeMetrics, Sum as SumData,
    Summary,
};
use prost::Message;

/// One metric of each kind, with 1, 2, 3, 4 and 5 points.
fn metrics() -> ExportMetricsServiceRequest {
    let data = [
        Data::Gauge(Gauge { data_points: vec![Default::default(); 1] }),
        Data::Sum(SumData { data_points: vec![Default::default(); 2], ..Default::default() }),
        Data::Histogram(Histogram {
            data_points: vec![Default::default(); 3],
            ..Default::default()
        }),
        Data::ExponentialHistogram(ExponentialHistogram {
            data_points: vec![Default::default(); 4],
            ..Default::default()
        }),
        Data::Summary(Summary { data_points: vec![Default::default(); 5] }),
    ];
    let metrics = data
        .into_iter()
        .map(|data| Metric { name: "m".into(), data: Some(data), ..Default::default() })
        .collect();
    let scope = ScopeMetrics { metrics, schema_url: "x".into(), ..Default::default() };
    let resource = ResourceMetrics { scope_metrics: vec![scope], ..Default::default() };
    ExportMetricsServiceRequest { resource_metrics: vec![resource] }
}

#[test]
fn points_of_every_kind_count() {
    assert_eq!(count_items(Signal::Metrics, &metrics().encode_to_vec()), Ok(15));
}

#[test]
fn truncated_messages_are_rejected() {
    let protobuf = metrics().encode_to_vec();
    for end in 1..protobuf.len() {
        assert!(count_items(Signal::Metrics, &protobuf[..end]).is_err(), "cut at {end}");
    }
}

#[test]
fn only_broken_items_are_removed() {
    let intact = metrics().encode_to_vec();
    let point_with_a_cut_attribute = b"\x0a\x0a\x12\x08\x12\x06\x2a\x04\x0a\x02\x3a\x7f";
    let request = [&point_with_a_cut_attribute[..], &intact].concat();
    assert_eq!(count_items(Signal::Metrics, &request), Ok(16));
    ExportMetricsServiceRequest::decode(&*request).unwrap_err();
    let repaired = without_broken_items(Signal::Metrics, &request);
    assert_eq!(count_items(Signal::Metrics, &repaired), Ok(15));
    ExportMetricsServiceRequest::decode(&*repaired).unwrap();
    assert!(repaired.ends_with(&intact));
}

#[test]
fn a_request_is_well_formed_exactly_if_prost_reads_it() {
    let mut request = metrics();
    let metric = &mut request.resource_metrics[0].scope_metrics[0].metrics[2];
    metric.name = "größe".into();
    let Some(Data::Histogram(histogram)) = &mut metric.data else { unreachable!() };
    histogram.data_points[0].bucket_counts = vec![1, 2];
    let whole = request.encode_to_vec();
    let mut broken = 0;
    for (at, byte) in (0..whole.len()).flat_map(|at| [0, 1, 0x80, 0xff].map(|byte| (at, byte))) {
        let mut changed = whole.clone();
        changed[at] = byte;
        let is_read = ExportMetricsServiceRequest::decode(&changed[..]).is_ok();
        assert_eq!(is_well_formed(Signal::Metrics, &changed), is_read, "{byte} at {at}");
        broken += usize::from(!is_read);
    }
    assert!(is_well_formed(Signal::Metrics, &whole) && broken > 0);
}

#[test]
fn padded_headers_and_groups_are_not_well_formed() {
    let is_accepted = |request: &[u8]| is_well_formed(Signal::Traces, request);
    assert!(is_accepted(b"\xaa\x80\x80\x80\x00\x81\x80\x80\x80\x00a"));
    assert!(!is_accepted(b"\xaa\x80\x80\x80\x80\x00\x01a"));
    assert!(!is_accepted(b"\x2a\x81\x80\x80\x80\x80\x00a"));
    assert!(!is_accepted(b"\x2b\x2c"));
}
