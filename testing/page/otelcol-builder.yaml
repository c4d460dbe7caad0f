# An OpenTelemetry Collector between HotROD and Jaeger 1.31, neither of which speaks OTLP.
dist:
  name: otelcol-peer
  output_path: ./out
receivers:
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/receiver/jaegerreceiver v0.159.0
exporters:
  - gomod: go.opentelemetry.io/collector/exporter/otlpexporter v0.159.0
  # The module proxy lacks its version 0.159.0.
  - gomod: github.com/open-telemetry/opentelemetry-collector-contrib/exporter/zipkinexporter v0.148.0
providers:
  - gomod: go.opentelemetry.io/collector/confmap/provider/fileprovider v1.65.0
  - gomod: go.opentelemetry.io/collector/confmap/provider/envprovider v1.65.0
