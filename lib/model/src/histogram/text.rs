//! The two texts that Prometheus has for a histogram: the notation of its tests, which is read, and
//! the list of buckets, which is written.

use std::fmt;
use std::str::FromStr;

use super::NativeHistogram;

/// Reads `{{schema:0 count:4 sum:5 offset:1 buckets:[1 2 1]}}`.
impl FromStr for NativeHistogram {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let histogram = parse(text).ok_or_else(|| {
            format!(
                "{text:?} is no histogram, such as {{{{schema:0 count:4 sum:5 buckets:[1 2 1]}}}}"
            )
        })?;
        histogram.check_buckets().map_err(|problem| format!("{text}: {problem}"))?;
        Ok(histogram)
    }
}

fn parse(text: &str) -> Option<NativeHistogram> {
    let mut rest = text.trim().strip_prefix("{{")?.strip_suffix("}}")?.trim();
    let mut histogram = NativeHistogram::default();
    let mut offsets = [0i32; 2];
    let mut counts = [Vec::new(), Vec::new()];
    while !rest.is_empty() {
        let (name, after) = rest.split_once(':')?;
        let after = after.trim_start();
        let (value, after) = match after.strip_prefix('[') {
            Some(list) => list.split_once(']')?,
            None => after.split_once(char::is_whitespace).unwrap_or((after, "")),
        };
        let list = || {
            value.split_whitespace().map(|number| number.parse().ok()).collect::<Option<Vec<f64>>>()
        };
        match name {
            "schema" => histogram.schema = value.parse().ok()?,
            "count" => histogram.count = value.parse().ok()?,
            "sum" => histogram.sum = value.parse().ok()?,
            "z_bucket" => histogram.zero_count = value.parse().ok()?,
            "z_bucket_w" => histogram.zero_threshold = value.parse().ok()?,
            "offset" => offsets[0] = value.parse().ok()?,
            "n_offset" => offsets[1] = value.parse().ok()?,
            "buckets" => counts[0] = list()?,
            "n_buckets" => counts[1] = list()?,
            "custom_values" => histogram.custom_bounds = list()?,
            "counter_reset_hint" => histogram.is_gauge = value == "gauge",
            _ => return None,
        }
        rest = after.trim_start();
    }
    let buckets =
        |side: usize| (offsets[side]..=i32::MAX).zip(counts[side].iter().copied()).collect();
    histogram.positive = buckets(0);
    histogram.negative = buckets(1);
    histogram.remove_empty_buckets();
    Some(histogram)
}

/// Writes `{count:4, sum:5, (0.5,1]:1, (1,2]:3}`.
impl fmt::Display for NativeHistogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |number: f64| number.to_string().replace("-inf", "-Inf").replace("inf", "+Inf");
        write!(f, "{{count:{}, sum:{}", text(self.count), text(self.sum))?;
        for bucket in self.buckets() {
            let (has_lower, has_upper) = self.includes_bounds(&bucket);
            let open = if has_lower { '[' } else { '(' };
            let close = if has_upper { ']' } else { ')' };
            write!(
                f,
                ", {open}{},{}{close}:{}",
                text(bucket.lower),
                text(bucket.upper),
                text(bucket.count)
            )?;
        }
        f.write_str("}")
    }
}
