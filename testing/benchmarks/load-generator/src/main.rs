//! - `tributary-bench load`: sends spans to a receiver and says, in one line of JSON, what was
//!   acknowledged.
//! - `tributary-bench series`: writes remote-write requests to its standard output, each preceded
//!   by its length as four bytes, the most significant first; then a length of 0 and one line of
//!   JSON on what was in them.
//! - `tributary-bench machines`: writes the scrapes of many machines in the same form, without the
//!   JSON.
//! - `tributary-bench company`: generates the traffic of a company, for an edge or for a peer.

use std::io::{BufWriter, Write};
use std::process::ExitCode;

use clap::{Args, Parser, Subcommand};
use tributary_bench::company::{self, Metric, SendOptions};
use tributary_bench::load::{Options, prepare};
use tributary_traffic::company::{Company, Traffic};
use tributary_traffic::series::{self, Fleet, Requests, Scrapes};

#[derive(Parser)]
#[command(name = "tributary-bench", version, about = "Load for OTLP receivers and for stores")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Sends spans and prints what was acknowledged
    Load(Box<Options>),
    /// Writes what a store of span metrics gets as Prometheus remote-write requests
    Series(SeriesOptions),
    /// Writes the metrics of many machines as Prometheus remote-write requests
    Machines(Fleet),
    /// Generates the traffic of a company with many services
    Company {
        #[command(flatten)]
        company: Company,
        #[command(subcommand)]
        form: CompanyForm,
    },
}

#[derive(Subcommand)]
enum CompanyForm {
    /// Sends its spans over OTLP/HTTP until SIGTERM or --until: those of the past, then those of the present
    Spans(SendOptions),
    /// Writes its span metrics as counters, for VictoriaMetrics's /api/v1/import
    Counters {
        #[arg(long, value_enum, default_value_t = Metric::Calls)]
        metric: Metric,
        /// The first second whose spans are counted
        #[arg(long)]
        origin: u32,
        #[command(flatten)]
        period: Period,
    },
    /// Writes a row for each span, in ClickHouse's format RowBinary
    Rows(Period),
}

#[derive(Args)]
struct Period {
    /// The start of the period, in seconds since 1970
    #[arg(long)]
    from: u32,
    /// The end of the period
    #[arg(long)]
    until: u32,
}

#[derive(Args)]
struct SeriesOptions {
    #[command(flatten)]
    shape: series::Shape,
    /// In one request
    #[arg(long, default_value_t = 8)]
    windows: usize,
}

fn main() -> anyhow::Result<ExitCode> {
    match Arguments::parse().command {
        Command::Load(options) => load(*options),
        Command::Series(options) => series(&options),
        Command::Machines(fleet) => {
            write_requests(Scrapes::new(fleet), &mut std::io::stdout().lock())?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Company { company, form } => generate_company(&Traffic::new(company), form),
    }
}

fn generate_company(traffic: &Traffic, form: CompanyForm) -> anyhow::Result<ExitCode> {
    let mut out = BufWriter::with_capacity(1 << 16, std::io::stdout().lock());
    match form {
        CompanyForm::Spans(options) => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(company::send(traffic, &options))?;
        }
        CompanyForm::Counters { metric, origin, period } => {
            company::write_counters(traffic, metric, origin, period.from..period.until, &mut out)?;
        }
        CompanyForm::Rows(period) => {
            company::write_rows(traffic, period.from..period.until, &mut out)?;
        }
    }
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn series(options: &SeriesOptions) -> anyhow::Result<ExitCode> {
    options.shape.check()?;
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut requests = Requests::new(&options.shape, options.windows);
    write_requests(requests.by_ref(), &mut out)?;
    serde_json::to_writer(&mut out, &requests.survey().summary())?;
    out.flush()?;
    Ok(ExitCode::SUCCESS)
}

fn write_requests(
    requests: impl Iterator<Item = Vec<u8>>,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    for request in requests {
        out.write_all(&u32::try_from(request.len())?.to_be_bytes())?;
        out.write_all(&request)?;
        out.flush()?;
    }
    out.write_all(&0u32.to_be_bytes())?;
    Ok(out.flush()?)
}

fn load(options: Options) -> anyhow::Result<ExitCode> {
    // The load generator uses one thread, and leaves the rest of the machine to the receiver.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let wait = options.wait;
    let report = runtime.block_on(async {
        let prepared = prepare(options).await?;
        if wait {
            await_line()?;
        }
        prepared.run().await
    })?;
    println!("{}", serde_json::to_string(&report)?);
    let sound = report.failed_requests + report.unknown_requests + report.rejected_spans == 0;
    Ok(if sound { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints `ready`, and waits for a line of input. Blocking is harmless, since no request is in
/// flight.
fn await_line() -> anyhow::Result<()> {
    println!("ready");
    std::io::stdout().flush()?;
    std::io::stdin().read_line(&mut String::new())?;
    Ok(())
}
