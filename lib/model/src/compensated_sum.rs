//! Neumaier's compensated summation, with which Prometheus adds floats.

/// Adds a value to a sum. Returns the new sum and its rounding error so far, which must be added at
/// the end.
#[inline]
pub fn compensated_add(value: f64, sum: f64, compensation: f64) -> (f64, f64) {
    let total = sum + value;
    let rest = if sum.abs() >= value.abs() { (sum - total) + value } else { (value - total) + sum };
    (total, if total.is_infinite() { 0.0 } else { compensation + rest })
}
