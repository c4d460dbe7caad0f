//! The configuration of a node: a YAML file that is read and checked at startup. Only
//! `destinations` is read again later.
//!
//! ```text
//! file ─▶ read: names, types ─▶ Config ─▶ checks: values
//!                                  └─▶ yaml: the same configuration as YAML with comments
//! ```
//!
//! - Each component has a section in a file of its own, with its defaults and its checks.
//! - Unknown fields and invalid values are errors, with the line and the path. All invalid values
//!   are reported together.
//! - Fields that the file leaves out have their defaults. `docs/reference/configuration.md` lists
//!   them, and a test compares it with [`Config::default`]. Another test generates the JSON
//!   Schemas beside that page.
//!
//! The file must not contain secrets. They are passed in separate files, environment variables or
//! on standard input.

mod checks;
mod dimension;
mod endpoint;
mod error;

mod memory;
mod read;
#[cfg(test)]
mod schema_test;
mod sections;
mod settings;
mod size;
mod tail_sampling;
mod tenant;
mod yaml;
mod yaml_node;

use std::collections::BTreeMap;
use std::path::Path;

use checks::Checks;
pub use checks::InvalidValue;
pub use endpoint::ImportSource;
pub use error::Error;
pub use memory::{Budgets, MIN_LINK_BYTES, Machine, Memory, Role};
pub use sections::backup::Backup;
pub use sections::cluster::Cluster;
pub use sections::edge::{Dedup, Edge, GroupLimits, Histogram, Journal};
pub use sections::forwarding::{Destination, Forwarding, Protocol, WhenFull};
pub use sections::kafka::{InitialOffset, Kafka, MessageEncoding, Source};
pub use sections::kubernetes::Kubernetes;
pub use sections::link::{Link, LinkTransport};
pub use sections::listen::{ClientCertificates, Listen, ListenAddress, RequireApiKeys, Tls};
pub use sections::local_copy::LocalCopy;
pub use sections::log::{Format, InvalidFormat, Level, Log};
pub use sections::names::Names;
pub use sections::oidc::{GroupRights, Oidc};
pub use sections::parquet_export::ParquetExport;
pub use sections::query::Query;
pub use sections::receivers::{Cors, Receivers};
pub use sections::remote_write::RemoteWrite;
pub use sections::retention::{Retention, TenantRetention};
pub use sections::rules::{Alertmanager, Rules};
pub use sections::store::{Scrub, Store};
pub use sections::web_ui::WebUi;
use serde::de::DeserializeOwned;
pub use settings::{change_setting, settings_named_in};
pub use size::Size;
pub use tenant::TenantFile;
use yaml::{YamlWriter, section};
pub use yaml_node::YamlNode;

section! {
    /// The configuration file of a node.
    pub struct Config {
        /// The names under which span metrics are listed and scraped: `tributary`, those of the
        /// Collector's span metrics connector (`otel`), or those of Tempo's metrics generator
        /// (`tempo`). Queries can use all of them, and a change also renames old data.
        pub span_metric_names: Names = Names::Tributary,
        /// The memory that the node may use in total, from which all its budgets derive: a size
        /// such as 8GiB, or a share of the container or machine such as 50%. `auto` is 90%, but an
        /// edge without a container limit takes 25% and at most 2GiB. See docs/guides/memory.md.
        pub memory: Memory = Memory::Auto,
        /// Where the ports listen. If any but `health` listens beyond loopback, all others require
        /// TLS and an API key.
        pub listen: Listen = Listen::default(),
        /// Single sign-on with OpenID Connect. Give all cores the same section. Edges ignore it.
        pub oidc: Oidc = Oidc::default(),
        /// How spans are counted, and the limits of an edge.
        pub edge: Edge = Edge::default(),
        /// An edge can keep a copy of its recent data. It then serves queries and the web UI for it,
        /// and sends alerts while it is cut off. See docs/guides/local-copy.md. Cores ignore this.
        pub local_copy: LocalCopy = LocalCopy::default(),
        /// Limits and timeouts of the OTLP ports.
        pub receivers: Receivers = Receivers::default(),
        /// The Kafka clusters from which OTLP is read, by name:
        /// `{bus: {kafka: {brokers: ["kafka:9092"]}}}`. docs/guides/kafka.md describes the fields.
        pub sources: BTreeMap<String, Source> = BTreeMap::new(),
        /// The servers to which OTLP requests are forwarded, by name:
        /// `{jaeger: {endpoint: "http://jaeger:4317"}}`. A change takes effect within seconds,
        /// without a restart. docs/guides/forwarding.md describes the fields.
        pub destinations: BTreeMap<String, Destination> = BTreeMap::new(),
        /// The queue on disk in which requests wait for the destinations.
        pub forwarding: Forwarding = Forwarding::default(),
        /// The number, the log and the retention of the shards.
        pub store: Store = Store::default(),
        /// The continuous backup in object storage. Give all cores the same section.
        pub backup: Backup = Backup::default(),
        /// Limits of queries.
        pub query: Query = Query::default(),
        /// Recording and alerting rules. Give all cores the same section, since any of them may
        /// evaluate the rules.
        pub rules: Rules = Rules::default(),
        /// The servers to which the cores send series, by name:
        /// `{mimir: {url: "http://mimir/api/v1/push", match: ["up"]}}`. Give all cores the same
        /// section. docs/guides/remote-write.md describes the fields.
        pub remote_write: BTreeMap<String, RemoteWrite> = BTreeMap::new(),
        /// The Parquet export: span metrics by the minute, as Parquet files. Give all cores the
        /// same section.
        pub parquet_export: ParquetExport = ParquetExport::default(),
        /// The web UI.
        pub web_ui: WebUi = WebUi::default(),
        /// Connections between nodes, for `tributary core` and `tributary edge`.
        pub link: Link = Link::default(),
        /// The timers that all cores share. Like retention, they are read only when the cluster is
        /// bootstrapped; `tributary ctl settings set` changes them afterwards.
        pub cluster: Cluster = Cluster::default(),
        /// For nodes that run in Kubernetes. The Helm chart sets these fields.
        pub kubernetes: Kubernetes = Kubernetes::default(),
        /// The log on standard error.
        pub log: Log = Log::default(),
    }
}

