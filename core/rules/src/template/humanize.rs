//! Numbers as people read them.

/// A number with a metric prefix, such as `1.235M` or `12m`.
pub(super) fn metric(value: f64) -> String {
    if value.abs() >= 1.0 {
        return large(value, 1000.0, ["k", "M", "G", "T", "P", "E", "Z", "Y"]);
    }
    let mut value = value;
    let mut prefix = "";
    for smaller in ["m", "u", "n", "p", "f", "a", "z", "y"] {
        if value != 0.0 && value.abs() < 1.0 {
            value *= 1000.0;
            prefix = smaller;
        }
    }
    four_digits(value) + prefix
}

pub(super) fn binary(value: f64) -> String {
    large(value, 1024.0, ["ki", "Mi", "Gi", "Ti", "Pi", "Ei", "Zi", "Yi"])
}

pub(super) fn duration(seconds: f64) -> String {
    if !seconds.is_finite() {
        return four_digits(seconds);
    }
    if seconds.abs() < 60.0 {
        return metric(seconds) + "s";
    }
    let whole = seconds.abs() as u64;
    let parts = [
        (whole / 86_400, 'd'),
        (whole / 3600 % 24, 'h'),
        (whole / 60 % 60, 'm'),
        (whole % 60, 's'),
    ];
    let parts = parts.iter().skip_while(|(count, _)| *count == 0);
    let parts: Vec<_> = parts.map(|(count, unit)| format!("{count}{unit}")).collect();
    format!("{}{}", if seconds < 0.0 { "-" } else { "" }, parts.join(" "))
}

/// Formats a number as Go's `%.4g` does, with four significant digits.
pub(super) fn four_digits(value: f64) -> String {
    plain_below(1e4, format!("{value:.3e}").parse().expect("it is a number"))
}

/// Formats a number as Go's `%v` does, with the fewest digits that identify it.
pub(super) fn shortest(value: f64) -> String {
    plain_below(1e6, value)
}

/// Go's format `%e` with the fewest digits, such as `1.5e+03`.
pub(crate) fn scientific(value: f64) -> String {
    match format!("{value:e}")
        .split_once('e')
        .map(|(digits, exponent)| (digits, exponent.parse::<i32>()))
    {
        Some((digits, Ok(exponent))) => format!("{digits}e{exponent:+03}"),
        _ => format!("{value:+}").replace("inf", "Inf"),
    }
}

fn plain_below(limit: f64, value: f64) -> String {
    if value == 0.0 || (1e-4..limit).contains(&value.abs()) {
        value.to_string()
    } else {
        scientific(value)
    }
}

fn large(mut value: f64, base: f64, prefixes: [&str; 8]) -> String {
    let mut prefix = "";
    for larger in prefixes {
        if value.is_finite() && value.abs() >= base {
            value /= base;
            prefix = larger;
        }
    }
    four_digits(value) + prefix
}
