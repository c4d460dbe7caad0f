//! The side of the admin API that answers.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use tributary_proto::admin::admin_server::{Admin, AdminServer};
use tributary_proto::admin::{
    ListEdgesAnswer, ListEdgesRequest, RemoveEdgeAnswer, RemoveEdgeRequest, StatusAnswer,
    StatusRequest,
};
use tributary_raft::{Cluster, EdgeReports, MetaCommand};

use super::edges::EdgeDirectory;

pub(crate) struct AdminService {
    pub(crate) cluster: Cluster,
    pub(crate) edges: Arc<EdgeDirectory>,
}

#[async_trait]
impl Admin for AdminService {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusAnswer>, Status> {
        Ok(Response::new(self.cluster.status().await))
    }

    async fn list_edges(
        &self,
        _: Request<ListEdgesRequest>,
    ) -> Result<Response<ListEdgesAnswer>, Status> {
        Ok(Response::new(ListEdgesAnswer { edges: self.edges.list().await }))
    }

    async fn remove_edge(
        &self,
        request: Request<RemoveEdgeRequest>,
    ) -> Result<Response<RemoveEdgeAnswer>, Status> {
        self.remove(request.into_inner()).await.map(Response::new)
    }
}

impl AdminService {
    pub(crate) fn router(self) -> Router {
        Routes::new(AdminServer::new(self)).into_axum_router()
    }

    /// Removes edges for good. Their producers are closed first, so that a repeated call finishes an interrupted one.
    async fn remove(&self, request: RemoveEdgeRequest) -> Result<RemoveEdgeAnswer, Status> {
        let RemoveEdgeRequest { edge, force } = request;
        let is_meant = |name: &str, id: &str| {
            name == edge || id == edge || name.strip_prefix("edge/") == Some(&edge)
        };
        let mut removed = self.edges.list().await;
        removed.retain(|known| is_meant(&known.name, &known.id));
        if removed.is_empty() {
            let reason = format!("there is no edge {edge:?}: see 'tributary ctl edge list'");
            return Err(Status::not_found(reason));
        }
        if let Some(connected) = removed.iter().find(|known| known.is_connected && !force) {
            return Err(Status::failed_precondition(format!(
                "{} was connected within the last {} s: stop it, and try again after that time. --force removes it at once",
                connected.name,
                EdgeReports::AWAY_AFTER_MS / 1000
            )));
        }
        let cores = self.cluster.status().await.cores;
        if let Some(away) = cores.iter().find(|core| !core.problem.is_empty() && !force) {
            return Err(Status::failed_precondition(format!(
                "the edge may be connected to {}, which does not answer: {}. --force removes it nevertheless",
                away.name, away.problem
            )));
        }
        let ids: Vec<_> = removed.iter().map(|known| known.id.clone()).collect();
        self.cluster.close_edges(&ids).await.map_err(Status::unavailable)?;
        let forgotten = self.cluster.meta.propose(&MetaCommand::RemoveEdges { ids }).await;
        forgotten.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(RemoveEdgeAnswer { removed })
    }
}
