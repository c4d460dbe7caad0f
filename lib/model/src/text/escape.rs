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

/// Replaces the characters that could control a terminal or reorder its text, as JSON escapes them.
pub fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => escaped.push_str(r"\n"),
            '\0'..' ' | '\x7f'..='\u{9f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                escaped += &format!(r"\u{:04x}", u32::from(character));
            }
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_other_text_is_kept() {
        assert_eq!(
            escape_controls("größe\x1b[2J\u{9b}\n\u{202e}"),
            r"größe\u001b[2J\u009b\n\u202e"
        );
    }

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
