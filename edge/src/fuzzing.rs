//! Entry points for the fuzz targets (a feature): functions that decode untrusted or damaged bytes.

use bytes::Bytes;
use tributary_model::Layout;
use tributary_model::codec::{DecodeError, Reader};
use tributary_otlp::{GroupIndex, RequestDeltas};

use crate::journal::record::Record;

/// Decodes a journal record as a replay does, as if all groups and layouts were defined. Returns its encoding.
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
