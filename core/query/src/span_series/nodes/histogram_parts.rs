//! The parts of delta histograms from other nodes.

use tributary_model::Labels;
use tributary_model::codec::DecodeError::Bad;
use tributary_proto::query::{self as proto, answer, request};
use tributary_store::View;

use super::NodePart;
use super::answers::{self, AnswerError};
use super::serve::invalid;
use crate::source::SourceError;
use crate::span_series::reading::ReadRequest;
use crate::span_series::{PartOfSeries, SpanSeries};

impl SpanSeries {
    pub(in crate::span_series) async fn histogram_parts_of_others(
        &self,
        nodes: &[NodePart],
        read: ReadRequest,
        histograms: &[Labels],
    ) -> Result<Vec<PartOfSeries>, SourceError> {
        let request = request::Kind::HistogramParts(proto::HistogramPartsRequest {
            read: Some(read.into()),
            histograms: Some(answers::write_label_sets(histograms.iter())),
        });
        let read = |answer| answers::read_series(answer, &self.options.memory);
        self.ask_parts(nodes, request, read).await
    }

    /// Reads the parts in shards of this node for another one.
    pub(super) async fn answer_histogram_parts(
        &self,
        views: &[View],
        request: proto::HistogramPartsRequest,
    ) -> Result<answer::Kind, SourceError> {
        let read = request.read.ok_or(Bad("selection")).and_then(ReadRequest::try_from);
        let read = read.map_err(invalid)?;
        let histograms = match answers::read_label_sets(request.histograms, &self.options.memory) {
            Ok(histograms) => histograms,
            Err(AnswerError::Invalid(error)) => return Err(invalid(error)),
            Err(AnswerError::Memory(denied)) => return Err(denied.into()),
        };
        let series = self.histogram_parts_in(views, &read, &histograms).await?;
        Ok(answers::write_series(&PartOfSeries { series, has_span_metrics: true }))
    }
}
