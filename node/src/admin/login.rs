//! The handlers for `tributary ctl login` and `logout`.

use std::sync::Arc;

use async_trait::async_trait;
use tonic::{Request, Response, Status};
use tributary_admin_proto::login_server::Login;
use tributary_admin_proto::*;
use tributary_oidc::{DevicePoll, SignIn, SignInError, SignedIn};

use super::status::Answer;

pub(super) struct LoginService(pub(super) Option<Arc<SignIn>>);

#[async_trait]
impl Login for LoginService {
    async fn begin(&self, _: Request<BeginLoginRequest>) -> Answer<DeviceFlow> {
        let begun = self.sign_in()?.begin_device_flow().await.map_err(status)?;
        Ok(Response::new(DeviceFlow {
            flow: begun.flow,
            url: begun.url,
            user_code: begun.user_code,
            interval_ms: begun.interval.as_millis() as u64,
            timeout_ms: begun.timeout.as_millis() as u64,
        }))
    }

    async fn poll(&self, request: Request<PollLoginRequest>) -> Answer<PollLoginResponse> {
        let polled = self.sign_in()?.poll_device_flow(&request.get_ref().flow).await;
        let (session, slow_down_ms) = match polled.map_err(status)? {
            DevicePoll::Done(signed_in) => (Some(user_session(signed_in)), 0),
            DevicePoll::Pending(more) => (None, more.as_millis() as u64),
        };
        Ok(Response::new(PollLoginResponse { session, slow_down_ms }))
    }

    async fn refresh(&self, request: Request<SessionRequest>) -> Answer<UserSession> {
        let refreshed = self.sign_in()?.refresh(&request.get_ref().session).await;
        Ok(Response::new(user_session(refreshed.map_err(status)?)))
    }

    async fn logout(&self, request: Request<SessionRequest>) -> Answer<LogoutResponse> {
        self.sign_in()?.sign_out(&request.get_ref().session).await.map_err(status)?;
        Ok(Response::new(LogoutResponse {}))
    }
}

impl LoginService {
    fn sign_in(&self) -> Result<&SignIn, Status> {
        self.0.as_deref().ok_or_else(|| status(SignInError::not_configured()))
    }
}

fn user_session(SignedIn { session, name, valid }: SignedIn) -> UserSession {
    UserSession { session, name, valid_ms: valid.as_ms() }
}

fn status(error: SignInError) -> Status {
    match error {
        SignInError::Refused(reason) => Status::permission_denied(reason),
        SignInError::Unavailable(_) => Status::unavailable(error.to_string()),
    }
}
