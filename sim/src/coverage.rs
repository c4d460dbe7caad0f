//! The rare paths of the product that a simulation has reached. Each is recognised by the line that
//! it logs.

use std::collections::BTreeSet;
use std::fmt::Debug;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{Targets, filter_fn};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{fmt, registry};

/// The rare code paths that simulations should reach, each given by a part of its log message.
pub const RARE_PATHS: &[&str] = &[
    "the shard was copied",
    "cannot be copied from its leader",
    "has moved to other cores",
    "has ended, and starts again",
    "cannot start",
    "still waits for the disk",
    "cannot be transferred",
    "will be proposed again",
    "the log cannot be written",
    "an old entry of the log is damaged",
    "a checkpoint failed",
    "replica of the cluster metadata has failed",
    "the others take over its shards",
    "joins under a new id",
    "this core is being drained",
    "this node cannot join yet",
    "the edge has new certificates",
    "the edge cannot renew its certificate",
    "has acquired the upgrade lock",
    "a release has failed",
    "no longer evaluates the rules",
    "the results of rules could not be stored",
    "windows could not be flushed",
    "all data of an earlier process is in the outbox",
    "the shards are restored from the backup",
    "from the replica that has survived",
    "gets the messages again",
    "the backup goes on with new tables",
    "has forced a new cluster",
    "see 'tributary ctl loss list'",
    "lacks the end of an earlier process",
    "is broken or loses packets",
    "gives up its leaderships and edges",
    "so the core uses the cluster time",
    "data folder has gone back in time",
    "again with the late data of an edge",
    "late data is healed",
    "has replaced a dead one",
    "the result of a query was checked",
    "the result of a rule was checked",
];

/// Prints each rare path when it is first reached. With `RUST_LOG=tributary=debug`, it prints the
/// log of the nodes too.
pub(crate) fn install() {
    // Enabled spans would only slow the simulation down.
    let events = filter_fn(|metadata| {
        metadata.is_event()
            && metadata.target().starts_with("tributary")
            && *metadata.level() <= Level::DEBUG
    });
    let reached =
        registry().with(Reached::default().with_filter(events.with_max_level_hint(Level::DEBUG)));
    // An `EnvFilter` would create hash maps, and so change the random numbers of the simulation.
    match std::env::var("RUST_LOG").ok().and_then(|filter| filter.parse::<Targets>().ok()) {
        Some(filter) => reached
            .with(fmt::layer().with_ansi(false).with_timer(fmt::time::uptime()).with_filter(filter))
            .init(),
        None => reached.init(),
    }
}

#[derive(Default)]
struct Reached(Mutex<BTreeSet<&'static str>>);

impl<S: Subscriber> Layer<S> for Reached {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() != "message" {
                return;
            }
            let message = format!("{value:?}");
            for path in RARE_PATHS.iter().filter(|path| message.contains(**path)) {
                if self.0.lock().insert(path) {
                    println!("reached {path}");
                }
            }
        });
    }
}
