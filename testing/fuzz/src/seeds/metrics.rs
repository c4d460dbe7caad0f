//! Requests with OTLP metrics of each kind and temporality.

use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::*;
use prost::Message;
use tributary_traffic::otlp::{self, metrics_request, resource, text};

pub(super) fn requests() -> Vec<Vec<u8>> {
    let attributes = || vec![text("service.name", "shop"), text("a", "shop")];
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
    kinds
        .chain([Data::Summary(Summary { data_points: vec![summary] })])
        .map(|data| {
            let metric = Metric { unit: "By/s".into(), ..otlp::metric("a.b", data) };
            metrics_request(Some(resource(attributes())), [metric]).encode_to_vec()
        })
        .collect()
}
