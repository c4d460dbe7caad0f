//! Shortens the texts of a group to a maximum length.

/// The maximum length of a service, span name or dimension in bytes. Some clients put whole SQL
/// statements into span names.
const MAX_TEXT_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct TextLimit {
    /// Whether any text was shortened.
    pub(super) any_shortened: bool,
}

impl TextLimit {
    pub(super) fn shorten(&mut self, mut text: String) -> String {
        if text.len() > MAX_TEXT_BYTES {
            self.any_shortened = true;
            let mut end = MAX_TEXT_BYTES;
            while !text.is_char_boundary(end) {
                end -= 1;
            }
            text.truncate(end);
            text.shrink_to_fit();
        }
        text
    }
}
