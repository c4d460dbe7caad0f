//! The thresholds of OpenTelemetry's consistent probability sampling, and their place in a W3C
//! trace state.
//!
//! Each trace has a random number of 56 bits, its randomness. A sampler keeps the trace if that is
//! not below its threshold. So samplers with the same threshold decide alike without talking to
//! each other.

use std::fmt;

/// The number of hexadecimal digits of a 56-bit sampling threshold with its trailing zeros, and of
/// a trace's randomness.
const DIGITS: usize = 14;
const RANGE: u64 = 1 << (4 * DIGITS);

/// A sampling threshold: the lowest randomness of a trace that is kept. A lower threshold keeps
/// more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Threshold(pub u64);

/// The trace state of a span, such as `ot=th:e666,vendor=1`.
#[derive(Clone, Copy, Debug)]
pub struct TraceState<'a>(pub &'a [u8]);

impl Threshold {
    pub const ALWAYS: Threshold = Threshold(0);
    /// The threshold that keeps nothing. It cannot be written into a trace state.
    pub const NEVER: Threshold = Threshold(RANGE);

    /// Returns the threshold that keeps traces with this probability. It is rounded to four
    /// significant hexadecimal digits, as the Collector does: 0.1 gives `e666`.
    pub fn from_probability(probability: f64) -> Self {
        let kept = (probability.clamp(0.0, 1.0) * RANGE as f64) as u64;
        let unit = 1 << (4 * (kept.max(1).ilog2() / 4).saturating_sub(3));
        Threshold(RANGE - (kept + unit / 2) / unit * unit)
    }

    /// Parses a threshold of 1 to 14 hexadecimal digits. Trailing zeros may be omitted: `e666`
    /// means `e6660000000000`.
    pub fn parse(digits: &[u8]) -> Option<Self> {
        if digits.is_empty() {
            return None;
        }
        let missing = DIGITS.checked_sub(digits.len())?;
        let mut value = 0;
        for digit in digits {
            value = value << 4 | u64::from(char::from(*digit).to_digit(16)?);
        }
        Some(Threshold(value << (4 * missing)))
    }

    pub fn probability(self) -> f64 {
        RANGE.saturating_sub(self.0) as f64 / RANGE as f64
    }

    pub fn keeps(self, randomness: u64) -> bool {
        randomness >= self.0
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zeros = (self.0.trailing_zeros() as usize / 4).min(DIGITS - 1);
        write!(f, "{:01$x}", self.0 >> (4 * zeros), DIGITS - zeros)
    }
}

impl<'a> TraceState<'a> {
    /// Returns the digits of the sampling threshold, which follow `th:`. They may be malformed.
    pub fn threshold_digits(self) -> Option<&'a [u8]> {
        self.own_values().find_map(|value| value.strip_prefix(b"th:"))
    }

    /// Returns the randomness of the trace: the value of `rv:`, or else the last seven bytes of its
    /// id.
    #[inline]
    pub fn randomness(self, trace: [u8; 16]) -> u64 {
        let from_id = u128::from_be_bytes(trace) as u64 % RANGE;
        if self.0.is_empty() {
            return from_id;
        }
        let digits = self.own_values().find_map(|value| value.strip_prefix(b"rv:"));
        let stated = digits.filter(|digits| digits.len() == DIGITS).and_then(Threshold::parse);
        stated.map_or(from_id, |stated| stated.0)
    }

    /// The trace state of a span that has passed `threshold`. A higher threshold of an earlier
    /// sampler stays. [`Threshold::NEVER`] removes the threshold, for a span that was not kept by
    /// chance.
    pub fn after_sampling(self, threshold: Threshold) -> Vec<u8> {
        let earlier = self.threshold_digits().and_then(Threshold::parse);
        let threshold = threshold.max(earlier.unwrap_or(Threshold::ALWAYS));
        let stated = (threshold < Threshold::NEVER).then(|| format!("th:{threshold}"));
        let mut values: Vec<_> = stated.iter().flat_map(|stated| stated.bytes()).collect();
        let others = self.own_values().filter(|value| !value.starts_with(b"th:"));
        extend_list(&mut values, b';', others);
        // W3C wants a changed member at the front.
        let mut state = if values.is_empty() { values } else { [b"ot=", &values[..]].concat() };
        extend_list(&mut state, b',', self.members().filter(|member| !member.starts_with(b"ot=")));
        state
    }

    fn members(self) -> impl Iterator<Item = &'a [u8]> {
        self.0.split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
    }

    /// The entries of the trace state's member `ot=`, which semicolons separate, such as `th:e666`.
    fn own_values(self) -> impl Iterator<Item = &'a [u8]> {
        let member = self.members().find_map(|member| member.strip_prefix(b"ot="));
        member.unwrap_or_default().split(|byte| *byte == b';')
    }
}

fn extend_list<'a>(list: &mut Vec<u8>, separator: u8, items: impl Iterator<Item = &'a [u8]>) {
    for item in items.filter(|item| !item.is_empty()) {
        if !list.is_empty() {
            list.push(separator);
        }
        list.extend_from_slice(item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probabilities_give_the_thresholds_of_the_specification() {
        let thresholds =
            [1.0, 0.5, 1.0 / 3.0, 0.1, 0.01, 0.001, 0.99].map(Threshold::from_probability);
        assert_eq!(
            thresholds.map(|threshold| threshold.to_string()),
            ["0", "8", "aaab", "e666", "fd70a", "ffbe77", "028f"]
        );
        assert_eq!(Threshold::from_probability(0.0), Threshold::NEVER);
    }

    #[test]
    fn sampling_changes_only_the_threshold_and_never_lowers_it() {
        for (before, probability, after) in [
            ("", 0.5, "ot=th:8"),
            ("a=1, ot=p:2;th:4 ,b=2", 0.5, "ot=th:8;p:2,a=1,b=2"),
            ("ot=th:c", 1.0, "ot=th:c"),
            ("ot=th:x", 1.0, "ot=th:0"),
            ("ot=th:c,a=1", 0.0, "a=1"),
        ] {
            let threshold = Threshold::from_probability(probability);
            assert_eq!(TraceState(before.as_bytes()).after_sampling(threshold), after.as_bytes());
        }
    }

    #[test]
    fn a_valid_explicit_randomness_wins_over_the_trace_id() {
        let randomness = ["", "ot=rv:1", "ot=th:0;rv:00000000000007"]
            .map(|state| TraceState(state.as_bytes()).randomness([0xff; 16]));
        assert_eq!(randomness, [RANGE - 1, RANGE - 1, 7]);
    }
}
