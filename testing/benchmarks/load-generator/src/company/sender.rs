//! Sends one OTLP request for each second and region: first those of the past, then each when its
//! second is over.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{bail, ensure};
use clap::{Args, value_parser};
use futures::future::join_all;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep_until};
use tributary_test_client::{Body, Channel, Protocol};
use tributary_traffic::company::{Traffic, request};

use crate::load::ExportOutcome;

const RETRY_BACKOFF: Duration = Duration::from_millis(200);
const LATE_SECONDS: u32 = 60;

#[derive(Args)]
pub struct SendOptions {
    /// The address of an OTLP/HTTP port, once for each region
    #[arg(long)]
    to: Vec<SocketAddr>,
    /// A file with the next second to send, since 1970. It is updated after each second
    #[arg(long)]
    progress: PathBuf,
    /// The most seconds of the past that are sent in one second
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    speed: u32,
    /// The second after the last one to send
    #[arg(long, default_value_t = u32::MAX)]
    until: u32,
    /// The seconds that are sent at the same time, each on a connection of its own
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    in_flight: u32,
    /// Sends one span in this many a minute late
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    late_one_in: Option<u32>,
}

/// Sends up to the last second, or until SIGTERM. It finishes the current second unless a receiver
/// fails, so that the file of the progress is exact.
pub async fn send(traffic: &Traffic, options: &SendOptions) -> anyhow::Result<()> {
    let regions = traffic.company.regions;
    ensure!(options.to.len() == regions as usize, "give --to once for each of {regions} regions");
    let mut terminate = signal(SignalKind::terminate())?;
    let addresses = (0..options.in_flight).flat_map(|_| &options.to);
    let channels: Vec<_> = addresses.map(|to| Channel::new(Protocol::Http, *to)).collect();
    let first: u32 = fs::read_to_string(&options.progress)?.trim().parse()?;
    let new_progress = options.progress.with_extension("new");
    let began = Instant::now();
    for second in (first..options.until).step_by(options.in_flight as usize) {
        let next = second.saturating_add(options.in_flight).min(options.until);
        let bodies = (second..next).flat_map(|second| bodies(traffic, second, options.late_one_in));
        let mut unsent: Vec<_> = channels.iter().zip(bodies).collect();
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(next.into());
        let is_over_at = Instant::now() + end.duration_since(SystemTime::now()).unwrap_or_default();
        let earliest = began + Duration::from_secs((second - first).into()) / options.speed;
        let mut due = is_over_at.max(earliest);
        while !unsent.is_empty() {
            tokio::select! {
                biased;
                _ = terminate.recv() => return Ok(()),
                () = sleep_until(due) => {}
            }
            unsent = export(unsent).await?;
            due = Instant::now() + RETRY_BACKOFF;
        }
        fs::write(&new_progress, next.to_string())?;
        fs::rename(&new_progress, &options.progress)?;
    }
    Ok(())
}

/// The request of each region.
fn bodies(traffic: &Traffic, second: u32, late_one_in: Option<u32>) -> Vec<Body> {
    let company = &traffic.company;
    let mut by_region = vec![Vec::new(); company.regions as usize];
    let is_late = |index: &u32| late_one_in.is_some_and(|one_in| index.is_multiple_of(one_in));
    let mut spans: Vec<_> = (0..).zip(traffic.spans(second)).collect();
    spans.retain(|(index, _)| !is_late(index));
    if late_one_in.is_some() {
        spans.extend(
            (0..).zip(traffic.spans(second - LATE_SECONDS)).filter(|(index, _)| is_late(index)),
        );
    }
    for (_, span) in spans {
        by_region[company.region(span.instance) as usize].push(span);
    }
    by_region.into_iter().map(|spans| Body::new(&request(company, spans), None)).collect()
}

/// Sends each request once, and returns those that have to be sent again.
async fn export(requests: Vec<(&Channel, Body)>) -> anyhow::Result<Vec<(&Channel, Body)>> {
    let mut unsent = Vec::new();
    let responses = join_all(requests.iter().map(|(channel, body)| channel.export(body))).await;
    for ((channel, body), response) in requests.into_iter().zip(responses) {
        match ExportOutcome::from_export(response) {
            ExportOutcome::Acked => {}
            // A request that may have been counted is repeated too, since an edge recognises it.
            ExportOutcome::Retry { .. } | ExportOutcome::Unknown(_) => unsent.push((channel, body)),
            ExportOutcome::Partial { rejected_spans } => {
                bail!("{rejected_spans} spans were rejected")
            }
            ExportOutcome::Refused(response) => bail!("a request was refused: {response}"),
        }
    }
    Ok(unsent)
}
