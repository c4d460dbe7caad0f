//! The shards of one attempt at a read.

use std::sync::Arc;

use futures::future::try_join_all;
use tributary_proto::query::{answer, request};
use tributary_query::source::SourceError;
use tributary_store::View;

use super::open_shards::OpenShards;
use super::remote::{RemoteShards, encode};
use crate::limits::Limits;
use crate::messages::answers::AnswerError;
use crate::reading::Reading;

pub(crate) struct ShardSet {
    /// The shards of this core that may have some of the wanted data.
    pub(crate) views: Vec<View>,
    /// The shards of other cores that may have some.
    pub(super) remote: Vec<RemoteShards>,
    /// How all cores read their shards.
    pub(crate) reading: Reading,
    pub(crate) limits: Limits,
    pub(crate) open: Arc<OpenShards>,
    /// The cluster's format level.
    pub(super) level: u32,
}

impl ShardSet {
    /// Whether all cores that take part have a feature of this format level.
    pub(crate) fn supports(&self, level: u32) -> bool {
        !self.has_other_cores() || self.level >= level
    }

    pub(crate) fn has_other_cores(&self) -> bool {
        !self.remote.is_empty()
    }

    /// Sends a request to each other core, and converts the responses with `read`. The request is
    /// only built if there are other cores.
    pub(crate) async fn ask<T>(
        &self,
        request: impl FnOnce() -> request::Kind,
        read: impl Fn(answer::Kind) -> Result<T, AnswerError> + Copy,
    ) -> Result<Vec<T>, SourceError> {
        if !self.has_other_cores() {
            return Ok(Vec::new());
        }
        let request = encode(request());
        try_join_all(self.remote.iter().map(|core| core.ask(request.clone(), read))).await
    }
}
