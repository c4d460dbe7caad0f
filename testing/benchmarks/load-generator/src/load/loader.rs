//! Workers that take a request, send it until it gets a response, and put it back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use tributary_test_client::{self as client, Channel, Credentials};
use tributary_traffic::spans::{Catalogue, Generator};

use super::answer::ExportOutcome;
use super::options::{Options, Protocol};
use super::pace::Pace;
use super::report::{Expected, Percentiles, Report};
use super::supply::{Sending, Supply};
use crate::cpu;
use crate::recording;

/// A load test that is ready to start: all requests are built, and all connections are made.
pub struct Prepared {
    options: Options,
    generator: Generator,
    supply: Supply,
    channels: Vec<Arc<Channel>>,
}

/// The time that requests in flight may take after the end of the load.
const GRACE: Duration = Duration::from_secs(30);
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
const ERROR_CHARS: usize = 120;

/// Builds the requests and connects.
pub async fn prepare(options: Options) -> anyhow::Result<Prepared> {
    options.check()?;
    let seed = if options.encoder.is_some() { recording::SEED } else { options.seed };
    let mut generator = Generator::new(options.shape(), seed)?;
    let first_number = now_ns()?.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let count = options.prepared_requests();
    let requests = match options.encoder {
        Some(encoder) => {
            let recorded = encoder.requests(options.spans, generator.catalogue())?;
            recorded.into_iter().cycle().take(count).collect()
        }
        None => (0..count).map(|_| generator.request()).collect(),
    };
    let supply = Supply::new(requests, options.compression(), first_number);
    // HTTP/1.1 answers one request after the other: each worker has a connection of its own.
    let (protocol, connections) = match options.protocol {
        Protocol::Grpc => (client::Protocol::Grpc, options.connections),
        Protocol::Http => (client::Protocol::Http, options.connections * options.in_flight),
    };
    let credentials = Arc::new(Credentials::read(options.keys.as_deref(), options.ca.as_deref())?);
    let channel =
        || Arc::new(Channel::new(protocol, options.to).with_credentials(credentials.clone()));
    let channels: Vec<_> = (0..connections).map(|_| channel()).collect();
    for channel in &channels {
        channel.connect().await.context("the receiver cannot be reached")?;
    }
    Ok(Prepared { options, generator, supply, channels })
}

impl Prepared {
    pub async fn run(self) -> anyhow::Result<Report> {
        let Prepared { options, generator, supply, channels } = self;
        let lasts = options.duration()?;
        let every = options.rate.map(|rate| Duration::from_secs_f64(options.spans as f64 / rate));
        let cpu_before = cpu::process_seconds()?;
        let began = Instant::now();
        let trial = Arc::new(Trial {
            pace: Pace::new(lasts, every, options.requests),
            give_up: began + lasts + GRACE,
            state: Mutex::new(State { supply, outcome: Outcome::default() }),
        });
        let mut workers = JoinSet::new();
        for number in 0..options.connections * options.in_flight {
            workers.spawn(worker(trial.clone(), channels[number % channels.len()].clone()));
        }
        while let Some(ended) = workers.join_next().await {
            ended.context("a worker failed")??;
        }
        let seconds = began.elapsed().as_secs_f64();
        let cpu_seconds = cpu::process_seconds()? - cpu_before;
        let mut state = trial.state.lock();
        Ok(state.report(generator.catalogue(), seconds, cpu_seconds))
    }
}

struct Trial {
    pace: Pace,
    give_up: Instant,
    state: Mutex<State>,
}

/// The state that the workers share. They run on one thread, so its lock is never contended.
struct State {
    supply: Supply,
    outcome: Outcome,
}

#[derive(Default)]
struct Outcome {
    latencies: Vec<Duration>,
    acked_spans: u64,
    rejected_spans: u64,
    failed_requests: u64,
    unknown_requests: u64,
    unknown_spans: u64,
    retries: u64,
    sent_bytes: u64,
    errors: BTreeMap<String, u64>,
}

async fn worker(trial: Arc<Trial>, channel: Arc<Channel>) -> anyhow::Result<()> {
    while let Some(due) = trial.pace.next().await {
        let taken = trial.state.lock().supply.take(now_ns()?);
        let sending = taken.context("there are fewer prepared requests than workers")?;
        let since = due.since();
        let answer = send(&trial, &channel, &sending).await;
        trial.state.lock().record_outcome(sending, answer, since.elapsed());
    }
    Ok(())
}

/// Sends the same bytes until they are accepted or rejected, or the time is up.
async fn send(trial: &Trial, channel: &Channel, sending: &Sending) -> ExportOutcome {
    let mut backoff = INITIAL_BACKOFF;
    loop {
        trial.state.lock().outcome.sent_bytes += sending.body.framed.len() as u64;
        let answer = timeout_at(trial.give_up, channel.export(&sending.body)).await.map_or_else(
            |_| ExportOutcome::Unknown("no answer came".into()),
            ExportOutcome::from_export,
        );
        let ExportOutcome::Retry { after } = answer else { return answer };
        let wait = after.unwrap_or(backoff);
        if Instant::now() + wait >= trial.give_up {
            return ExportOutcome::Refused("not taken to the end".into());
        }
        sleep(wait).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
        trial.state.lock().outcome.retries += 1;
    }
}

impl State {
    fn record_outcome(&mut self, sending: Sending, answer: ExportOutcome, took: Duration) {
        let outcome = &mut self.outcome;
        let spans = sending.spans as u64;
        let acked = match answer {
            ExportOutcome::Acked => true,
            ExportOutcome::Partial { rejected_spans } => {
                outcome.rejected_spans += rejected_spans;
                true
            }
            ExportOutcome::Refused(said) => {
                outcome.failed_requests += 1;
                outcome.note(&said);
                false
            }
            ExportOutcome::Unknown(said) => {
                outcome.unknown_requests += 1;
                outcome.unknown_spans += spans;
                outcome.note(&said);
                false
            }
            // `send` never returns this variant.
            ExportOutcome::Retry { .. } => false,
        };
        if acked {
            outcome.acked_spans += spans;
            outcome.latencies.push(took);
        }
        self.supply.put(sending, acked);
    }

    fn report(&mut self, catalogue: &Catalogue, seconds: f64, cpu_seconds: f64) -> Report {
        let tally = self.supply.tally(catalogue.groups().len());
        let outcome = std::mem::take(&mut self.outcome);
        let mut latencies = outcome.latencies;
        Report {
            seconds,
            acked_requests: latencies.len() as u64,
            acked_spans: outcome.acked_spans,
            rejected_spans: outcome.rejected_spans,
            failed_requests: outcome.failed_requests,
            unknown_requests: outcome.unknown_requests,
            unknown_spans: outcome.unknown_spans,
            retries: outcome.retries,
            sent_bytes: outcome.sent_bytes,
            spans_per_second: outcome.acked_spans as f64 / seconds,
            ack_ms: Percentiles::from_latencies(&mut latencies),
            cpu_seconds,
            errors: outcome.errors,
            tally: Expected::from_tally(&tally, catalogue),
        }
    }
}

impl Outcome {
    fn note(&mut self, said: &str) {
        let short = said.chars().take(ERROR_CHARS).collect();
        *self.errors.entry(short).or_default() += 1;
    }
}

fn now_ns() -> anyhow::Result<u64> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).context("the clock is before 1970")?;
    u64::try_from(since.as_nanos()).context("the clock is after 2554")
}
