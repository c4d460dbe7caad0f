"""Other projects' programs that Tributary is tested with and compared to.

collector   the OpenTelemetry Collector
exporters   SDKs and Collectors that send spans and record what they have sent (with sdk.py and sdk.cjs)
comparison  compares those records with a node's answers
counting    programs with the SDKs of three languages whose counters have known values
stores      VictoriaMetrics and Prometheus 3, which prometheus_image packs as a container image
"""
