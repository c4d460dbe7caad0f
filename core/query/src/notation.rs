//! The notation of series in the tests of Prometheus and of `promtool`.

use tributary_model::{Labels, NativeHistogram, SampleValue};
use tributary_selection::MatchOp;

use crate::parse::parse_selector;

/// The most floats that one word, such as `0+10x5`, may expand to.
const MAX_FLOATS: usize = 10_000_000;
/// The most histograms that one word, such as `{{count:1}}x5`, may expand to.
const MAX_HISTOGRAMS: usize = 100_000;

/// Parses the labels of a series from the form `name{label="value"}`.
pub fn labels(text: &str) -> Result<Labels, String> {
    if text.chars().all(|c| "{} ".contains(c)) {
        return Ok(Labels::default());
    }
    let matchers = parse_selector(text).map_err(|error| format!("{text}: {error}"))?;
    if matchers.iter().any(|matcher| matcher.op() != MatchOp::Equal) {
        return Err(format!("{text}: the labels of a series are written with ="));
    }
    Ok(Labels::from_pairs(matchers.iter().map(|matcher| (matcher.name(), matcher.value()))))
}

/// Reads values such as `1 _ stale 5x2 0+10x3 _x4 {{count:1 buckets:[1]}}x2`. `None` stands for a
/// time without a sample.
pub fn values(text: &str) -> Result<Vec<Option<SampleValue>>, String> {
    let mut values = Vec::new();
    let mut depth = 0;
    let ends_word = |c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c.is_whitespace() && depth == 0
    };
    for word in text.split(ends_word).filter(|word| !word.is_empty()) {
        if word.starts_with("{{") {
            add_histograms(word, &mut values)?;
        } else {
            add_floats(word, &mut values)
                .ok_or_else(|| format!("{word:?} is no value, such as 1, _, stale or 0+10x5"))?;
        }
    }
    Ok(values)
}

fn add_histograms(word: &str, values: &mut Vec<Option<SampleValue>>) -> Result<(), String> {
    let invalid = || {
        format!("{word:?} is no series of histograms, such as {{{{count:1}}}}+{{{{count:2}}}}x5")
    };
    let (histograms, count) = word.split_at(word.rfind("}}").ok_or_else(invalid)? + 2);
    let count = if count.is_empty() {
        Some(0)
    } else {
        count.strip_prefix('x').and_then(|count| count.parse().ok())
    };
    let count = count.filter(|count| *count <= MAX_HISTOGRAMS).ok_or_else(invalid)?;
    let (first, step) = histograms.split_at(histograms.find("}}").ok_or_else(invalid)? + 2);
    let mut histogram: NativeHistogram = first.parse()?;
    let (sign, step) = match step.split_at_checked(1) {
        Some(("+", step)) => (1.0, step.parse()?),
        Some(("-", step)) => (-1.0, step.parse()?),
        None if step.is_empty() => (1.0, histogram.emptied()),
        _ => return Err(invalid()),
    };
    for _ in 0..=count {
        values.push(Some((&histogram).into()));
        histogram = NativeHistogram::weighted_sum(&[(&histogram, 1.0), (&step, sign)])
            .map_err(|_| invalid())?;
    }
    Ok(())
}

fn add_floats(word: &str, values: &mut Vec<Option<SampleValue>>) -> Option<()> {
    match word.split_once('x') {
        None if word == "_" => values.push(None),
        None if word == "stale" => values.push(Some(SampleValue::STALE)),
        None => values.push(Some(word.parse::<f64>().ok()?.into())),
        Some((start, count)) => {
            let count = count.parse::<usize>().ok().filter(|count| *count <= MAX_FLOATS)?;
            if start == "_" {
                values.resize(values.len() + count, None);
                return Some(());
            }
            let with_step = |(at, _): (usize, &str)| {
                Some((start[..at].parse::<f64>().ok()?, start[at..].parse::<f64>().ok()?))
            };
            let constant = || Some((start.parse::<f64>().ok()?, 0.0));
            let (first, step) =
                start.match_indices(['+', '-']).find_map(with_step).or_else(constant)?;
            let sequence = std::iter::successors(Some(first), |value| Some(value + step));
            values.extend(sequence.take(count + 1).map(|value| Some(value.into())));
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stand_for_sequences_of_values() {
        let read = values("1 _x2 -2-1e1x1 5x1 1e-1+1x0").expect("valid");
        let expected =
            [Some(1.0), None, None, Some(-2.0), Some(-12.0), Some(5.0), Some(5.0), Some(0.1)];
        assert_eq!(
            read.into_iter()
                .map(|value| value.as_ref().map(SampleValue::float))
                .collect::<Vec<_>>(),
            expected
        );
        assert!(values("1+x3").is_err());
    }
}
