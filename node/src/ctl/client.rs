//! Calls the admin API of a core.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use tributary_proto::admin::admin_client::AdminClient;
use tributary_proto::admin::{StatusAnswer, StatusRequest};

/// How long a core may take. It gives up earlier on a change that finds no majority.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(40);

/// How to reach a core, and what to print.
#[derive(Args)]
pub struct AdminArgs {
    /// Admin port of a core
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:7444")]
    address: String,
    /// Output format
    #[arg(long, short, value_enum, default_value_t = Output::Table)]
    pub(super) output: Output,
}

impl AdminArgs {
    pub(super) async fn status(&self) -> Result<StatusAnswer> {
        self.call(async |core| core.status(StatusRequest {}).await).await
    }

    /// Connects to the core and makes one call. Errors say what to do.
    pub(super) async fn call<A>(
        &self,
        call: impl AsyncFnOnce(&mut AdminClient<Channel>) -> Result<Response<A>, Status>,
    ) -> Result<A> {
        let address = &self.address;
        let wrong =
            || format!("{address:?} is not the address of an admin port, such as localhost:7444");
        let plain = address.strip_prefix("http://").unwrap_or(address).trim_end_matches('/');
        if !plain.contains(':') {
            bail!("{}", wrong());
        }
        let endpoint = Endpoint::from_shared(format!("http://{plain}")).with_context(wrong)?;
        let channel = endpoint.connect().await.with_context(|| {
            format!("cannot reach a core at {address}: is it running? --address names another one")
        })?;
        let answer =
            tokio::time::timeout(ANSWER_TIMEOUT, call(&mut AdminClient::new(channel))).await;
        let answer = answer.map_err(|_| anyhow!("the core at {address} does not answer: it may still be waiting for its cluster, as its log would say"))?;
        answer.map(Response::into_inner).map_err(|status| match status.code() {
            Code::Cancelled | Code::Unknown => {
                anyhow!("{address} is no admin port, or its core has just ended: a core prints its admin port at the start")
            }
            _ => anyhow!("{}", status.message()),
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Output {
    Table,
    Json,
}

pub(super) fn print_json(value: &serde_json::Value) {
    println!("{value:#}");
}
