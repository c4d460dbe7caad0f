# A cluster for a laptop: three cores, the edges of two regions, and Grafana. README.md says how to start it.
#
# Its ports for clients have neither TLS nor API keys, so they are published on loopback only.
name: tributary

x-image: &image
  image: ${TRIBUTARY_IMAGE:-tributary:0.1.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

# A new node ends and starts again until its token is there.
x-node: &node
  <<: *image
  restart: unless-stopped

# Each of these asks the first core for one token, and exits. A node that has already joined ignores its token.
x-token: &token
  <<: *image
  restart: on-failure
  healthcheck: { disable: true }
  environment: { TRIBUTARY_ADDRESS: "core-1:7444" }
  volumes: ["core-1:/var/lib/tributary:ro", "tokens:/run/tributary"]

services:
  # With an empty volume, this core bootstraps a new cluster. So remove the volumes only all together.
  core-1:
    <<: *node
    command: core --config /etc/tributary.yaml --init --name core-1 --host core-1 --zone a
    volumes: ["core-1:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z"]
    ports: ["127.0.0.1:9090:9090"]
    networks: &cores { default: { aliases: [cores] } }
  core-2:
    <<: *node
    command: core --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/core-2
    volumes: ["core-2:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:9091:9090"]
    networks: *cores
  core-3:
    <<: *node
    command: core --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/core-3
    volumes: ["core-3:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:9092:9090"]
    networks: *cores

  edge-eu:
    <<: *node
    command: edge --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/edge-eu
    volumes: ["edge-eu:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
  edge-us:
    <<: *node
    command: edge --config /etc/tributary.yaml --join core-1:7444 --token-file /run/tributary/edge-us
    volumes: ["edge-us:/var/lib/tributary", "./tributary.yaml:/etc/tributary.yaml:ro,z", "tokens:/run/tributary:ro"]
    ports: ["127.0.0.1:4327:4317", "127.0.0.1:4328:4318"]

  token-core-2:
    <<: *token
    command: ctl core token --name core-2 --host core-2 --zone b --out /run/tributary/core-2
  token-core-3:
    <<: *token
    command: ctl core token --name core-3 --host core-3 --zone c --out /run/tributary/core-3
  token-edge-eu:
    <<: *token
    command: ctl edge token --name edge-eu --region eu-1 --out /run/tributary/edge-eu
  token-edge-us:
    <<: *token
    command: ctl edge token --name edge-us --region us-1 --out /run/tributary/edge-us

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
