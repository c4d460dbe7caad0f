//! Entry points for the fuzz targets (a feature): functions that decode untrusted or damaged bytes.

use bytes::Bytes;
use tributary_access::{Access, Limits};
use tributary_model::codec::{DecodeError, Reader, Writer};
use tributary_model::{Labels, Layout, RequestSamples, Tenant};
use tributary_otlp::{GroupIndex, GroupTable, RequestDeltas};
use tributary_time::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

use crate::delivery::reported_losses;
use crate::input::rate_charge::RateCharge;
use crate::journal::record::Record;
use crate::otlp_metrics::request_series::RequestSeries;
use crate::otlp_metrics::tenant_metrics::TenantMetrics;
use crate::remote_write::SeriesChecks;

/// Decodes a journal record as a replay does, as if all groups and layouts were defined. Returns
/// its encoding.
pub fn record(bytes: &Bytes) -> Result<Vec<u8>, DecodeError> {
    let record = Record::decode(bytes)?;
    if let Record::Request(request) = &record {
        let mut r = Reader::new(&request.deltas);
        let buckets = Layout::default().buckets();
        RequestDeltas::decode(&mut r, |_| Some(buckets), |number| Some(GroupIndex(number.0)))?;
        r.finish()?;
    }
    Ok(record.encode())
}

/// Fuzzes the file of loss reports. It decodes `bytes` as they are, and again with a valid hash
/// appended, which no mutation would hit by chance. Checks that the decoded reports stay the same
/// when they are saved and read again.
pub fn loss_reports(bytes: &[u8]) {
    let with_hash = [bytes, &xxh3_64(bytes).to_le_bytes()].concat();
    for reports in [bytes, &with_hash].into_iter().filter_map(reported_losses::decode) {
        let saved = reported_losses::encode(&reports);
        assert_eq!(reported_losses::decode(&saved), Some(reports));
    }
}

/// Translates a request with OTLP metrics, and checks that a replay could read what the journal
/// would get.
pub fn otlp_metrics(request: &[u8]) {
    let account = Access::default().account(&Tenant::default());
    let layout = Layout::default();
    let now = Timestamp::from_ms(1 << 43);
    let checks = SeriesChecks::new(&account, &Limits::default(), now, std::time::Duration::MAX);
    let external = Labels::from_pairs([("a", "b")]);
    let tenant = TenantMetrics::new(Default::default(), &external, Default::default());
    let groups = GroupTable::new(100);
    let mut charge = RateCharge::new(account.clone());
    let Ok(RequestSeries { samples, deltas, .. }) =
        RequestSeries::read(request, &tenant, checks, &groups, &layout, now, &mut charge)
    else {
        return;
    };
    let mut w = Writer::new();
    for part in &samples {
        part.encode(&mut w);
    }
    deltas.encode(&mut w);
    let encoded = w.into_bytes();
    let mut r = Reader::new(&encoded);
    for part in samples {
        assert_eq!(RequestSamples::decode(&mut r), Ok(part));
    }
    let decoded = RequestDeltas::decode(
        &mut r,
        |_| Some(layout.buckets()),
        |number| Some(GroupIndex(number.0)),
    );
    let decoded = decoded.map(|decoded| (decoded.cells, decoded.bucket_counts));
    assert_eq!(decoded, Ok((deltas.cells, deltas.bucket_counts)));
}
