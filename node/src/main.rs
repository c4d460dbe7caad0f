//! The binary `tributary`. Its first argument selects the command.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use tributary_bucket::BucketUrl;
use tributary_config::{Config, Format, Role};
use tributary_core::CoreError;
use tributary_ctl as ctl;
use tributary_memory::{
    CountingAllocator, IDLE_THREAD_LIFETIME, release_thread_pages_periodically, tune_for_limit,
};
use tributary_model::rfc3339;
use tributary_node::process::{Joining, RestoreSource};
use tributary_node::{core, edge, kafka, local, logs, process, restore};
use tributary_otlp::pod::{NAMESPACE, WORKLOAD};
use tributary_platform::{max_open_files, set_open_files_limit};
use tributary_runtime::{Clock, SystemClock, TaskFailure};
use tributary_time::Timestamp;

type ExitCode = u8;
const SUCCESS: ExitCode = 0;
const FAILURE: ExitCode = 1;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

#[derive(Parser)]
#[command(
    name = "tributary",
    version,
    about = "Counts OpenTelemetry spans and answers queries about them like a Prometheus server"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs an edge and a core in one process, for trying out and for development
    Dev(NodeArgsWithDemo),
    /// Runs a core: it stores the counts of edges, answers queries, and receives spans itself
    Core(CoreArgs),
    /// Runs an edge: it counts spans and sends the counts to a core
    Edge(EdgeArgs),
    /// Tools for operators
    Ctl {
        #[command(subcommand)]
        command: ctl::Command,
    },
    /// Makes a data folder with a copy of a cluster's data from its backup, to look at with `dev`
    Restore {
        /// URL of the backup. Its encryption key is in TRIBUTARY_BACKUP_KEY or in backup.encryption_key_file
        #[arg(value_name = "URL")]
        url: BucketUrl,
        /// Data folder to create. It must not exist, or be empty
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Time to go back to, such as 2026-03-01T12:00:00Z. The default is the end of the backup
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Option<Timestamp>,
        /// Restores what there is, although the backup has a gap
        #[arg(long)]
        accept_loss: bool,
        /// Configuration file, for backup.encryption_key_file and backup.credentials_file
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
    },
    /// Checks whether the node on this machine is healthy
    Health(local::health::HealthArgs),
    /// Internal commands that install.sh uses to talk to the cluster
    #[command(hide = true)]
    Installer(local::installer::InstallerArgs),
    /// Checks a configuration file and prints all errors. It does not read secrets or certificates
    Check {
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

#[derive(clap::Args)]
struct NodeArgs {
    /// Data folder. It is created if it does not exist
    #[arg(long, value_name = "DIR", default_value = "./data")]
    data: PathBuf,
    /// IP address of all ports, instead of loopback. The ports then require TLS and API keys
    #[arg(long, value_name = "IP")]
    listen: Option<String>,
    /// Host name or IP address under which others reach this core. An edge has those that its token
    /// names
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Number to add to every port
    #[arg(long, value_name = "N", default_value_t = 0)]
    port_offset: u16,
    /// Configuration file. docs/reference/configuration.md describes its fields
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Prints the complete configuration, including defaults, and exits
    #[arg(long)]
    print_config: bool,
    /// Format of the log on standard error, text or json. Overrides the configuration file
    #[arg(long, value_name = "FORMAT", env = "TRIBUTARY_LOG_FORMAT")]
    log_format: Option<Format>,
}

#[derive(clap::Args)]
struct NodeArgsWithDemo {
    #[command(flatten)]
    node: NodeArgs,
    /// Also receives generated traffic from a small web shop. With `dev`, it starts two more edges
    /// for this
    #[arg(long)]
    demo: bool,
    /// Seed of the generated traffic
    #[arg(long, value_name = "N", default_value_t = 1, requires = "demo", hide = true)]
    demo_seed: u64,
}

/// What a node needs only at its first start.
#[derive(clap::Args)]
struct JoinArgs {
    /// Admin ports of cores, through which a new node joins. Its token is in TRIBUTARY_TOKEN or in
    /// --token-file
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<String>,
    /// File with the token, or - for standard input
    #[arg(long, value_name = "FILE", requires = "join")]
    token_file: Option<PathBuf>,
    /// Name of a new node, if it is free and the token has none. The default is the name of the
    /// machine
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
}

impl JoinArgs {
    fn joining(self, init: bool) -> Joining {
        Joining {
            init,
            join: self.join,
            token_file: self.token_file,
            name: self.name,
            ..Joining::default()
        }
    }
}

#[derive(clap::Args)]
struct CoreArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Bootstraps a new cluster, with its CA and an operator key, unless the data folder already
    /// belongs to a cluster
    #[arg(long, group = "first")]
    init: bool,
    /// Restores the cluster whose backup is at this URL, unless the data folder already belongs to
    /// a cluster
    #[arg(long, value_name = "URL", group = "first")]
    restore: Option<BucketUrl>,
    /// Time to go back to, such as 2026-03-01T12:00:00Z. The default is the end of the backup
    #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "restore")]
    until: Option<Timestamp>,
    /// Restores what there is, although the backup has a gap
    #[arg(long, requires = "restore")]
    accept_loss: bool,
    /// Restores the backup although the old cores may still run, and ends their uploads for good
    #[arg(long, requires = "restore")]
    take_over: bool,
    #[command(flatten)]
    join: JoinArgs,
    /// Zone of the first core. The other cores get their zones from their tokens
    #[arg(long, value_name = "ZONE", requires = "first")]
    zone: Option<String>,
    /// Host name or IP address at which other nodes reach this core, if it is not the first --host.
    /// It may differ at each start
    #[arg(long, value_name = "HOST")]
    advertise: Option<String>,
}

