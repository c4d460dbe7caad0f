//! Sends one OTLP request for each second: first those of the past, then each when it is over.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::bail;
use clap::{Args, value_parser};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep_until};
use tributary_test_client::{Body, Channel, Protocol};

use super::request::request;
use super::traffic::Traffic;
use crate::load::Answer;

const RETRY_BACKOFF: Duration = Duration::from_millis(200);

#[derive(Args)]
pub struct SendOptions {
    /// The address of an OTLP/HTTP port
    #[arg(long)]
    to: SocketAddr,
    /// A file with the next second to send, since 1970. It is updated after each request
    #[arg(long)]
    progress: PathBuf,
    /// The most seconds of the past that are sent in one second
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    speed: u32,
}

/// Sends until SIGTERM. It awaits the last response, so that the file of the progress is exact.
pub async fn send(traffic: &Traffic, options: &SendOptions) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    let channel = Channel::new(Protocol::Http, options.to);
    let first: u32 = fs::read_to_string(&options.progress)?.trim().parse()?;
    let new_progress = options.progress.with_extension("new");
    let began = Instant::now();
    let mut second = first;
    let mut earliest = began;
    loop {
        let body = Body::new(&request(traffic.spans(second)), None);
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(u64::from(second) + 1);
        let is_over_at = Instant::now() + end.duration_since(SystemTime::now()).unwrap_or_default();
        tokio::select! {
            biased;
            _ = terminate.recv() => return Ok(()),
            () = sleep_until(is_over_at.max(earliest)) => {}
        }
        match Answer::of(channel.export(&body).await) {
            Answer::Acked => {
                second += 1;
                fs::write(&new_progress, second.to_string())?;
                fs::rename(&new_progress, &options.progress)?;
                earliest = began + Duration::from_secs((second - first).into()) / options.speed;
            }
            // A request that may have been counted is repeated too, since an edge recognises it.
            Answer::Retry { .. } | Answer::Unknown(_) => earliest = Instant::now() + RETRY_BACKOFF,
            Answer::Partial { rejected_spans } => bail!("{rejected_spans} spans were rejected"),
            Answer::Refused(response) => bail!("a request was refused: {response}"),
        }
    }
}
