apiVersion: v2
name: tributary
description: Turns OpenTelemetry traces into request rate, error and duration metrics, and serves them through the Prometheus query API
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.27.0-0"
keywords: [opentelemetry, prometheus, span-metrics]
annotations:
  artifacthub.io/license: Apache-2.0