#[derive(clap::Args)]
struct EdgeArgs {
    #[command(flatten)]
    node: NodeArgsWithDemo,
    #[command(flatten)]
    join: JoinArgs,
    /// Region of a new edge whose token has the region '*'. Its certificate then has the names in
    /// --host
    #[arg(long, requires = "join")]
    region: Option<String>,
    /// Only sends what the data folder of a stopped edge still holds, signs off, and exits
    #[arg(long)]
    drain: bool,
    /// Only tests DNS, the proxy, TCP, UDP, the MTU, the certificates and the clock on the way to
    /// the cores, and exits. The edge may be running
    #[arg(long, conflicts_with = "drain")]
    check: bool,
}

fn main() {
    let ended = match Cli::parse().command {
        Command::Dev(args) => run(
            args.node,
            Role::Core,
            Joining::default(),
            args.demo.then_some(args.demo_seed),
            |options| core::run(core::DEV, options),
        ),
        Command::Core(args) => {
            let CoreArgs { node, init, join, zone, advertise, .. } = args;
            let restore = args.restore.map(|url| RestoreSource {
                url,
                until: args.until,
                accepts_loss: args.accept_loss,
                takes_over: args.take_over,
            });
            let joining = join.joining(init || restore.is_some());
            run(node, Role::Core, Joining { zone, restore, ..joining }, None, |options| {
                core::run(core::CORE, process::Options { advertise, ..options })
            })
        }
        Command::Edge(EdgeArgs { node: args, join, drain: true, .. }) => {
            run(args.node, Role::Edge, join.joining(false), None, edge::drain)
        }
        Command::Edge(EdgeArgs { node: args, join, check: true, .. }) => {
            run(args.node, Role::Edge, join.joining(false), None, local::network_check::run)
        }
        Command::Edge(EdgeArgs { node: args, join, region, .. }) => run(
            args.node,
            Role::Edge,
            Joining { region, ..join.joining(false) },
            args.demo.then_some(args.demo_seed),
            edge::run,
        ),
        Command::Ctl { command } => block_on(ctl::run(command)),
        Command::Health(args) => run_command(local::health::run(args)),
        Command::Installer(args) => run_command(local::installer::run(args)),
        Command::Restore { url, data, until, accept_loss, config } => {
            let from = RestoreSource { url, until, accepts_loss: accept_loss, takes_over: false };
            run_command(restore(from, config, data))
        }
        Command::Check { file } => check_config(&file),
    };
    exit(ended.unwrap_or_else(|error| {
        let lines: Vec<_> =
            format!("{error:#}").lines().map(tributary_model::escape_controls).collect();
        eprintln!("tributary: {}", lines.join("\n"));
        FAILURE
    }));
}

/// Ends the process without the destructors of RocksDB's globals. A thread may still be deleting a
/// replica, and would abort the process at a mutex that no longer exists.
#[allow(unsafe_code, reason = "_exit has no safe interface")]
fn exit(code: ExitCode) -> ! {
    let _ = std::io::stdout().flush();
    // SAFETY: it takes no pointers and does not return.
    unsafe { libc::_exit(code.into()) }
}

fn run_command(command: impl Future<Output = Result<()>>) -> Result<ExitCode> {
    block_on(command).map(|()| SUCCESS)
}

fn block_on<T>(command: impl Future<Output = Result<T>>) -> Result<T> {
    end_with_reader();
    let runtime = tokio::runtime::Runtime::new().context("cannot start the async runtime")?;
    runtime.block_on(Box::pin(command))
}

/// Ends the process quietly when the reader of its output has ended, such as `head`.
/// The default action of SIGPIPE would also end it when a core closes a connection.
fn end_with_reader() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let text = panic.payload_as_str().unwrap_or_default();
        if text.starts_with("failed printing to") && text.contains("Broken pipe") {
            std::process::exit(128 + libc::SIGPIPE);
        }
        usual(panic);
    }));
}

fn check_config(file: &Path) -> Result<ExitCode> {
    kafka::check_support(&Config::load(file)?)?;
    println!("{} is valid", file.display());
    Ok(SUCCESS)
}

async fn restore(from: RestoreSource, config: Option<PathBuf>, data: PathBuf) -> Result<()> {
    let config = Config::load_or_default(config.as_deref())?;
    logs::start(&config.log)?;
    raise_file_limit();
    restore::restore(&from, &config, &data).await?;
    println!("The copy is complete. Look at it with: tributary dev --data {}", data.display());
    Ok(())
}

