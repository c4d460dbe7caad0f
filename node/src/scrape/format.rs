//! The two exposition formats:
//! <https://prometheus.io/docs/instrumenting/exposition_formats/#text-based-format> and
//! <https://prometheus.io/docs/specs/om/open_metrics_spec/>.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    OpenMetrics,
}

impl Format {
    pub(super) fn content_type(self) -> &'static str {
        match self {
            Format::Text => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// The text that ends a scrape response in this format: `# EOF` for OpenMetrics.
    pub(super) fn end(self) -> &'static str {
        match self {
            Format::Text => "",
            Format::OpenMetrics => "# EOF\n",
        }
    }
}