impl Config {
    pub fn load(file: &Path) -> Result<Config, Error> {
        let text = std::fs::read_to_string(file)
            .map_err(|source| Error::Unreadable { file: file.to_owned(), source })?;
        Config::parse(file, &text)
    }

    /// Reads the file, if there is one.
    pub fn load_or_default(file: Option<&Path>) -> Result<Config, Error> {
        file.map_or_else(|| Ok(Config::default()), Config::load)
    }

    /// Parses a configuration. `file` is the file's name in errors.
    pub fn parse(file: &Path, text: &str) -> Result<Config, Error> {
        parse_checked(file, text, Config::invalid_values)
    }

    /// The complete configuration as YAML, with defaults and comments.
    pub fn to_yaml(&self) -> String {
        YamlWriter::write(self)
    }

    fn invalid_values(&self) -> Vec<InvalidValue> {
        let mut checks = Checks::default();
        self.memory.check("memory", &mut checks);
        checks.section("listen", |checks| self.listen.check(checks));
        checks.section("oidc", |checks| self.oidc.check(checks));
        checks.section("edge", |checks| self.edge.check(checks));
        checks.section("local_copy", |checks| self.local_copy.check(checks));
        checks.section("receivers", |checks| self.receivers.check(checks));
        checks.count("sources", self.sources.len(), 0..=16);
        for (name, source) in &self.sources {
            let path = format!("sources.{name}");
            checks.section(&path, |checks| source.check(checks));
            let mut written =
                self.destinations.values().filter_map(|to| Some((to.kafka.as_ref()?, &to.signals)));
            if written.any(|(kafka, signals)| source.reads_from(kafka, signals)) {
                checks.invalid(
                    &path,
                    "a topic that a destination writes to",
                    "another topic, or the data would go round in a circle",
                );
            }
        }
        checks.count("destinations", self.destinations.len(), 0..=64);
        for (name, destination) in &self.destinations {
            // Each request in the queue has the names of its destinations.
            if name.len() > 255 {
                checks.invalid("destinations", name, "names of at most 255 bytes");
            }
            checks.section(&format!("destinations.{name}"), |checks| destination.check(checks));
        }
        checks.section("forwarding", |checks| self.forwarding.check(checks));
        checks.section("store", |checks| self.store.check(checks));
        checks.section("backup", |checks| self.backup.check(checks));
        checks.section("query", |checks| self.query.check(checks));
        checks.section("rules", |checks| self.rules.check(checks));
        checks.count("remote_write", self.remote_write.len(), 0..=16);
        for (name, target) in &self.remote_write {
            checks.section(&format!("remote_write.{name}"), |checks| target.check(checks));
        }
        checks.section("parquet_export", |checks| self.parquet_export.check(checks));
        checks.section("web_ui", |checks| self.web_ui.check(!self.oidc.issuer.is_empty(), checks));
        checks.section("link", |checks| self.link.check(checks));
        checks.section("cluster", |checks| self.cluster.check(checks));
        checks.section("kubernetes", |checks| self.kubernetes.check(checks));
        checks.into_invalid_values()
    }
}

fn parse_checked<T: DeserializeOwned>(
    file: &Path,
    text: &str,
    invalid_values: impl FnOnce(&T) -> Vec<InvalidValue>,
) -> Result<T, Error> {
    let parsed =
        read::read(text).map_err(|error| Error::Malformed { file: file.to_owned(), error })?;
    let invalid = invalid_values(&parsed);
    if !invalid.is_empty() {
        return Err(Error::Invalid {
            file: file.to_owned(),
            values: yaml_node::with_lines(text, invalid),
        });
    }
    Ok(parsed)
}

#[cfg(test)]
#[path = "config_test.rs"]
mod tests;
