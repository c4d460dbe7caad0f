//! Reads the rows of a key range one group or series at a time.

use tributary_journal::disk::{self, ColumnFamilyId, KeyRange, KeyValue, Snapshot};

use crate::family::after_prefix;

/// The rows of one group or series in the order of their versions, after the key prefix that they
/// share.
pub(super) type SeriesRows = (Vec<u8>, Vec<KeyValue>);

/// Number of rows that are read together.
const PAGE_ROWS: usize = 512;

/// Reads the next groups or series of `range`, each with all its rows, and moves the start of
/// `range` past them. The result is empty at the end of the range. `prefix_len` is the length of
/// the key prefix that identifies one of them.
pub(super) async fn next_series(
    snapshot: &dyn Snapshot,
    family: ColumnFamilyId,
    range: &mut KeyRange,
    prefix_len: usize,
) -> disk::Result<Vec<SeriesRows>> {
    let rows = snapshot.page(family, range.clone(), PAGE_ROWS).await?;
    let is_last = rows.len() < PAGE_ROWS;
    let mut series = Vec::<SeriesRows>::new();
    for row in rows {
        let prefix = row.0.get(..prefix_len).unwrap_or(&row.0);
        match series.last_mut() {
            Some((last, rows)) if last == prefix => rows.push(row),
            _ => series.push((prefix.to_vec(), vec![row])),
        }
    }
    let Some((last, _)) = series.last().cloned() else { return Ok(series) };
    let behind = after_prefix(&last);
    if !is_last {
        // The page may have ended in the middle of the last one's rows.
        series.pop();
        if series.is_empty() {
            let rows = snapshot.scan(family, vec![(last.clone(), behind.clone())]).await?.concat();
            series.push((last, rows));
        } else {
            range.0 = last;
            return Ok(series);
        }
    }
    range.0 = behind;
    Ok(series)
}
