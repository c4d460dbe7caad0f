//! The errors of the control plane as gRPC statuses.

use tonic::{Code, Response, Status};
use tributary_backup::BackupError;
use tributary_control::ControlError;
use tributary_core::CoreError;
use tributary_rules::RulesError;

/// The maximum length of a status's message. It is sent as a header, whose size is limited.
const MAX_MESSAGE_CHARS: usize = 2000;

pub(super) type Answer<T> = Result<Response<T>, Status>;

pub(super) fn answer<T>(result: Result<T, impl Into<ControlError>>) -> Answer<T> {
    result.map(Response::new).map_err(status)
}

pub(super) fn backup_answer<T>(result: Result<T, BackupError>) -> Answer<T> {
    result.map(Response::new).map_err(|error| match error {
        BackupError::Cluster(change) => status(change),
        BackupError::Bucket(_) => with_message(Code::Unavailable, &error),
        _ => with_message(Code::FailedPrecondition, &error),
    })
}

pub(super) fn core_answer<T>(result: Result<T, CoreError>) -> Answer<T> {
    match result {
        Ok(answer) => Ok(Response::new(answer)),
        Err(CoreError::Control(error)) => Err(status(error)),
        Err(CoreError::Restore(error)) => backup_answer(Err(error)),
        Err(error) => Err(with_message(Code::Internal, &error)),
    }
}

pub(crate) fn status(error: impl Into<ControlError>) -> Status {
    use ControlError::*;
    let error = error.into();
    let code = match &error {
        denial if denial.is_denial() => Code::PermissionDenied,
        Rules(RulesError::Change(change)) => return status(change.clone()),
        Invalid(_) | Rules(RulesError::Invalid(_) | RulesError::InvalidFiles(_)) => {
            Code::InvalidArgument
        }
        UnknownTenant(_)
        | UnknownKey(_)
        | UnknownToken(_)
        | UnknownEdge(_)
        | Rules(RulesError::NotFound(_)) => Code::NotFound,
        Unavailable(_) | NameConnected(_) => Code::Unavailable,
        Rules(RulesError::Unreadable(_)) => Code::DataLoss,
        Pki(_) => Code::Internal,
        Refused(_)
        | BuiltInTenant(_)
        | ShorterRetention
        | EdgeConnected(_)
        | CoreDown { .. }
        | NotACore
        | NoCa => Code::FailedPrecondition,
    };
    with_message(code, &error)
}

fn with_message(code: Code, error: &impl ToString) -> Status {
    Status::new(code, error.to_string().chars().take(MAX_MESSAGE_CHARS).collect::<String>())
}
