//! The log on standard error, as text or as one JSON object per line.
//!
//! A JSON object has `timestamp`, `level`, `target`, `message` and the event's fields. Panics are
//! logged as JSON too, so that every line on standard error can be parsed.
//!
//! A `tracing` span that the filter enables logs its busy and idle time when it closes. Tributary's
//! spans have the level `debug`. In JSON, a line inside a span also has `span` and `spans`.
//!
//! The filter applies only to the log. The reports of queries get their spans at every level.

use std::io::{self, IsTerminal};

use anyhow::{Result, anyhow};
use tracing::Dispatch;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FmtSpan, FormatFields, Writer};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, fmt, registry};
use tributary_config::{Format, Level, Log};
use tributary_model::escape_controls;
use tributary_query::report;

/// The environment variable that overrides the configured level.
const FILTER_VARIABLE: &str = "RUST_LOG";

/// Starts logging. Must be called only once in a process.
pub fn start(log: &Log) -> Result<()> {
    let from_env = std::env::var(FILTER_VARIABLE).ok();
    let filter = filter(log, from_env.as_deref())?;
    if log.format == Format::Json {
        std::panic::set_hook(Box::new(|panic| {
            let place = panic.location().map(ToString::to_string);
            let reason = panic.payload_as_str().unwrap_or("unknown");
            tracing::error!(place, reason, "a task panicked");
        }));
    }
    subscriber(log.format, filter, BoxMakeWriter::new(io::stderr), io::stderr().is_terminal())
        .try_init()
        .map_err(|error| anyhow!("cannot start logging: {error}"))
}

fn subscriber(
    format: Format,
    filter: EnvFilter,
    writer: BoxMakeWriter,
    has_colours: bool,
) -> Dispatch {
    let lines = fmt::layer().with_writer(writer).with_span_events(FmtSpan::CLOSE);
    let lines = match format {
        Format::Text => lines.with_ansi(has_colours).fmt_fields(EscapedFields).boxed(),
        Format::Json => lines.json().flatten_event(true).boxed(),
    };
    registry().with(lines.with_filter(filter)).with(report::layer()).into()
}

/// Writes the message and the fields of a line of text. They may have names that a client or an
/// edge has chosen, which must neither control the terminal nor begin a line of their own.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut writer: Writer<'w>,
        fields: R,
    ) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        writer.write_str(&escape_controls(&text))
    }
}

fn filter(log: &Log, from_env: Option<&str>) -> Result<EnvFilter> {
    match from_env.filter(|text| !text.is_empty()) {
        Some(text) => EnvFilter::try_new(text).map_err(|error| {
            let example = "use levels such as info or warn,tributary_edge=debug";
            anyhow!("{FILTER_VARIABLE}={text} is not a valid log filter ({error}); {example}")
        }),
        None => Ok(EnvFilter::new(filter_text(log.level))),
    }
}

/// The filter for a configured level. Libraries log at most at `info`: their debug output may
/// contain requests, with credentials.
fn filter_text(level: Level) -> String {
    match level {
        // openraft logs every step of every group, and each message that another node does not
        // respond to. h2 logs each connection that violates the protocol, which anyone can do.
        Level::Error | Level::Warn => format!("{},openraft=off,h2=off", level.word()),
        Level::Info => "info,openraft=off,h2=off".to_owned(),
        Level::Debug | Level::Trace => {
            format!("info,openraft=off,h2=off,tributary={}", level.word())
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing::{debug_span, dispatcher};
    use tributary_query::report::{Phase, Recording, TARGET, current_report};

    use super::*;

    /// Returns the log of one span inside another.
    fn log_of_spans(format: Format, level: Level) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let writer = BoxMakeWriter::new(file.reopen().unwrap());
        let subscriber = subscriber(format, EnvFilter::new(filter_text(level)), writer, false);
        dispatcher::with_default(&subscriber, || {
            let _outer =
                debug_span!(target: "tributary::query", "request", tenant = "shop").entered();
            let _inner = debug_span!(target: "tributary::query", "evaluate").entered();
        });
        std::fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn span_logs_its_times_when_it_closes_if_the_level_enables_it() {
        assert_eq!(log_of_spans(Format::Text, Level::Info), "");
        assert_eq!(log_of_spans(Format::Json, Level::Info), "");

        let text = log_of_spans(Format::Text, Level::Debug);
        let inner = r#"request{tenant="shop"}:evaluate: tributary::query: close time.busy="#;
        assert!(text.contains(inner), "{text}");
        assert_eq!(text.matches(" time.idle=").count(), 2, "{text}");

        let json = log_of_spans(Format::Json, Level::Debug);
        let inner: serde_json::Value = serde_json::from_str(json.lines().next().unwrap()).unwrap();
        assert_eq!(inner["span"]["name"], "evaluate", "{json}");
        assert_eq!(inner["spans"][0]["tenant"], "shop", "{json}");
        assert!(inner["time.busy"].is_string() && inner["time.idle"].is_string(), "{json}");
    }

    #[test]
    fn names_cannot_control_the_terminal_or_forge_a_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let writer = BoxMakeWriter::new(file.reopen().unwrap());
        let subscriber = subscriber(Format::Text, EnvFilter::new("info"), writer, false);
        let name = "a\x1b[2J\nb";
        dispatcher::with_default(&subscriber, || tracing::info!(%name, "seen {name}"));
        let log = std::fs::read_to_string(file.path()).unwrap();
        assert!(log.contains("name=a") && !log.trim_end().contains(char::is_control), "{log}");
    }

    #[test]
    fn queries_have_reports_at_every_level_of_the_log() {
        for level in [Level::Error, Level::Info, Level::Trace] {
            let filter = EnvFilter::new(filter_text(level));
            let subscriber = subscriber(Format::Text, filter, BoxMakeWriter::new(io::sink), false);
            let phases = dispatcher::with_default(&subscriber, || {
                let recording = Recording::start(debug_span!(target: TARGET, "request"));
                let _query = recording.span().entered();
                let _other = debug_span!(target: "tributary::batch", "send").entered();
                drop(debug_span!(target: TARGET, "parse"));
                current_report().phases
            });
            assert_eq!(phases.into_keys().collect::<Vec<_>>(), [Phase::Parse], "{level:?}");
        }
    }

    #[test]
    fn environment_overrides_the_configured_level() {
        let log = Log { level: Level::Warn, ..Log::default() };
        for unset in [None, Some("")] {
            let filter = filter(&log, unset).expect("valid filter").to_string();
            assert!(filter.split(',').any(|directive| directive == "warn"), "{filter}");
        }
        assert_eq!(filter(&log, Some("debug")).expect("valid filter").to_string(), "debug");
    }

    #[test]
    fn only_tributary_logs_debug_output() {
        assert_eq!(filter_text(Level::Debug), "info,openraft=off,h2=off,tributary=debug");
        assert_eq!(filter_text(Level::Error), "error,openraft=off,h2=off");
    }

    #[test]
    fn invalid_filter_in_the_environment_is_an_error() {
        let error =
            filter(&Log::default(), Some("tributary=loud")).expect_err("no level").to_string();
        assert!(error.contains("RUST_LOG=tributary=loud"), "{error}");
    }
}
