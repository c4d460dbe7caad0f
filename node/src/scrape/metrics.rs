//! Self-metrics of the span metrics endpoint.

use tributary_runtime::metrics;

metrics! {
    #[derive(Debug, Default)]
    pub struct ScrapeMetrics {
        /// Scrapes that were rejected because 16 were already in progress.
        Counter "tributary_scrape_requests_refused_total" => pub(super) rejected;
        /// Duration of a scrape, which depends on how fast the client reads.
        Histogram "tributary_scrape_duration_seconds" => pub(super) seconds;
    }
}
