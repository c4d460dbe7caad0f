//! `tributary ctl import`: copies the samples of another server (decision 0066).
//!
//! It takes one metric after the other, each in slices of time, and notes each finished slice in a
//! file. Writing a sample is idempotent, so a slice can be repeated.

mod progress;
mod source;
mod target;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use tokio::time::Instant;
use tributary_model::{METRIC_NAME, rfc3339};
use tributary_runtime::{Clock, DAY_MS, SystemClock};

use self::progress::Progress;
use self::source::{Slice, Source};
use self::target::Target;
use crate::http_api::CoreArgs;
use crate::rules::time_ms;
use crate::table::time;

/// The period that a metric's first slice covers. Slices grow up to a day while they have few
/// samples.
const FIRST_SLICE_MS: i64 = 2 * 3_600_000;
/// The shortest period to which a slice is reduced when the source refuses it.
const MIN_SLICE_MS: i64 = 10_000;
const SMALL_SLICE_SAMPLES: usize = 250_000;
const PRINT_EVERY: Duration = Duration::from_secs(2);

#[derive(Args)]
pub struct ImportArgs {
    /// URL of the server's API without /api/v1, such as http://prometheus:9090 or
    /// http://mimir/prometheus
    source: String,
    /// Start of the range: a duration before now, such as 30d, or a time such as
    /// 2026-01-02T15:04:05Z
    #[arg(long, value_name = "TIME")]
    from: String,
    /// End of the range [default: now]
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Only the series that this selector matches, such as '{job="shop"}' [default: all]
    #[arg(long = "match", value_name = "SELECTOR")]
    selector: Option<String>,
    /// A label to set on all series, or to remove if the value is empty. It can be repeated
    #[arg(long = "label", value_name = "NAME=VALUE")]
    labels: Vec<String>,
    /// YAML file with the source's headers, basic_auth, sigv4, tls, proxy_url and timeout
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    core: CoreArgs,
    /// File in which the progress is kept. It is deleted at the end
    #[arg(long, value_name = "FILE", default_value = "tributary-import.json")]
    progress_file: PathBuf,
    /// Goes on if the core rejects samples, for example for the limits of the tenant
    #[arg(long)]
    skip_rejected: bool,
}

pub(crate) async fn run(args: ImportArgs) -> Result<()> {
    let mut labels = Vec::new();
    for label in &args.labels {
        match label.split_once('=') {
            Some((name, value)) if !["", METRIC_NAME].contains(&name) => labels.push((name, value)),
            _ => bail!("--label takes NAME=VALUE, for another label than __name__"),
        }
    }
    let mut progress = open_progress(&args)?;
    let mut source = Source::new(&args)?;
    let target = Target::new(&args)?;
    let mut metrics = source.metric_names(progress.from_ms, progress.to_ms).await?;
    let metric_count = metrics.len();
    metrics.retain(|metric| *metric >= progress.metric);
    let began = Instant::now();
    let mut printed = Instant::now();
    for (index, metric) in metrics.iter().enumerate() {
        progress.begin(metric);
        let mut slice_ms = FIRST_SLICE_MS;
        while progress.done_ms < progress.to_ms {
            let until_ms = progress.to_ms.min(progress.done_ms + slice_ms);
            let mut series = match source.read(metric, progress.done_ms, until_ms).await? {
                Slice::Series(series) => series,
                Slice::Refused(reason) => {
                    slice_ms = (until_ms - progress.done_ms) / 4;
                    ensure!(
                        slice_ms >= MIN_SLICE_MS,
                        "cannot read even a short time of {metric}, so narrow --match: {reason}"
                    );
                    continue;
                }
            };
            for (series_labels, _) in &mut series {
                for (name, value) in &labels {
                    series_labels.set(name, value);
                }
            }
            let samples: usize = series.iter().map(|(_, points)| points.len()).sum();
            let rejected = target.write(series).await.with_context(|| {
                format!("cannot store {metric}; the same command goes on from there")
            })?;
            progress.finish_slice(until_ms, samples as u64 - rejected, rejected)?;
            if samples < SMALL_SLICE_SAMPLES {
                slice_ms = DAY_MS.min(4 * slice_ms);
            }
            if printed.elapsed() >= PRINT_EVERY {
                let done = index as f64 + progress.share_of_metric();
                let left = began.elapsed().as_secs_f64() / done * (metrics.len() as f64 - done);
                let number = metric_count - metrics.len() + index + 1;
                let samples = progress.samples;
                eprintln!(
                    "metric {number} of {metric_count}, {metric}: {samples} samples so far; about {} more",
                    time(left as u64 + 1)
                );
                printed = Instant::now();
            }
        }
    }
    let [from, to] = [progress.from_ms, progress.to_ms].map(rfc3339::format);
    println!(
        "Imported {} samples of {metric_count} metrics, from {from} to {to}.",
        progress.samples
    );
    if progress.rejected > 0 {
        println!("The core has rejected {} samples.", progress.rejected);
    }
    progress.delete()
}

/// Loads the progress of an interrupted import with the same arguments, or else starts a new one.
fn open_progress(args: &ImportArgs) -> Result<Progress> {
    let ImportArgs { source, from, to, selector, labels, progress_file, .. } = args;
    let CoreArgs { tenant, url, .. } = &args.core;
    let command = format!("{source} {from} {to:?} {selector:?} {labels:?} {url} {tenant:?}");
    if let Some(progress) = Progress::load(progress_file, &command)? {
        eprintln!("Going on with {}, as {} says.", progress.metric, progress_file.display());
        return Ok(progress);
    }
    let parse = |flag, text: &str| time_ms(text).map_err(anyhow::Error::msg).context(flag);
    let from_ms = parse("--from", from)?;
    let to_ms = to.as_deref().map_or(Ok(SystemClock.now_ms()), |to| parse("--to", to))?;
    ensure!(from_ms < to_ms, "--from has to be before --to");
    Ok(Progress::new(progress_file, command, from_ms, to_ms))
}
