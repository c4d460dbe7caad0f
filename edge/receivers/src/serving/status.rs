//! `google.rpc.Status`: the body of an error response, with the time to wait before a retry.

use bytes::Bytes;
use prost::Message;
use serde_json::json;
use tributary_model::Encoding;

use super::reject_reason::RejectReason;

const RETRY_INFO: &str = "type.googleapis.com/google.rpc.RetryInfo";

#[derive(Clone, PartialEq, Message)]
pub struct RpcStatus {
    #[prost(int32, tag = "1")]
    pub code: i32,
    #[prost(string, tag = "2")]
    pub message: String,
    #[prost(message, repeated, tag = "3")]
    pub details: Vec<Any>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub struct RetryInfo {
    #[prost(message, optional, tag = "1")]
    pub retry_delay: Option<Delay>,
}

/// `google.protobuf.Duration`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Delay {
    #[prost(int64, tag = "1")]
    pub seconds: i64,
    #[prost(int32, tag = "2")]
    pub nanos: i32,
}

impl RpcStatus {
    /// Describes a rejected request, with a retry delay if it is retryable.
    pub(crate) fn from_reason(reason: &RejectReason) -> Self {
        let retry = reason.retry_after_s().map(|seconds| {
            let retry_delay = Some(Delay { seconds: seconds as i64, nanos: 0 });
            Any { type_url: RETRY_INFO.into(), value: RetryInfo { retry_delay }.encode_to_vec() }
        });
        RpcStatus {
            code: reason.code() as i32,
            message: reason.message(),
            details: retry.into_iter().collect(),
        }
    }

    pub(crate) fn encode_as(&self, encoding: Encoding) -> Bytes {
        match encoding {
            Encoding::Protobuf => self.encode_to_vec().into(),
            Encoding::Json => self.json().into(),
        }
    }

    fn json(&self) -> String {
        let code = self.code;
        let message = self.message.as_str();
        let retry = self.details.first().and_then(|any| RetryInfo::decode(&any.value[..]).ok());
        let Some(Delay { seconds, .. }) = retry.and_then(|retry| retry.retry_delay) else {
            return json!({ "code": code, "message": message }).to_string();
        };
        let delay = format!("{seconds}s");
        let details = json!([{ "@type": RETRY_INFO, "retryDelay": delay }]);
        json!({ "code": code, "message": message, "details": details }).to_string()
    }
}
