//! Requests with OTLP metrics of each kind and temporality.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::*;
use opentelemetry_proto::tonic::resource::v1::Resource;
use prost::Message;

pub(super) fn requests() -> Vec<Vec<u8>> {
    let value = Some(AnyValue { value: Some(any_value::Value::StringValue("shop".into())) });
    let attributes = || {
        Vec::from(["service.name", "a"].map(|key| KeyValue {
            key: key.into(),
            value: value.clone(),
            ..Default::default()
        }))
    };
    let number = NumberDataPoint {
        attributes: attributes(),
        time_unix_nano: 1 << 35,
        value: Some(number_data_point::Value::AsDouble(1e15)),
        ..Default::default()
    };
    let histogram = HistogramDataPoint {
        time_unix_nano: 1 << 35,
        count: 3,
        sum: Some(0.5),
        bucket_counts: vec![1, 2],
        explicit_bounds: vec![0.1],
        ..Default::default()
    };
    let buckets = Some(exponential_histogram_data_point::Buckets {
        offset: -2,
        bucket_counts: vec![1, 0, 2],
    });
    let exemplars = vec![Exemplar {
        trace_id: vec![1; 16],
        filtered_attributes: attributes(),
        ..Default::default()
    }];
    let exponential = ExponentialHistogramDataPoint {
        time_unix_nano: 1 << 35,
        count: 6,
        scale: 12,
        positive: buckets.clone(),
        negative: buckets,
        exemplars,
        ..Default::default()
    };
    let summary = SummaryDataPoint {
        time_unix_nano: 1 << 35,
        quantile_values: vec![Default::default()],
        ..Default::default()
    };
    let kinds = [1, 2].into_iter().flat_map(|aggregation_temporality| {
        [
            Data::Sum(Sum {
                data_points: vec![number.clone()],
                aggregation_temporality,
                is_monotonic: true,
            }),
            Data::ExponentialHistogram(ExponentialHistogram {
                data_points: vec![exponential.clone()],
                aggregation_temporality,
            }),
            Data::Histogram(Histogram {
                data_points: vec![histogram.clone()],
                aggregation_temporality,
            }),
        ]
    });
    let request = |data| {
        let metrics = vec![Metric {
            name: "a.b".into(),
            unit: "By/s".into(),
            data: Some(data),
            ..Default::default()
        }];
        let scope_metrics = vec![ScopeMetrics { metrics, ..Default::default() }];
        let resource = Some(Resource { attributes: attributes(), ..Default::default() });
        ExportMetricsServiceRequest {
            resource_metrics: vec![ResourceMetrics {
                resource,
                scope_metrics,
                ..Default::default()
            }],
        }
        .encode_to_vec()
    };
    kinds.chain([Data::Summary(Summary { data_points: vec![summary] })]).map(request).collect()
}
