//! The section `page`.

use crate::checks::Checks;
use crate::yaml::section;

section! {
    /// The web UI.
    pub struct WebUi {
        /// The URL that a click on an exemplar opens, such as
        /// `http://localhost:16686/trace/{trace}?uiFind={span}`. Other placeholders: {service},
        /// {start} and {end} in seconds, {start_ms} and {end_ms}. docs/guides/web-ui.md has the
        /// addresses of other viewers.
        pub trace_url: String = String::new(),
    }
}

impl WebUi {
    pub(crate) fn check(&self, checks: &mut Checks) {
        let url = &self.trace_url;
        let is_valid =
            (url.starts_with("http://") || url.starts_with("https://")) && url.contains("{trace}");
        if !url.is_empty() && !is_valid {
            checks.invalid(
                "trace_url",
                url,
                "a URL that begins with http:// or https://, and contains the placeholder {trace}",
            );
        }
    }
}
