# A cluster for a laptop: three cores, the edges of two regions, and Grafana. README.md says how to start it.
#
# Its ports for clients have neither TLS nor API keys, so they are published on loopback only.
name: tributary

x-image: &image
  image: ${TRIBUTARY_IMAGE:-tributary:0.1.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-node: &node
  <<: *image
  restart: unless-stopped
  healthcheck: { interval: 2s }
  # A node needs up to 28 s to deliver its counts. By default, Docker would kill it after 10 s.
  stop_grace_period: 30s

x-joining-core: &joining-core
  <<: *node
  depends_on:
    tokens: { condition: service_completed_successfully }

# Compose stops services in the reverse order, so the cores still run while an edge delivers its last counts.
x-edge: &edge
  <<: *node
  depends_on:
    core-1: { condition: service_healthy }
    core-2: { condition: service_healthy }
    core-3: { condition: service_healthy }

services:
  # With an empty volume, this core bootstraps a new cluster. So remove the volumes only all together.
  core-1:
    <<: *node
    command: core --config /etc/tributary.yaml --init --name core-1 --host core-1 --zone a
    volumes: ["core-1:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z"]
    ports: ["127.0.0.1:9090:9090", "127.0.0.1:8428:8428", "127.0.0.1:8888:8888", "127.0.0.1:13133:13133"]
    networks: &cores { default: { aliases: [cores] } }
  core-2:
    <<: *joining-core
    command: core --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/core-2
    volumes: ["core-2:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:9091:9090"]
    networks: *cores
  core-3:
    <<: *joining-core
    command: core --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/core-3
    volumes: ["core-3:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:9092:9090"]
    networks: *cores

  edge-eu:
    <<: *edge
    command: edge --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/edge-eu
    volumes: ["edge-eu:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318", "127.0.0.1:8889:8889"]
  edge-us:
    <<: *edge
    command: edge --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/edge-us
    volumes: ["edge-us:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:4327:4317", "127.0.0.1:4328:4318"]

  # This asks the first core for the join tokens that do not exist yet, and exits. At a later start it must not ask again:
  # the first core could not answer without a quorum, and the other cores wait for this service.
  tokens:
    <<: *image
    depends_on:
      core-1: { condition: service_healthy }
      shell: { condition: service_completed_successfully }
    healthcheck: { disable: true }
    environment: { TRIBUTARY_ADDRESS: "core-1:7444" }
    volumes: ["core-1:/var/lib/tributary:ro", "tokens:/run/tributary", "shell:/shell:ro"]
    entrypoint: [/shell/sh, -ec]
    command:
      - |
        token() { name=$$1; shift; [ -s /run/tributary/$$name ] || tributary ctl "$$@" --name $$name --ttl 30d --token-file /run/tributary/$$name; }
        token core-2 core token --host core-2 --zone b
        token core-3 core token --host core-3 --zone c
        token edge-eu edge token --region eu-1
        token edge-us edge token --region us-1
  # Tributary's image has no shell, so this provides a statically linked one for the service above.
  shell:
    <<: *image
    image: ${BUSYBOX_IMAGE:-busybox:1.37.0-musl}
    network_mode: none
    command: cp /bin/busybox /shell/sh
    volumes: ["shell:/shell"]

  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.2.0}
    restart: unless-stopped
    environment:
      TRIBUTARY_URL: http://cores:9090
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/services.json
    volumes: ["../grafana/provisioning:/etc/grafana/provisioning:ro,z", "../grafana/dashboards:/etc/grafana/dashboards:ro,z"]
    ports: ["127.0.0.1:3000:3000"]

volumes:
  core-1:
  core-2:
  core-3:
  edge-eu:
  edge-us:
  tokens:
  shell:
