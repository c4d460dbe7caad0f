//! Connects the crate `kafka` to the configuration file and to the process.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use tributary_config::{Config, Destination, InitialOffset, Kafka, MessageEncoding, Source};
use tributary_edge::{CompleteAt, EdgeHandle};
use tributary_forward::{Exporter, ForwardingConsumer};
use tributary_http_client::fill_in;
use tributary_kafka::{
    Brokers, ExporterOptions, KafkaError, Sasl, SourceOptions, SourceReader, SourceSink, librdkafka,
};
use tributary_model::{Encoding, Signal, Tenant};

use crate::health::ComponentHealth;
use crate::process::Process;

/// Refuses sources and destinations with Kafka in a build without it. It reads no secret.
pub fn check_support(config: &Config) -> Result<(), KafkaError> {
    let is_used = !config.sources.is_empty()
        || config.destinations.values().any(|destination| destination.kafka.is_some());
    if is_used && !librdkafka::IS_AVAILABLE {
        return Err(KafkaError::Unsupported);
    }
    Ok(())
}

/// Checks the secrets and properties of the sources, before anything has started that would have to
/// be stopped.
pub(crate) fn check_sources(config: &Config) -> Result<()> {
    for (name, source) in &config.sources {
        let options = source_options(name, source);
        let checked = options.and_then(|options| Ok(librdkafka::check(&options.properties())?));
        checked.with_context(|| format!("the source {name}"))?;
    }
    Ok(())
}

/// Starts to read OTLP from the configured Kafka sources. They stop together with the OTLP
/// receivers.
pub(crate) fn start_sources(
    process: &mut Process,
    edge: &EdgeHandle,
    forwarding: &ForwardingConsumer,
) -> Result<()> {
    let mut readers = Vec::new();
    let mut watermarks: Vec<(Tenant, CompleteAt)> = Vec::new();
    for (name, source) in process.config().sources.clone() {
        let sink = SourceSink {
            id: edge.id(),
            edge: Arc::new(forwarding.clone()),
            context: edge.receiver_context(),
            counted: edge.recovered_offsets().clone(),
        };
        let options = source_options(&name, &source);
        let reader = options.and_then(|options| Ok(SourceReader::open(options, sink)?));
        let reader = reader.with_context(|| format!("the source {name}"))?;
        let status = reader.status();
        watermarks.push((Tenant::new(&source.tenant)?, Box::new(move || status.complete_at())));
        let status = reader.status();
        process.health().watch(&format!("source:{name}"), move || {
            status.problem().map_or(ComponentHealth::Ok, ComponentHealth::degraded)
        });
        let status = reader.status();
        process.registry().add(&[("source", &name)], move || status.collect());
        readers.push(reader);
    }
    edge.start_sources(watermarks);
    for reader in readers {
        process.input_stage().spawn("a source", |shutdown| reader.run(shutdown));
    }
    Ok(())
}

/// Creates the exporter of a destination whose secrets are filled in.
pub(crate) fn exporter(config: &Destination, kafka: &Kafka) -> Result<Arc<dyn Exporter>> {
    Ok(librdkafka::exporter(ExporterOptions {
        brokers: brokers(kafka.clone()),
        topics: topics(kafka, &Signal::ALL),
        headers: config.headers.clone(),
        compression: config.compression,
        message_bytes: config.max_request_size().get(),
    })?)
}

fn source_options(name: &str, source: &Source) -> Result<SourceOptions> {
    let mut kafka = source.kafka.clone();
    for text in kafka.secrets() {
        *text = fill_in(text)?;
    }
    Ok(SourceOptions {
        name: name.into(),
        topics: topics(&kafka, &source.signals),
        brokers: brokers(kafka),
        tenant: Tenant::new(&source.tenant)?,
        group: source.group_id.clone(),
        encoding: match source.encoding {
            MessageEncoding::OtlpProto => Encoding::Protobuf,
            MessageEncoding::OtlpJson => Encoding::Json,
        },
        starts_at_latest: source.initial_offset == InitialOffset::Latest,
    })
}

fn brokers(kafka: Kafka) -> Brokers {
    let sasl = kafka.sasl.map(|sasl| Sasl {
        mechanism: sasl.mechanism,
        username: sasl.username,
        password: sasl.password,
    });
    Brokers { addresses: kafka.brokers, tls: kafka.tls, sasl, properties: kafka.properties }
}

fn topics(kafka: &Kafka, signals: &[Signal]) -> BTreeMap<Signal, String> {
    signals.iter().map(|signal| (*signal, kafka.topic(*signal).into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_is_refused_only_in_a_build_without_it() {
        let is_supported =
            |text| check_support(&Config::parse("test.yaml".as_ref(), text).unwrap()).is_ok();
        assert!(is_supported("destinations: {a: {endpoint: 'http://a:4317'}}"));
        for text in
            ["sources: {a: {kafka: {brokers: [b]}}}", "destinations: {a: {kafka: {brokers: [b]}}}"]
        {
            assert_eq!(is_supported(text), cfg!(feature = "kafka"), "{text}");
        }
    }
}
