# A single edge that forwards to cores elsewhere. Its OTLP ports require TLS and an API key. README.md says how to start it.
name: tributary-edge

services:
  edge:
    image: ${TRIBUTARY_IMAGE:-tributary:0.2.0}
    build:
      context: ../..
      args: [RUST_IMAGE, MAVEN_REPOSITORY, FEATURES]
    command: [edge, --listen, 0.0.0.0, --join, "${TRIBUTARY_JOIN:?give the admin ports of the cores, such as core-1.example.com:7444}"]
    environment:
      # Only the first start needs it.
      TRIBUTARY_TOKEN: ${TRIBUTARY_TOKEN:-}
    restart: unless-stopped
    # The edge needs up to 28 s to deliver its counts. By default, Docker would kill it after 10 s.
    stop_grace_period: 30s
    mem_limit: 2g
    read_only: true
    cap_drop: [ALL]
    security_opt: [no-new-privileges]
    volumes: ["edge:/var/lib/tributary"]
    ports: ["4317:4317", "4318:4318"]

volumes:
  edge:
