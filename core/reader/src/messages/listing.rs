//! Converts the request for a listing, and its response, to the messages of `query.proto` and back.

use tributary_model::codec::DecodeError::{self, Bad};
use tributary_proto::query::labels_request::Subject;
use tributary_proto::query::{self as proto, answer, request};
use tributary_query::MemoryCheck;
use tributary_selection::{Listing, ListingSubject};

use super::answers::{AnswerError, WRONG_KIND, read_label_sets, write_label_sets};
use crate::reading::ReadRequest;

/// The listing of some shards.
#[derive(Debug, PartialEq)]
pub(crate) struct PartOfListing {
    pub(crate) listing: Listing,
    /// Whether any of it comes from deltas. Only a core of release 0.1.0 needs to know.
    pub(crate) has_span_metrics: bool,
}

pub(crate) fn write_labels_request(
    read: ReadRequest,
    subject: &ListingSubject,
    limit: usize,
) -> request::Kind {
    let (kind, label) = match subject {
        ListingSubject::Names => (Subject::Names, String::new()),
        ListingSubject::Values(label) => (Subject::Values, label.clone()),
        ListingSubject::Series => (Subject::Series, String::new()),
    };
    request::Kind::Labels(proto::LabelsRequest {
        read: Some(read.into()),
        subject: kind.into(),
        label,
        limit: limit as u64,
    })
}

/// Decodes a request for a listing. Returns its selection, its subject (label names, label values
/// or series), and its limit.
pub(crate) fn read_labels_request(
    request: proto::LabelsRequest,
) -> Result<(ReadRequest, ListingSubject, usize), DecodeError> {
    let subject = match request.subject() {
        Subject::Names => ListingSubject::Names,
        Subject::Values => ListingSubject::Values(request.label),
        Subject::Series => ListingSubject::Series,
        Subject::Unspecified => return Err(Bad("subject of a listing")),
    };
    let read = request.read.ok_or(Bad("selection"))?.try_into()?;
    Ok((read, subject, usize::try_from(request.limit).unwrap_or(usize::MAX)))
}

pub(crate) fn write_listing(
    PartOfListing { listing, has_span_metrics }: PartOfListing,
) -> answer::Kind {
    let labels = Some(write_label_sets(listing.series().iter()));
    let texts = listing.into_texts();
    answer::Kind::Labels(proto::LabelsResponse { labels, has_span_metrics, texts })
}

/// Decodes a response into `listing`, which has to be empty.
pub(crate) fn read_listing(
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
