# Added to compose.yaml, this runs a Prometheus agent that scrapes the targets in prometheus.yml for Tributary.
services:
  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.12.0}
    command: --agent --config.file=/etc/prometheus/prometheus.yml --storage.agent.path=/prometheus
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    depends_on:
      edge-eu: { condition: service_healthy }
    volumes: ["prometheus:/prometheus", "./prometheus.yml:/etc/prometheus/prometheus.yml:ro,z"]

volumes:
  prometheus:
