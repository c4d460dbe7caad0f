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
/// Of names and values it keeps the first ones in sort order, so the result does not depend on the
/// order in which shards are read. Of series it keeps those that were added first, so that a search
/// can end at the limit.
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

    /// The names or the values.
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

    /// Adds what the subject asks of one series.
    pub fn add(&mut self, labels: &Labels) {
        if self.subject != ListingSubject::Series {
            self.texts_of(labels).into_iter().for_each(|text| self.add_text(text));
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

    /// Whether nothing that is added can change the listing any more.
    pub(crate) fn is_complete(&self) -> bool {
        self.series.len() >= self.limit
    }

    /// Whether a series with these labels may change the listing.
    pub(crate) fn wants(&self, labels: &Labels) -> bool {
        if self.subject == ListingSubject::Series {
            return !self.is_complete();
        }
        self.texts_of(labels).into_iter().any(|text| self.wants_text(text))
    }

    /// Whether this name or value would change the listing.
    pub(crate) fn wants_text(&self, text: &str) -> bool {
        self.text_bound().is_none_or(|bound| text < bound) && !self.texts.contains(text)
    }

    /// Once the limit is reached, only texts that sort before this one are taken.
    pub(crate) fn text_bound(&self) -> Option<&str> {
        if self.texts.len() < self.limit { None } else { self.texts.last().map(String::as_str) }
    }

    /// The names or the value that the subject asks of these labels.
    pub(crate) fn texts_of<'a>(&self, labels: &'a Labels) -> Vec<&'a str> {
        match &self.subject {
            ListingSubject::Names => labels.iter().map(|(name, _)| name).collect(),
            ListingSubject::Values(name) => labels.get(name).into_iter().collect(),
            ListingSubject::Series => Vec::new(),
        }
    }
}
