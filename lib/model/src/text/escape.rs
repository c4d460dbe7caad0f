//! Escaping for Prometheus's text formats.

/// Appends a label's value, without its quotes.
pub fn escape_value(text: &mut String, value: &str) {
    let mut rest = value;
    while let Some(at) = rest.find(['\\', '"', '\n']) {
        text.push_str(&rest[..at]);
        text.push_str(match rest.as_bytes()[at] {
            b'\\' => r"\\",
            b'"' => r#"\""#,
            _ => r"\n",
        });
        rest = &rest[at + 1..];
    }
    text.push_str(rest);
}

/// Appends the text of a `# HELP` line.
pub fn escape_help(text: &mut String, help: &str) {
    text.push_str(&help.replace('\\', r"\\").replace('\n', r"\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backslashes_quotes_and_newlines_are_escaped() {
        for (value, expected) in [
            ("", ""),
            ("plain", "plain"),
            ("a\nb", r"a\nb"),
            (r#"C:\new "x""#, r#"C:\\new \"x\""#),
            ("\"\"\\", r#"\"\"\\"#),
            ("größe\t\r€", "größe\t\r€"),
        ] {
            let mut text = String::new();
            escape_value(&mut text, value);
            assert_eq!(text, expected);
        }
    }
}