fn parse_time(text: &str) -> Result<Timestamp, &'static str> {
    let time = rfc3339::parse(text)
        .ok_or("a date and a time with its zone are expected, such as 2026-03-01T12:00:00Z")?;
    if time > SystemClock.now() {
        return Err("this time is in the future: check its date and its zone");
    }
    Ok(time)
}

/// Enables the deliberate bug that `TRIBUTARY_INJECTED_BUG` names. The suite `chaos` uses such
/// builds to check that the chaos tests find bugs.
#[cfg(feature = "injected-bugs")]
fn enable_test_bug() -> Result<()> {
    const INJECTED_BUG: &str = "TRIBUTARY_INJECTED_BUG";
    let Some(name) = std::env::var_os(INJECTED_BUG) else { return Ok(()) };
    let name = name.to_string_lossy();
    tributary_runtime::injected_bugs::inject(&name)
        .with_context(|| format!("{INJECTED_BUG} is set"))?;
    tracing::warn!(bug = %name, "an injected bug is enabled for a test: this process loses spans or counts them twice");
    Ok(())
}

/// Runs a node until it is stopped.
fn run<F: Future<Output = Result<()>>>(
    args: NodeArgs,
    role: Role,
    joining: Joining,
    demo: Option<u64>,
    start: impl FnOnce(process::Options) -> F,
) -> Result<ExitCode> {
    let mut config = Config::load_or_default(args.config.as_deref())?;
    config.log.format = args.log_format.unwrap_or(config.log.format);
    config.listen.address = args.listen.unwrap_or(config.listen.address);
    config.listen.hosts.extend(args.hosts);
    for dimension in [NAMESPACE, WORKLOAD].map(String::from) {
        if config.kubernetes.attributes && !config.edge.dimensions.contains(&dimension) {
            config.edge.dimensions.push(dimension);
        }
    }
    if args.print_config {
        print!("{}", config.to_yaml());
        return Ok(SUCCESS);
    }
    logs::start(&config.log)?;
    #[cfg(feature = "injected-bugs")]
    enable_test_bug()?;
    raise_file_limit();
    let budgets = process::budgets(&config, role);
    tune_for_limit(budgets.soft_limit_bytes);
    let format = config.log.format;
    // Many shards read their logs at the same moment. That would start hundreds of threads, and
    // each keeps about 10 MiB of the allocator's memory. Queries can take only eight threads for
    // each processor, so some are always left for syncs.
    let disk_threads = 16 + 10 * std::thread::available_parallelism().map_or(1, usize::from);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .max_blocking_threads(disk_threads)
        .thread_keep_alive(IDLE_THREAD_LIFETIME)
        .on_thread_park(release_thread_pages_periodically)
        .enable_all()
        .build();
    let runtime = runtime.context("cannot start the async runtime")?;
    let data = args.data;
    let port_offset = args.port_offset;
    let options = process::Options {
        data,
        port_offset,
        config,
        budgets,
        config_file: args.config,
        joining,
        advertise: None,
        demo,
    };
    // The main task owns all others, and runs the control plane. Its panic is an error like theirs.
    let main_task = AssertUnwindSafe(|| runtime.block_on(Box::pin(start(options))));
    let ended = catch_unwind(main_task)
        .unwrap_or_else(|panic| Err(TaskFailure::from_panic("the main task", &*panic).into()));
    // Do not wait for blocking tasks: all acknowledged data is on disk.
    runtime.shutdown_background();
    tributary_memory::erase_crash_note();
    match (ended, format) {
        (Ok(()), _) => Ok(SUCCESS),
        (Err(error), _) if matches!(error.downcast_ref(), Some(CoreError::Membership(end)) if end.needs_restart()) =>
        {
            tracing::warn!("{error}, and restarts now");
            Err(start_again()).context("cannot start again")
        }
        (Err(error), _) if error.is::<edge::Restart>() => {
            tracing::info!("{error}");
            Err(start_again()).context("cannot start again")
        }
        (Err(error), Format::Text) => Err(error),
        // The error has to be a JSON line, like the rest of the log.
        (Err(error), Format::Json) => {
            let error = format!("{error:#}");
            tracing::error!(error, "tributary failed");
            Ok(FAILURE)
        }
    }
}

/// Lets the process open as many files as the system allows it. The usual soft limit of 1,024 is
/// too low for 64 shards.
fn raise_file_limit() {
    if let Err(error) = set_open_files_limit(max_open_files()) {
        tracing::debug!(%error, "the limit of open files stays as it is");
    }
}

/// Replaces this process by a new one with the same command line and process id. Returns only if
/// that fails.
fn start_again() -> std::io::Error {
    let mut words = std::env::args_os();
    std::process::Command::new(words.next().unwrap_or_default()).args(words).exec()
}

#[cfg(test)]
#[path = "main_test.rs"]
mod tests;
