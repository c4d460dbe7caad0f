//! Self-metrics of the span metrics endpoint.

use tributary_proto::{Counter, Histogram, Metric};

#[derive(Debug, Default)]
pub struct ScrapeMetrics {
    pub(super) requests: Counter,
    pub(super) rejected: Counter,
    pub(super) seconds: Histogram,
}

impl ScrapeMetrics {
    pub fn collect(&self) -> Vec<Metric> {
        vec![
            self.requests.metric(
                "tributary_scrape_requests_total",
                "Scrapes of the span metrics endpoint.",
            ),
            self.rejected.metric(
                "tributary_scrape_requests_refused_total",
                "Scrapes of the span metrics endpoint that were rejected because too many were running.",
            ),
            self.seconds.metric(
                "tributary_scrape_seconds",
                "Time until a scrape response was sent completely, which depends on how fast the client reads.",
            ),
        ]
    }
}
