//! The notation of series in unit tests.

use tributary_model::{Labels, SampleValue};
use tributary_query::parse_selector;
use tributary_store::MatchOp;

/// The most values that one word may stand for.
const MAX_REPETITIONS: usize = 10_000_000;

/// Reads `name{label="value"}`.
pub(super) fn labels(text: &str) -> Result<Labels, String> {
    if text.chars().all(|c| "{} ".contains(c)) {
        return Ok(Labels::default());
    }
    let matchers = parse_selector(text).map_err(|error| format!("{text}: {error}"))?;
    if matchers.iter().any(|matcher| matcher.op() != MatchOp::Equal) {
        return Err(format!("{text}: the labels of a series are written with ="));
    }
    Ok(Labels::from_pairs(matchers.iter().map(|matcher| (matcher.name(), matcher.value()))))
}

/// Reads values such as `1 _ stale 5x2 0+10x3 _x4`. `None` stands for a time without a sample.
pub(super) fn values(text: &str) -> Result<Vec<Option<SampleValue>>, String> {
    if text.contains("{{") {
        return Err("native histograms are not supported".into());
    }
    let mut values = Vec::new();
    for word in text.split_whitespace() {
        add(word, &mut values)
            .ok_or_else(|| format!("{word:?} is no value, such as 1, _, stale or 0+10x5"))?;
    }
    Ok(values)
}

fn add(word: &str, values: &mut Vec<Option<SampleValue>>) -> Option<()> {
    match word.split_once('x') {
        None if word == "_" => values.push(None),
        None if word == "stale" => values.push(Some(SampleValue::STALE)),
        None => values.push(Some(word.parse::<f64>().ok()?.into())),
        Some((start, count)) => {
            let count = count.parse::<usize>().ok().filter(|count| *count <= MAX_REPETITIONS)?;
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
            let run = std::iter::successors(Some(first), |value| Some(value + step));
            values.extend(run.take(count + 1).map(|value| Some(value.into())));
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stand_for_runs_of_values() {
        let read = values("1 _x2 -2-1e1x1 5x1 1e-1+1x0").expect("valid");
        let expected =
            [Some(1.0), None, None, Some(-2.0), Some(-12.0), Some(5.0), Some(5.0), Some(0.1)];
        assert_eq!(Vec::from_iter(read.into_iter().map(|value| value.map(f64::from))), expected);
        assert!(values("1+x3").is_err());
    }
}
