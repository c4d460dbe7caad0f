//! A histogram as named **parts** that add up like counters: its count, its sum, and its buckets in
//! **pages**.
//!
//! A page has 256 neighbouring buckets of one sign and one schema, so that they fit into the
//! buckets of a [`Delta`](crate::Delta). Page 0 has the indexes from -128 to 127. With schema 3,
//! these are the values from 0.000014 to 60,000, so most histograms have only one page.

use super::{MAX_INDEX, MAX_SCHEMA, MIN_SCHEMA, NativeHistogram};

#[derive(Clone, Debug, PartialEq)]
pub enum HistogramPart {
    Total(f64),
    /// A page: 256 neighbouring buckets of one sign and one schema. It lists those that are not
    /// empty, each as its index in the page, from -128 to 127, and its count.
    Page(Vec<(i32, f64)>),
}

const SUM: &str = "sum";
/// The name of the part in which negative sums add up. It is separate, since a counter cannot fall.
const NEGATIVE_SUM: &str = "-sum";
const ZERO: &str = "zero";
/// The highest resolution (schema) that an exponential histogram keeps when it is split into parts.
/// It is that of the span metrics, and bounds the number of buckets.
const PART_SCHEMA: i32 = 3;
const PAGE_BUCKETS: i32 = 256;

impl NativeHistogram {
    /// The label that has the name of a part, such as `+3/0` for page 0 of the positive buckets of
    /// schema 3.
    pub const PART_LABEL: &str = "__part__";
    pub const COUNT_PART: &str = "count";
    /// The zero threshold that Prometheus gives all histograms from OTLP.
    pub const OTLP_ZERO_THRESHOLD: f64 = 1e-128;

    /// Splits an exponential histogram into its named parts, with at most schema 3.
    pub fn parts(&self) -> Vec<(String, HistogramPart)> {
        let mut histogram = self.clone();
        while histogram.schema > PART_SCHEMA {
            histogram.halve_resolution();
        }
        let NativeHistogram { schema, count, sum, zero_count, positive, negative, .. } = histogram;
        let mut totals = vec![(Self::COUNT_PART, count)];
        totals.push(if sum < 0.0 { (NEGATIVE_SUM, -sum) } else { (SUM, sum) });
        if zero_count != 0.0 {
            totals.push((ZERO, zero_count));
        }
        let mut parts: Vec<_> = totals
            .into_iter()
            .map(|(name, total)| (name.to_owned(), HistogramPart::Total(total)))
            .collect();
        for (sign, buckets) in [('+', positive), ('-', negative)] {
            for page_buckets in buckets.chunk_by(|a, b| page_of(a.0) == page_of(b.0)) {
                let page = page_of(page_buckets[0].0);
                let moved =
                    page_buckets.iter().map(|(index, count)| (index - page * PAGE_BUCKETS, *count));
                parts.push((page_name(sign, schema, page), HistogramPart::Page(moved.collect())));
            }
        }
        parts
    }

    /// The names of all parts that a histogram of 64-bit floats can have. There are about 300.
    pub fn part_names() -> Vec<String> {
        let mut names = Vec::from([Self::COUNT_PART, SUM, NEGATIVE_SUM, ZERO].map(String::from));
        for schema in MIN_SCHEMA..=PART_SCHEMA {
            let last_index = MAX_INDEX >> (MAX_SCHEMA - schema);
            for page in page_of(-last_index)..=page_of(last_index) {
                names.extend(['+', '-'].map(|sign| page_name(sign, schema, page)));
            }
        }
        names
    }

    /// Whether `parts` make a complete histogram: the buckets add up to the count, the sum is
    /// present, and so is the negative sum if there are negative buckets.
    pub fn are_all_parts(parts: &[(&str, HistogramPart)]) -> bool {
        let mut uncounted = 0.0;
        for (name, part) in parts {
            match (*name, part) {
                (Self::COUNT_PART, HistogramPart::Total(count)) => uncounted += count,
                (ZERO, HistogramPart::Total(count)) => uncounted -= count,
                (_, HistogramPart::Page(buckets)) => {
                    uncounted -= buckets.iter().map(|(_, count)| count).sum::<f64>();
                }
                (_, HistogramPart::Total(_)) => {}
            }
        }
        let has = |wanted: &str| parts.iter().any(|(name, _)| *name == wanted);
        let has_negative_values = parts.iter().any(|(name, _)| name.starts_with('-'));
        uncounted == 0.0 && has(SUM) && (has(NEGATIVE_SUM) || !has_negative_values)
    }

    /// Whether the part with this name is a page of buckets.
    pub fn is_page(name: &str) -> bool {
        parse_page(name).is_some()
    }

    /// Joins named parts into a histogram, which has the lowest schema among the pages with
    /// observations. Its count is that of its buckets.
    pub fn from_parts<'a>(parts: impl Iterator<Item = (&'a str, HistogramPart)>) -> Self {
        let empty = |schema| NativeHistogram {
            schema,
            zero_threshold: Self::OTLP_ZERO_THRESHOLD,
            ..Self::default()
        };
        let mut totals = empty(PART_SCHEMA);
        let mut pages = Vec::new();
        for (name, part) in parts {
            match (name, part) {
                (SUM, HistogramPart::Total(sum)) => totals.sum += sum,
                (NEGATIVE_SUM, HistogramPart::Total(sum)) => totals.sum -= sum,
                (ZERO, HistogramPart::Total(count)) => {
                    totals.zero_count = count;
                    totals.count = count;
                }
                (_, HistogramPart::Page(mut buckets)) => {
                    let Some((schema, page)) = parse_page(name) else { continue };
                    for (index, _) in &mut buckets {
                        *index += page * PAGE_BUCKETS;
                    }
                    buckets.retain(|(index, count)| index.abs() <= MAX_INDEX && *count != 0.0);
                    if buckets.is_empty() {
                        continue;
                    }
                    let mut histogram = empty(schema);
                    histogram.count = buckets.iter().map(|(_, count)| count).sum();
                    if name.starts_with('-') {
                        histogram.negative = buckets;
                    } else {
                        histogram.positive = buckets;
                    }
                    pages.push(histogram);
                }
                _ => {}
            }
        }
        let terms: Vec<_> =
            pages.iter().chain([&totals]).map(|histogram| (histogram, 1.0)).collect();
        Self::weighted_sum(&terms).expect("all are exponential")
    }
}

fn page_of(index: i32) -> i32 {
    (index + PAGE_BUCKETS / 2).div_euclid(PAGE_BUCKETS)
}

fn page_name(sign: char, schema: i32, page: i32) -> String {
    format!("{sign}{schema}/{page}")
}

/// Parses the name of a page, such as `+3/0`, into its schema and its page number.
fn parse_page(name: &str) -> Option<(i32, i32)> {
    let (schema, page) = name.strip_prefix(['+', '-'])?.split_once('/')?;
    let schema = schema.parse().ok()?;
    let page = page.parse::<i16>().ok()?;
    (MIN_SCHEMA..=PART_SCHEMA).contains(&schema).then_some((schema, page.into()))
}
