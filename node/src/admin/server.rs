//! The side of the admin API that answers.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use tributary_proto::admin::admin_server::{Admin, AdminServer};
use tributary_proto::admin::{
    ChangeSettingAnswer, ChangeSettingRequest, DrainCoreRequest, FinishUpgradeAnswer,
    FinishUpgradeRequest, LeavingCore, ListEdgesAnswer, ListEdgesRequest, RemoveCoreRequest,
    RemoveEdgeAnswer, RemoveEdgeRequest, StatusAnswer, StatusRequest,
};
use tributary_raft::{ChangeError, Cluster, EdgeReports, MetaCommand};

use super::edges::EdgeDirectory;
use crate::config::change_setting;

pub(crate) struct AdminService {
    pub(crate) cluster: Cluster,
    pub(crate) edges: Arc<EdgeDirectory>,
    /// Whether the process is `tributary dev`, which takes its settings from its file at each start.
    pub(crate) is_dev: bool,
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

    async fn drain_core(
        &self,
        request: Request<DrainCoreRequest>,
    ) -> Result<Response<LeavingCore>, Status> {
        let DrainCoreRequest { core, force } = request.into_inner();
        let node = self.cluster.drain(&core, force).await.map_err(refusal)?;
        Ok(Response::new(LeavingCore { node }))
    }

    async fn remove_core(
        &self,
        request: Request<RemoveCoreRequest>,
    ) -> Result<Response<LeavingCore>, Status> {
        let node = self.cluster.remove(&request.get_ref().core).await.map_err(refusal)?;
        Ok(Response::new(LeavingCore { node }))
    }

    async fn change_setting(
        &self,
        request: Request<ChangeSettingRequest>,
    ) -> Result<Response<ChangeSettingAnswer>, Status> {
        if self.is_dev {
            return Err(Status::failed_precondition(
                "'tributary dev' takes its settings from its configuration file: change them there",
            ));
        }
        let ChangeSettingRequest { name, value, force } = request.into_inner();
        let from = self.cluster.node.roster().settings.clone();
        let to = change_setting(&from, &name, &value, force).map_err(Status::invalid_argument)?;
        self.cluster
            .groups
            .change_state(&MetaCommand::ChangeSettings { from, to })
            .await
            .map_err(refusal)?;
        Ok(Response::new(ChangeSettingAnswer {}))
    }

    async fn finish_upgrade(
        &self,
        _: Request<FinishUpgradeRequest>,
    ) -> Result<Response<FinishUpgradeAnswer>, Status> {
        self.cluster.groups.change_state(&MetaCommand::FinishUpgrade).await.map_err(refusal)?;
        Ok(Response::new(FinishUpgradeAnswer { level: self.cluster.node.roster().level }))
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
        let forgotten = self.cluster.groups.change_state(&MetaCommand::RemoveEdges { ids }).await;
        forgotten.map_err(refusal)?;
        Ok(RemoveEdgeAnswer { removed })
    }
}

fn refusal(error: ChangeError) -> Status {
    match error {
        ChangeError::Unavailable(_) => Status::unavailable(error.to_string()),
        ChangeError::Refused(reason) => Status::failed_precondition(reason),
    }
}
