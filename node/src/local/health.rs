//! `tributary health`: asks the health port, where there is no other HTTP client, as in the
//! container image.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::PortArgs;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct HealthArgs {
    /// Fails also if a component has a problem, such as an edge that reaches no core
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    node: PortArgs,
}

pub async fn run(HealthArgs { strict, node }: HealthArgs) -> Result<()> {
    let address = node.ports()?.health.local();
    let answer = timeout(RESPONSE_TIMEOUT, get_status(address))
        .await
        .unwrap_or_else(|late| Err(late.into()));
    let status =
        answer.with_context(|| format!("no node answers on {address}: it is not running"))?;
    if status["healthy"] != true {
        bail!("the node is starting or stopping");
    }
    let components = status["components"].as_object().into_iter().flatten();
    let problems = components
        .filter_map(|(name, component)| Some(format!("{name}: {}", component["error"].as_str()?)));
    match Vec::from_iter(problems).join("; ") {
        problems if problems.is_empty() => println!("The node is healthy."),
        problems if strict => bail!(problems),
        problems => println!("The node is running, but has problems. {problems}"),
    }
    Ok(())
}

async fn get_status(address: SocketAddr) -> Result<Value> {
    let mut stream = TcpStream::connect(address).await?;
    let mut answer = String::new();
    stream.write_all(b"GET /health/status HTTP/1.0\r\n\r\n").await?;
    stream.read_to_string(&mut answer).await?;
    let (_, body) = answer.split_once("\r\n\r\n").context("the answer is not HTTP")?;
    Ok(serde_json::from_str(body)?)
}
