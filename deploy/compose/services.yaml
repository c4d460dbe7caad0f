# The services of all profiles. compose.yaml at the top of the repository includes this file, and sets the variables PORTS_*.

x-container: &container
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-tributary: &tributary
  <<: *container
  image: ${TRIBUTARY_IMAGE:-tributary:0.2.0}
  depends_on:
    shell: { condition: service_completed_successfully }

x-mounts:
  - &shell "shell:/shell:ro"
  - &script "./node.sh:/node.sh:ro,z"
  - &config "./tributary.yaml:/etc/tributary.yaml:ro,z"
  - &tokens "tokens:/run/tributary:ro"

x-node: &node
  <<: *tributary
  entrypoint: [/shell/sh, /node.sh]
  environment: &node-environment
    REQUIRE_API_KEYS: ${PORTS_REQUIRE_API_KEYS:?use compose.yaml at the top of the repository}
  restart: unless-stopped
  healthcheck: { interval: 2s }
  # A node needs up to 28 s to deliver its counts. By default, Docker would kill it after 10 s.
  stop_grace_period: 30s

# All profiles but `full` run this core on the same data. Each leaves free the ports of the program that you already have.
x-single-core: &single-core
  <<: *node
  command: core --init --name core --host core
  volumes: ["core:/var/lib/tributary", *shell, *script, *config]
  networks: { default: { aliases: [core, edge] } }

x-cluster-core: &cluster-core
  <<: *node
  profiles: [full]
  networks: { default: { aliases: [cores] } }

x-joining-core: &joining-core
  <<: *cluster-core
  depends_on:
    tokens: { condition: service_completed_successfully }

# Compose stops services in the reverse order, so the cores still run while an edge delivers its last counts.
x-edge: &edge
  <<: *node
  profiles: [full]
  depends_on:
    core-1: { condition: service_healthy }
    core-2: { condition: service_healthy }
    core-3: { condition: service_healthy }

