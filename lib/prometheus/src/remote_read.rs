//! Remote read with the response type `SAMPLES`, which has stale markers and native histograms as
//! they are stored.

use prost::Message;
use tributary_time::Timestamp;

use crate::messages::{SeriesList, SeriesPoints, TimeSeries};

pub const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/x-protobuf"),
    ("content-encoding", "snappy"),
    ("x-prometheus-remote-read-version", "0.1.0"),
];

#[derive(Message)]
struct Request {
    #[prost(message, repeated, tag = "1")]
    queries: Vec<Query>,
}

/// A query for the samples of all matching series from `start_ms` to `end_ms`, both inclusive.
#[derive(Message)]
struct Query {
    #[prost(int64, tag = "1")]
    start_ms: i64,
    #[prost(int64, tag = "2")]
    end_ms: i64,
    #[prost(message, repeated, tag = "3")]
    matchers: Vec<Matcher>,
}

#[derive(Clone, Message)]
pub struct Matcher {
    /// The index of the operator among `=`, `!=`, `=~` and `!~`.
    #[prost(int32, tag = "1")]
    pub operator: i32,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub value: String,
}

#[derive(Message)]
struct Response {
    #[prost(message, repeated, tag = "1")]
    results: Vec<SeriesList>,
}

/// The compressed body of a request for the samples with `after < time <= until`.
pub fn encode_request(matchers: Vec<Matcher>, after: Timestamp, until: Timestamp) -> Vec<u8> {
    let request = Request {
        queries: vec![Query { start_ms: after.as_ms() + 1, end_ms: until.as_ms(), matchers }],
    };
    snap::raw::Encoder::new().compress_vec(&request.encode_to_vec()).expect("it is short")
}

/// Decodes the compressed body of a remote read response into its series. Fails if it is larger
/// than `max_bytes` when decompressed.
pub fn decode_response(body: &[u8], max_bytes: usize) -> Result<Vec<SeriesPoints>, String> {
    let invalid =
        |error: &dyn std::error::Error| format!("the answer is not one of remote read: {error}");
    if snap::raw::decompress_len(body).map_err(|error| invalid(&error))? > max_bytes {
        return Err(format!("the answer has more than {max_bytes} bytes"));
    }
    let message =
        snap::raw::Decoder::new().decompress_vec(body).map_err(|error| invalid(&error))?;
    let response = Response::decode(&*message).map_err(|error| invalid(&error))?;
    response
        .results
        .into_iter()
        .flat_map(|result| result.series)
        .map(TimeSeries::into_points)
        .collect()
}
