//! Listings from other nodes: the request and its answer, as messages of `query.proto` and back.

use tributary_model::codec::DecodeError::Bad;
use tributary_proto::query::labels_request::Subject;
use tributary_proto::query::{self as proto, answer, request};
use tributary_selection::{Listing, ListingSubject};
use tributary_store::View;

use super::NodePart;
use super::answers::{AnswerError, WRONG_KIND, read_label_sets, write_label_sets};
use super::serve::invalid;
use crate::memory::MemoryCheck;
use crate::source::SourceError;
use crate::span_series::SpanSeries;
use crate::span_series::listing::{PartOfListing, listing_in};
use crate::span_series::reading::ReadRequest;

impl SpanSeries {
    pub(in crate::span_series) async fn listings_of_others(
        &self,
        parts: &[NodePart],
        read: ReadRequest,
        subject: &ListingSubject,
        limit: usize,
    ) -> Result<Vec<PartOfListing>, SourceError> {
        let (kind, label) = match subject {
            ListingSubject::Names => (Subject::Names, String::new()),
            ListingSubject::Values(label) => (Subject::Values, label.clone()),
            ListingSubject::Series => (Subject::Series, String::new()),
        };
        let request = proto::LabelsRequest {
            read: Some(read.into()),
            subject: kind.into(),
            label,
            limit: limit as u64,
        };
        let read = |answer| {
            read_listing(answer, Listing::new(subject.clone(), limit), &self.options.memory)
        };
        self.ask_parts(parts, request::Kind::Labels(request), read).await
    }
}

/// Lists shards of this node for another one.
pub(super) async fn answer_labels(
    views: &[View],
    request: proto::LabelsRequest,
) -> Result<answer::Kind, SourceError> {
    let subject = match request.subject() {
        Subject::Names => ListingSubject::Names,
        Subject::Values => ListingSubject::Values(request.label),
        Subject::Series => ListingSubject::Series,
        Subject::Unspecified => return Err(invalid(Bad("subject of a listing"))),
    };
    let read = request.read.ok_or(Bad("selection")).and_then(ReadRequest::try_from);
    let read = read.map_err(invalid)?;
    let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
    Ok(write_listing(listing_in(views, &read, &subject, limit).await?))
}

fn write_listing(PartOfListing { listing, has_span_metrics }: PartOfListing) -> answer::Kind {
    let labels = Some(write_label_sets(listing.series().iter()));
    let texts = listing.into_texts();
    answer::Kind::Labels(proto::LabelsResponse { labels, has_span_metrics, texts })
}

/// Adds an answer to an empty listing.
fn read_listing(
    answer: answer::Kind,
    mut listing: Listing,
    memory: &MemoryCheck,
) -> Result<PartOfListing, AnswerError> {
    let answer::Kind::Labels(answer) = answer else { return Err(WRONG_KIND) };
    for labels in read_label_sets(answer.labels, memory)? {
        listing.add(&labels);
    }
    for text in answer.texts {
        listing.add_text(&text);
    }
    Ok(PartOfListing { listing, has_span_metrics: answer.has_span_metrics })
}

#[cfg(test)]
mod tests {
    use tributary_model::Labels;

    use super::*;

    #[test]
    fn labels_that_share_a_long_text_are_refused_before_they_are_expanded() {
        let empty = Listing::new(ListingSubject::Series, usize::MAX);
        let mut listing = empty.clone();
        for number in 0..1000 {
            listing.add(&Labels::from_pairs([("a", "x".repeat(1000)), ("b", number.to_string())]));
        }
        let answer = write_listing(PartOfListing { listing, has_span_metrics: false });
        let memory =
            MemoryCheck::new(|bytes| if bytes > 500_000 { Err("too much".into()) } else { Ok(()) });
        assert!(matches!(read_listing(answer, empty, &memory), Err(AnswerError::Memory(_))));
    }
}
