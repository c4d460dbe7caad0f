//! Encodes rows as a Parquet file, and hands out its bytes after each row group.

use std::sync::Arc;

use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArrayType, DataType, DoubleType, Int64Type};
use parquet::errors::Result;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use tributary_model::{Amount, SPAN_WEIGHT};

use crate::row::Row;

/// The schema of all files. They outlive the data in the cluster, so a column's name, type and
/// meaning must never change.
const SCHEMA: &str = "
    message span_metrics {
        required int64 minute (TIMESTAMP(MILLIS, true));
        required binary service_name (STRING);
        required binary span_name (STRING);
        required binary span_kind (STRING);
        required binary status_code (STRING);
        required group labels (MAP) {
            repeated group key_value {
                required binary key (STRING);
                required binary value (STRING);
            }
        }
        required double calls;
        required double errors;
        required int64 seen_spans;
        required double duration_seconds;
        required double input_tokens;
        required double output_tokens;
        required binary sum_name (STRING);
        required double sum_value;
        required group buckets (LIST) {
            repeated group list {
                required group element {
                    required double lower_seconds;
                    required double upper_seconds;
                    required double calls;
                }
            }
        }
    }";

/// The size in bytes of the buffered rows at which they are encoded as a row group.
const ROW_GROUP_BYTES: usize = 32 << 20;

pub(crate) struct Encoder {
    file: SerializedFileWriter<Vec<u8>>,
    rows: Vec<Row>,
    row_bytes: usize,
}

impl Encoder {
    pub(crate) fn new() -> Result<Self> {
        let compression = Compression::ZSTD(ZstdLevel::default());
        let properties = WriterProperties::builder().set_compression(compression).build();
        let schema = Arc::new(parse_message_type(SCHEMA)?);
        let file = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties))?;
        Ok(Encoder { file, rows: Vec::new(), row_bytes: 0 })
    }

    /// Adds rows, and returns the next bytes of the file, if there are any.
    pub(crate) fn add(&mut self, rows: Vec<Row>) -> Result<Vec<u8>> {
        for row in rows {
            if self.row_bytes >= ROW_GROUP_BYTES {
                self.write_row_group()?;
            }
            self.row_bytes += row.bytes();
            self.rows.push(row);
        }
        Ok(std::mem::take(self.file.inner_mut()))
    }

    /// Encodes the remaining rows and the footer, and returns these last bytes of the file.
    pub(crate) fn finish(mut self) -> Result<Vec<u8>> {
        self.write_row_group()?;
        self.file.into_inner()
    }

    /// Encodes the buffered rows as one row group, with the columns in the order of the schema.
    fn write_row_group(&mut self) -> Result<()> {
        self.row_bytes = 0;
        let rows = std::mem::take(&mut self.rows);
        let mut columns = Columns { row_group: self.file.next_row_group()?, rows };
        columns.plain::<Int64Type>(|row| row.minute.as_ms())?;
        for label in 0..4 {
            columns.plain::<ByteArrayType>(|row| row.group.fixed_labels[label].clone())?;
        }
        columns.repeated::<ByteArrayType, _>(
            |row| &row.group.other_labels,
            |(name, _)| name.clone(),
        )?;
        columns.repeated::<ByteArrayType, _>(
            |row| &row.group.other_labels,
            |(_, value)| value.clone(),
        )?;
        columns.number(|row| (!row.group.is_sum).then(|| calls(row.count)))?;
        columns.number(|row| row.group.is_error.then(|| calls(row.count)))?;
        columns.plain::<Int64Type>(|row| if row.group.is_sum { 0 } else { row.spans as i64 })?;
        columns.number(|row| (!row.group.is_sum).then(|| duration_seconds(row.sum)))?;
        for name in ["input_tokens", "output_tokens"].map(str::as_bytes) {
            columns.number(|row| {
                (row.group.sum_name.data() == name).then(|| Amount::total(row.sum))
            })?;
        }
        columns.plain::<ByteArrayType>(|row| row.group.sum_name.clone())?;
        columns.number(|row| row.group.is_sum.then(|| Amount::total(row.sum)))?;
        columns
            .repeated::<DoubleType, _>(|row| &row.buckets, |bucket| seconds(bucket.bounds_ns.0))?;
        columns
            .repeated::<DoubleType, _>(|row| &row.buckets, |bucket| seconds(bucket.bounds_ns.1))?;
        columns.repeated::<DoubleType, _>(|row| &row.buckets, |bucket| calls(bucket.count))?;
        columns.row_group.close().map(drop)
    }
}

/// Writes one column of a row group after the other.
struct Columns<'a> {
    row_group: SerializedRowGroupWriter<'a, Vec<u8>>,
    rows: Vec<Row>,
}

impl Columns<'_> {
    fn plain<T: DataType>(&mut self, value: impl Fn(&Row) -> T::T) -> Result<()> {
        self.write::<T>(&self.rows.iter().map(value).collect::<Vec<_>>(), None, None)
    }

    /// Writes a column of doubles. It has zero in the rows for which `value` returns `None`, so
    /// that a sum needs no filter.
    fn number(&mut self, value: impl Fn(&Row) -> Option<f64>) -> Result<()> {
        self.plain::<DoubleType>(|row| value(row).unwrap_or(0.0))
    }

    /// Writes one field of the items of a list or a map. In Parquet, the definition level 0 stands
    /// for an empty list, and the repetition level 0 begins a row.
    fn repeated<T: DataType, Item>(
        &mut self,
        items: impl Fn(&Row) -> &[Item],
        value: impl Fn(&Item) -> T::T,
    ) -> Result<()> {
        let mut values = Vec::new();
        let mut definitions = Vec::new();
        let mut repetitions = Vec::new();
        for items in self.rows.iter().map(items) {
            values.extend(items.iter().map(&value));
            for index in 0..items.len().max(1) {
                definitions.push(i16::from(!items.is_empty()));
                repetitions.push(i16::from(index > 0));
            }
        }
        self.write::<T>(&values, Some(&definitions), Some(&repetitions))
    }

    fn write<T: DataType>(
        &mut self,
        values: &[T::T],
        definitions: Option<&[i16]>,
        repetitions: Option<&[i16]>,
    ) -> Result<()> {
        let mut column = self.row_group.next_column()?.expect("the schema has another column");
        column.typed::<T>().write_batch(values, definitions, repetitions)?;
        column.close()
    }
}

fn calls(count: u64) -> f64 {
    count as f64 / SPAN_WEIGHT as f64
}

/// Converts a delta's sum of weighted microseconds to seconds.
fn duration_seconds(sum: u128) -> f64 {
    sum as f64 / (SPAN_WEIGHT as f64 * 1e6)
}

fn seconds(bound_ns: u64) -> f64 {
    if bound_ns == u64::MAX { f64::INFINITY } else { bound_ns as f64 / 1e9 }
}
