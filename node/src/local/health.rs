//! `tributary health`: asks the health port, where there is no other HTTP client, as in the
//! container image.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::PortArgs;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct HealthArgs {
    /// Fails also if a component has a problem, such as an edge that reaches no core, or if the
    /// cluster of a core is unhealthy
    #[arg(long)]
    strict: bool,
    /// With --strict, prints a recorded loss of data or diverged replicas without failing
    #[arg(long)]
    allow_losses: bool,
    /// Fails also until the cores have acknowledged data that this edge has sent since its start
    #[arg(long)]
    delivered: bool,
    #[command(flatten)]
    node: PortArgs,
}

pub async fn run(HealthArgs { strict, allow_losses, delivered, node }: HealthArgs) -> Result<()> {
    let address = node.ports()?.health.local();
    let status = get(address, "/health/status").await?;
    if status["healthy"] != true {
        bail!("the node is starting or stopping");
    }
    ensure!(!delivered || status["delivered"] != false, "no data of this edge has arrived yet");
    let components = status["components"].as_object().into_iter().flatten();
    let mut problems = Vec::new();
    for (name, component) in components {
        if let Some(error) = component["error"].as_str() {
            problems.push(format!("{name}: {error}"));
        }
    }
    // The node asks the other cores for this, and runs even if they are slow.
    let cluster = get(address, "/health/cluster").await.unwrap_or_else(|_| {
        problems.push("the health of the cluster is unknown: see 'tributary ctl status'".into());
        Value::Null
    });
    let sentences = cluster["problems"].as_array().into_iter().flatten();
    let cluster_problems = sentences.filter_map(Value::as_str).collect::<Vec<_>>().join(" ");
    let is_tolerated = allow_losses && problems.is_empty() && cluster["accepts_writes"] == true;
    if cluster["level"] == "unhealthy" {
        problems.push(format!(
            "the cluster is unhealthy. {cluster_problems} See 'tributary ctl status'."
        ));
    }
    let problems = problems.join("; ");
    if !problems.is_empty() {
        ensure!(!strict || is_tolerated, problems);
        println!("The node is running, but has problems: {problems}");
    } else if cluster["level"] == "degraded" {
        println!("The node is running, but its cluster is degraded. {cluster_problems}");
    } else {
        println!("The node is healthy.");
    }
    Ok(())
}

async fn get(address: SocketAddr, path: &str) -> Result<Value> {
    let answer = timeout(RESPONSE_TIMEOUT, exchange(address, path)).await;
    let answer = answer.unwrap_or_else(|late| Err(late.into()));
    answer.with_context(|| format!("no node answers on {address}: it is not running"))
}

async fn exchange(address: SocketAddr, path: &str) -> Result<Value> {
    let mut stream = TcpStream::connect(address).await?;
    let mut answer = String::new();
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).await?;
    stream.read_to_string(&mut answer).await?;
    let (_, body) = answer.split_once("\r\n\r\n").context("the answer is not HTTP")?;
    Ok(serde_json::from_str(body)?)
}
