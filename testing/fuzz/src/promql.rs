//! Any text as a query: whatever the guard lets pass is parsed, printed and compiled without a
//! panic or a stack overflow.

use tributary_query::{format_query, parse_selector, selectors, syntax_tree};

use crate::small_stack::on_small_stack;

pub fn check(data: &[u8]) {
    let Ok(query) = str::from_utf8(data) else { return };
    on_small_stack(|| {
        // The operators `</` and `>/` are compiled, but not printed.
        if format_query(query).is_ok() || query.contains('/') {
            drop((syntax_tree(query), selectors(query), parse_selector(query)));
        }
    });
}
