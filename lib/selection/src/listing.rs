//! The result of a request for label names, label values or series.

use std::collections::BTreeSet;

use tributary_model::Labels;

/// What a [`Listing`] collects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListingSubject {
    /// The names of all labels.
    Names,
    /// The values of the label with this name.
    Values(String),
    /// The whole label set of each series.
    Series,
}

/// Distinct label names, label values or series, up to a limit.
///
/// For names and values it keeps the first ones in sort order, so the result does not depend on the
/// order in which shards are read. For series it keeps those that were added first, so that a
/// search can end at the limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    subject: ListingSubject,
    limit: usize,
    texts: BTreeSet<String>,
    series: BTreeSet<Labels>,
}

impl Listing {
    pub fn new(subject: ListingSubject, limit: usize) -> Self {
        Listing { subject, limit, texts: BTreeSet::new(), series: BTreeSet::new() }
    }

    pub fn subject(&self) -> &ListingSubject {
        &self.subject
    }

    /// The label names or label values that have been collected. It is empty in a listing of
    /// series.
    pub fn texts(&self) -> &BTreeSet<String> {
        &self.texts
    }

    pub fn series(&self) -> &BTreeSet<Labels> {
        &self.series
    }

    pub fn into_texts(self) -> Vec<String> {
        self.texts.into_iter().collect()
    }

    pub fn into_series(self) -> Vec<Labels> {
        self.series.into_iter().collect()
    }

    pub fn is_empty(&self) -> bool {
        self.texts.is_empty() && self.series.is_empty()
    }

    /// Adds one series: its label names, its value of the listed label, or its whole label set,
    /// depending on the subject.
    pub fn add(&mut self, labels: &Labels) {
        if self.subject != ListingSubject::Series {
            for text in self.texts_in(labels) {
                self.add_text(text);
            }
        } else if !self.is_complete() {
            self.series.insert(labels.clone());
        }
    }

    /// Adds a name or a value.
    pub fn add_text(&mut self, text: &str) {
        if self.wants_text(text) {
            self.texts.insert(text.to_owned());
            if self.texts.len() > self.limit {
                self.texts.pop_last();
            }
        }
    }

    /// Adds another listing of the same subject.
    pub fn merge(&mut self, mut other: Listing) {
        if self.is_empty() && self.limit == other.limit {
            *self = other;
            return;
        }
        if self.texts.len() < other.texts.len() {
            std::mem::swap(&mut self.texts, &mut other.texts);
        }
        self.texts.extend(other.texts);
        while self.texts.len() > self.limit {
            self.texts.pop_last();
        }
        for labels in other.series {
            if !self.is_complete() {
                self.series.insert(labels);
            }
        }
    }

    /// Whether a listing of series has reached its limit, so that nothing can change it any more.
    pub fn is_complete(&self) -> bool {
        self.series.len() >= self.limit
    }

    /// Whether a series with these labels may change the listing.
    pub fn wants(&self, labels: &Labels) -> bool {
        if self.subject == ListingSubject::Series {
            return !self.is_complete();
        }
        self.texts_in(labels).into_iter().any(|text| self.wants_text(text))
    }

    /// Whether this name or value would change the listing.
    pub fn wants_text(&self, text: &str) -> bool {
        self.text_bound().is_none_or(|bound| text < bound) && !self.texts.contains(text)
    }

    /// The last text of a listing that has reached its limit. Only texts that sort before it are
    /// still taken. `None` while the listing is below its limit.
    pub fn text_bound(&self) -> Option<&str> {
        if self.texts.len() < self.limit { None } else { self.texts.last().map(String::as_str) }
    }

    /// The texts that a series with these labels contributes: all label names, or the value of the
    /// listed label.
    pub fn texts_in<'a>(&self, labels: &'a Labels) -> Vec<&'a str> {
        match &self.subject {
            ListingSubject::Names => labels.iter().map(|(name, _)| name).collect(),
            ListingSubject::Values(name) => labels.get(name).into_iter().collect(),
            ListingSubject::Series => Vec::new(),
        }
    }
}
