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
use tributary_runtime::{Clock, SystemClock};
use tributary_time::Millis;

use self::progress::Progress;
use self::source::{Slice, Source};
use self::target::Target;
use crate::http_api::CoreArgs;
use crate::rules::parse_time;
use crate::table::time;

/// The time range of the first slice in which a metric is imported. Later slices grow up to a day
/// while they have few samples.
const FIRST_SLICE: Millis = Millis::from_hours(2);
/// The shortest period to which a slice is reduced when the source refuses it.
const MIN_SLICE: Millis = Millis::from_secs(10);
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
    let target = Target::new(&args, progress.to)?;
    let mut metrics = source.metric_names(progress.from, progress.to).await?;
    let metric_count = metrics.len();
    metrics.retain(|metric| *metric >= progress.metric);
    let began = Instant::now();
    let mut printed = Instant::now();
    for (index, metric) in metrics.iter().enumerate() {
        progress.begin(metric);
        let mut slice_length = FIRST_SLICE;
        while progress.done_to < progress.to {
            let until = progress.to.min(progress.done_to + slice_length);
            let mut series = match source.read(metric, progress.done_to, until).await? {
                Slice::Series(series) => series,
                Slice::Refused(reason) => {
                    slice_length = (until - progress.done_to) / 4;
                    ensure!(
                        slice_length >= MIN_SLICE,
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
            progress.finish_slice(until, samples as u64 - rejected, rejected)?;
            if samples < SMALL_SLICE_SAMPLES {
                slice_length = Millis::DAY.min(4 * slice_length);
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
    let [from, to] = [progress.from, progress.to].map(rfc3339::format);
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
    let parse = |flag, text: &str| parse_time(text).map_err(anyhow::Error::msg).context(flag);
    let from = parse("--from", from)?;
    let to = to.as_deref().map_or(Ok(SystemClock.now()), |to| parse("--to", to))?;
    ensure!(from < to, "--from has to be before --to");
    Ok(Progress::new(progress_file, command, from, to))
}
