//! The leaf that reads stored samples.

use std::fmt;

use async_trait::async_trait;
use tributary_query::source::{SelectorText, Series, SourceError};
use tributary_selection::Listing;
use tributary_store::TimeRange;

use super::operator::Operator;
use crate::context::Context;
use crate::listing::{ListRequest, read_listing};
use crate::reading::{ReadRequest, Sources};
use crate::selector::Selector;
use crate::series::read_series;
use crate::shards::wanted::Wanted;

pub(crate) struct Stored(pub(crate) Selector);

#[async_trait]
impl Operator for Stored {
    fn children(&self) -> Vec<&dyn Operator> {
        Vec::new()
    }

    async fn samples(
        &self,
        context: Context<'_>,
        range: TimeRange,
    ) -> Result<Vec<Series>, SourceError> {
        let selection = &context.selection(&self.0, range);
        let read =
            context.read(Wanted::new(&self.0, Sources::STORED, range), |shards| async move {
                let reading = shards.reading.clone();
                read_series(&shards, &ReadRequest { selection: selection.clone(), reading }).await
            });
        read.await
    }

    async fn list(
        &self,
        context: Context<'_>,
        request: &ListRequest,
    ) -> Result<Listing, SourceError> {
        let selection = &context.selection(&self.0, request.range);
        let wanted = Wanted::new(&self.0, Sources::STORED, request.range);
        let read = context.read(wanted, |shards| async move {
            read_listing(&shards, selection.clone(), request).await
        });
        read.await
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stored samples: {}", SelectorText(&self.0.matchers))
    }
}
