//! Replaces the standard macros for output in this crate by ones that escape control characters.
//! Much of what `ctl` prints has names that a client or an edge has chosen.

use tributary_model::escape_controls;

macro_rules! print {
    ($($arguments:tt)*) => { std::print!("{}", $crate::output::escaped(&format!($($arguments)*))) };
}

macro_rules! println {
    () => { std::println!() };
    ($($arguments:tt)*) => { std::println!("{}", $crate::output::escaped(&format!($($arguments)*))) };
}

macro_rules! eprintln {
    () => { std::eprintln!() };
    ($($arguments:tt)*) => { std::eprintln!("{}", $crate::output::escaped(&format!($($arguments)*))) };
}

/// Escapes the control characters in a text, except for tabs and the ends of lines, so that a
/// printed file stays as it is. JSON stays valid.
pub(crate) fn escaped(text: &str) -> String {
    let escape_piece = |piece: &str| {
        let content =
            piece.strip_suffix("\r\n").or(piece.strip_suffix(['\n', '\t'])).unwrap_or(piece);
        escape_controls(content) + &piece[content.len()..]
    };
    text.split_inclusive(['\n', '\t']).map(escape_piece).collect()
}
