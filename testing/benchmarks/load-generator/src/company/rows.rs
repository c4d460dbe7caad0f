//! Writes a row for each span, in ClickHouse's format `RowBinary`.

use std::io::{self, Write};
use std::ops::Range;

use tributary_traffic::company::Traffic;

/// The columns are the service, the operation, the version and the region as `UInt32`, whether the
/// span failed as `UInt8`, its second as `UInt32`, and its nanoseconds as `UInt64`.
pub fn write_rows(traffic: &Traffic, seconds: Range<u32>, out: &mut impl Write) -> io::Result<()> {
    for second in seconds {
        for span in traffic.spans(second) {
            out.write_all(&span.instance.service.to_le_bytes())?;
            out.write_all(&span.operation.to_le_bytes())?;
            out.write_all(&span.instance.version.to_le_bytes())?;
            out.write_all(&traffic.company.region(span.instance).to_le_bytes())?;
            out.write_all(&[u8::from(span.has_failed)])?;
            out.write_all(&second.to_le_bytes())?;
            out.write_all(&span.duration_ns.to_le_bytes())?;
        }
    }
    Ok(())
}
