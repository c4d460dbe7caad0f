//! Shortens texts of users for messages, which are repeated and stored many times.

/// Returns a text, or its first `chars` characters and an ellipsis if it is longer.
pub(crate) fn shortened(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.into(),
    }
}