services:
  no-prometheus:
    <<: *single-core
    profiles: [no-prometheus]
    ports: ["${PORTS_HOST_IP}:4317:4317", "${PORTS_HOST_IP}:4318:4318", "${PORTS_HOST_IP}:8428:8428", "${PORTS_HOST_IP}:8889:8889"]
  no-vm:
    <<: *single-core
    profiles: [no-vm]
    ports: ["${PORTS_HOST_IP}:4317:4317", "${PORTS_HOST_IP}:4318:4318", "${PORTS_HOST_IP}:9090:9090"]
    extra_hosts: ["host.docker.internal:host-gateway"]
    environment:
      <<: *node-environment
      REMOTE_WRITE_URL: ${TRIBUTARY_REMOTE_WRITE_URL:-http://host.docker.internal:8428/api/v1/write}
      REMOTE_WRITE_AUTHORIZATION: ${TRIBUTARY_REMOTE_WRITE_AUTHORIZATION:-}
      REMOTE_WRITE_RESEND: ${TRIBUTARY_REMOTE_WRITE_RESEND:-}
  no-collector:
    <<: *single-core
    profiles: [no-collector]
    ports: ["${PORTS_HOST_IP}:4327:4317", "${PORTS_HOST_IP}:4328:4318", "${PORTS_HOST_IP}:8428:8428", "${PORTS_HOST_IP}:9090:9090"]
  vm-only:
    <<: *single-core
    profiles: [vm-only]
    ports: ["${PORTS_HOST_IP}:8428:8428"]
  prom-only:
    <<: *single-core
    profiles: [prom-only]
    ports: ["${PORTS_HOST_IP}:9090:9090"]

  # With an empty volume, this core bootstraps a new cluster. So remove the volumes only all together.
  core-1:
    <<: *cluster-core
    command: core --init --name core-1 --host core-1 --zone a
    volumes: ["core-1:/var/lib/tributary", *shell, *script, *config]
    # The health checks never ask for an API key, and the node's own metrics ask for an operator key.
    ports: ["${PORTS_HOST_IP}:9090:9090", "${PORTS_HOST_IP}:8428:8428", "127.0.0.1:8888:8888", "127.0.0.1:13133:13133"]
  core-2:
    <<: *joining-core
    command: core --join core-1:7444 --token-file /run/tributary/core-2
    volumes: ["core-2:/var/lib/tributary", *shell, *script, *config, *tokens]
    ports: ["${PORTS_HOST_IP}:9091:9090"]
  core-3:
    <<: *joining-core
    command: core --join core-1:7444 --token-file /run/tributary/core-3
    volumes: ["core-3:/var/lib/tributary", *shell, *script, *config, *tokens]
    ports: ["${PORTS_HOST_IP}:9092:9090"]

  edge-eu:
    <<: *edge
    command: edge --join core-1:7444 --token-file /run/tributary/edge-eu ${TRIBUTARY_DEMO:+--demo}
    volumes: ["edge-eu:/var/lib/tributary", *shell, *script, *config, *tokens]
    ports: ["${PORTS_HOST_IP}:4317:4317", "${PORTS_HOST_IP}:4318:4318", "${PORTS_HOST_IP}:8889:8889"]
    networks: { default: { aliases: [edge] } }
  edge-us:
    <<: *edge
    command: edge --join core-1:7444 --token-file /run/tributary/edge-us ${TRIBUTARY_DEMO:+--demo --demo-seed 2}
    volumes: ["edge-us:/var/lib/tributary", *shell, *script, *config, *tokens]
    ports: ["${PORTS_HOST_IP}:4327:4317", "${PORTS_HOST_IP}:4328:4318"]

  # This asks the first core for the join tokens that do not exist yet, and exits. At a later start it must not ask again:
  # the first core could not answer without a quorum, and the other cores wait for this service.
  tokens:
    <<: *tributary
    profiles: [full]
    depends_on:
      core-1: { condition: service_healthy }
    healthcheck: { disable: true }
    environment: { TRIBUTARY_ADDRESS: "core-1:7444" }
    volumes: ["core-1:/var/lib/tributary:ro", "tokens:/run/tributary", *shell]
    entrypoint: [/shell/sh, -ec]
    command:
      - |
        token() { name=$$1; shift; [ -s /run/tributary/$$name ] || tributary ctl "$$@" --name $$name --ttl 30d --token-file /run/tributary/$$name; }
        token core-2 core token --host core-2 --zone b
        token core-3 core token --host core-3 --zone c
        token edge-eu edge token --region eu-1
        token edge-us edge token --region us-1

  api-key:
    <<: *tributary
    profiles: &all-profiles [full, no-prometheus, no-vm, no-collector, vm-only, prom-only]
    # This service is in every profile, so it builds the image for all others.
    build:
      context: ../..
      args: [RUST_IMAGE, MAVEN_REPOSITORY, FEATURES]
    depends_on:
      shell: { condition: service_completed_successfully }
      # In the profile `full`, a change of the keys needs a quorum.
      core-2: { condition: service_healthy, required: false }
    entrypoint: [/shell/sh, /api-key.sh]
    environment: { API_KEY: "${TRIBUTARY_COMPOSE_API_KEY:-}" }
    volumes: ["core-1:/var/lib/tributary:ro", "core:/var/lib/single-core:ro", *shell, "./api-key.sh:/api-key.sh:ro,z"]
    healthcheck: { test: [CMD, /shell/test, -e, /dev/shm/done], interval: 2s, start_period: 5m }

  # Tributary's image has no shell, so this provides a statically linked one for the scripts.
  shell:
    <<: *container
    image: ${BUSYBOX_IMAGE:-busybox:1.37.0-musl}
    profiles: *all-profiles
    network_mode: none
    command: [busybox, sh, -c, "busybox cp -f /bin/busybox /shell/ && /shell/busybox --install -s /shell"]
    volumes: ["shell:/shell"]

  prometheus:
    <<: *container
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.12.0}
    profiles: [full, prom-only]
    # Prometheus reads credentials only from files.
    entrypoint: [/shell/sh, -ec, 'echo "$$API_KEY" >/dev/shm/api-key; exec /bin/prometheus "$$@"', sh]
    command: --agent --config.file=/etc/prometheus/prometheus.yml --storage.agent.path=/prometheus
    environment: { API_KEY: "${TRIBUTARY_COMPOSE_API_KEY:-}" }
    restart: unless-stopped
    depends_on:
      api-key: { condition: service_healthy }
    volumes: ["prometheus:/prometheus", *shell, "./prometheus.yml:/etc/prometheus/prometheus.yml:ro,z"]

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    profiles: [full]
    restart: unless-stopped
    environment:
      TRIBUTARY_URL: http://cores:9090
      TRIBUTARY_API_KEY: ${TRIBUTARY_COMPOSE_API_KEY:-}
      TRIBUTARY_SYSTEM_API_KEY: ${TRIBUTARY_COMPOSE_API_KEY:+${TRIBUTARY_COMPOSE_API_KEY}-system}
      # Grafana has the API key, so whoever uses it must know that key too.
      GF_AUTH_ANONYMOUS_ENABLED: ${PORTS_ALLOW_ANONYMOUS}
      GF_SECURITY_ADMIN_PASSWORD: ${TRIBUTARY_COMPOSE_API_KEY:-admin}
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/services.json
    volumes: ["../grafana/provisioning:/etc/grafana/provisioning:ro,z", "../grafana/dashboards:/etc/grafana/dashboards:ro,z"]
    ports: ["127.0.0.1:3000:3000"]

volumes:
  core:
  core-1:
  core-2:
  core-3:
  edge-eu:
  edge-us:
  prometheus:
  tokens:
  shell:
