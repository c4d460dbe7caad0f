//! The edges whose span metrics are exposed for scraping.

use tributary_edge::{EdgeHandle, TotalsHandle};
use tributary_model::Labels;

#[derive(Clone, Default)]
pub struct Edges(Vec<ScrapedEdge>);

#[derive(Clone)]
pub(super) struct ScrapedEdge {
    pub(super) totals: TotalsHandle,
    /// The edge's external labels. Only edges with the same ones can have groups in common.
    pub(super) external: Labels,
}

impl Edges {
    pub fn add(&mut self, edge: &EdgeHandle) {
        let external = edge.config().external.clone();
        self.0.push(ScrapedEdge { totals: edge.totals().clone(), external });
    }

    pub(super) fn get(&self, at: usize) -> Option<&ScrapedEdge> {
        self.0.get(at)
    }

    /// The other edges that may have groups in common with this one: those before it, and those
    /// after it.
    pub(super) fn siblings(&self, at: usize) -> (Vec<&TotalsHandle>, Vec<&TotalsHandle>) {
        let siblings = |others: std::ops::Range<usize>| {
            let others = self.0[others].iter();
            let same_labels = others.filter(|other| other.external == self.0[at].external);
            same_labels.map(|other| &other.totals).collect()
        };
        (siblings(0..at), siblings(at + 1..self.0.len()))
    }
}
