//! The options of sources and destinations, and the properties of librdkafka that follow from them.

use std::collections::BTreeMap;

use tributary_forward::Compression;
use tributary_model::{Encoding, Signal, Tenant};
use tributary_tls::ClientTls;

/// The space for the headers and the framing of a message, in bytes.
const FRAMING_BYTES: u64 = 64 << 10;

/// The highest compression ratio of zstd. The other codecs of Kafka reach less.
const MAX_COMPRESSION_RATIO: usize = 32 << 10;

/// The settings of librdkafka by name.
pub type Properties = BTreeMap<String, String>;

/// How a Kafka cluster is reached. All secrets must be filled in.
#[derive(Default)]
pub struct Brokers {
    pub addresses: Vec<String>,
    pub tls: Option<ClientTls>,
    pub sasl: Option<Sasl>,
    /// The user's own librdkafka properties, which override all others.
    pub properties: Properties,
}

pub struct Sasl {
    pub mechanism: String,
    pub username: String,
    pub password: String,
}

pub struct SourceOptions {
    /// The name of the Kafka source. The edge's journal records the source's offsets under it.
    pub name: String,
    pub brokers: Brokers,
    /// The topic of each signal that is read.
    pub topics: BTreeMap<Signal, String>,
    pub tenant: Tenant,
    /// The consumer group.
    pub group: String,
    pub encoding: Encoding,
    /// Whether a partition without a committed offset is read from its end.
    pub starts_at_latest: bool,
}

pub struct ExporterOptions {
    pub brokers: Brokers,
    /// The topic of each signal. All signals must have one.
    pub topics: BTreeMap<Signal, String>,
    /// The headers of each message. Their values may contain [`Tenant::PLACEHOLDER`].
    pub headers: BTreeMap<String, String>,
    pub compression: Compression,
    /// The maximum size of an OTLP request that is written to Kafka as one message, in bytes.
    pub message_bytes: u64,
}

impl SourceOptions {
    pub fn properties(&self) -> Properties {
        let mut properties = self.brokers.properties_with(&[
            ("group.id", &self.group),
            ("auto.offset.reset", if self.starts_at_latest { "latest" } else { "earliest" }),
            ("enable.auto.offset.store", "false"),
            ("auto.commit.interval.ms", "100"),
            ("queued.max.messages.kbytes", "16384"),
            ("fetch.queue.backoff.ms", "10"),
            ("topic.metadata.refresh.interval.ms", "30000"),
            ("statistics.interval.ms", "5000"),
        ]);
        // The client tells the id of a topic only in this part of its log.
        let contexts = properties.entry("debug".into()).or_default();
        contexts.push_str(if contexts.is_empty() { "metadata" } else { ",metadata" });
        properties
    }
}

/// The properties that keep a consumer within the soft limit of the edge's memory.
///
/// librdkafka decompresses a whole response before it looks at the size of its queue. So only the
/// size of a fetch limits its memory. A broker returns the first batch even if that is larger.
pub(crate) fn fetch_limits(soft_bytes: usize) -> [(&'static str, usize); 3] {
    let fetch_bytes = (soft_bytes / MAX_COMPRESSION_RATIO).clamp(4 << 10, 4 << 20);
    [
        ("fetch.max.bytes", fetch_bytes),
        // librdkafka refuses a fetch that is smaller than this.
        ("message.max.bytes", fetch_bytes),
        // This also limits the buffer into which one batch of zstd is decompressed.
        ("receive.message.max.bytes", (soft_bytes / 2).clamp(100_000_000, 1 << 30)),
    ]
}

impl ExporterOptions {
    pub fn properties(&self) -> Properties {
        let compression = match self.compression {
            Compression::AsReceived => "lz4",
            Compression::Gzip => "gzip",
            Compression::None => "none",
        };
        self.brokers.properties_with(&[
            ("acks", "all"),
            ("compression.type", compression),
            ("message.max.bytes", &(self.message_bytes + FRAMING_BYTES).to_string()),
            ("message.timeout.ms", "30000"),
            // A missing topic has to be reported before a message times out.
            ("topic.metadata.propagation.max.ms", "10000"),
            // A broker refuses a batch as a whole, and the sender has already joined requests.
            ("batch.num.messages", "1"),
        ])
    }
}

impl Brokers {
    fn properties_with(&self, defaults: &[(&str, &str)]) -> Properties {
        let protocol = match (&self.sasl, &self.tls) {
            (None, None) => "plaintext",
            (None, Some(_)) => "ssl",
            (Some(_), None) => "sasl_plaintext",
            (Some(_), Some(_)) => "sasl_ssl",
        };
        let brokers = self.addresses.join(",");
        let mut properties = vec![
            ("bootstrap.servers", &*brokers),
            ("security.protocol", protocol),
            ("client.id", "tributary"),
            ("socket.keepalive.enable", "true"),
        ];
        if let Some(tls) = &self.tls {
            properties.push((
                "ssl.ca.location",
                if tls.ca_file.is_empty() { "probe" } else { &tls.ca_file },
            ));
            if !tls.key_file.is_empty() {
                properties.extend([
                    ("ssl.certificate.location", &*tls.cert_file),
                    ("ssl.key.location", &tls.key_file),
                ]);
            }
        }
        if let Some(sasl) = &self.sasl {
            properties.extend([
                ("sasl.mechanism", &*sasl.mechanism),
                ("sasl.username", &sasl.username),
                ("sasl.password", &sasl.password),
            ]);
        }
        properties.extend(defaults);
        let own = properties.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        own.chain(self.properties.clone()).collect()
    }
}
