# The names under which span metrics are listed and scraped: `tributary`, those of the
# Collector's span metrics connector (`otel`), or those of Tempo's metrics generator
# (`tempo`). Queries can use all of them, and a change also renames old data.
span_metric_names: tributary
# The memory that the node may use in total, from which all its budgets derive: a size
# such as 8GiB, or a share of the container or machine such as 50%. `auto` is 90%, but an
# edge without a container limit takes 25% and at most 2GiB. See docs/guides/memory.md.
memory: auto
# Where the ports listen. If any but `health` listens beyond loopback, all others require
# TLS and an API key.
listen:
  # The IP address of all ports: `localhost` for both loopback addresses, 0.0.0.0 for all of
  # IPv4, "::" for all. --listen wins.
  address: "localhost"
  # The host names and IP addresses under which others reach a core, for its certificate.
  # Other nodes use the first one. --host adds to them. An edge has those that its token
  # names.
  hosts: []
  # Another address for this port, such as 10.0.0.5:4317 or localhost:4317. Empty: `address`
  # with port 4317.
  otlp_grpc: ""
  # Another address for port 4318.
  otlp_http: ""
  # Another address for port 9090.
  api: ""
  # Another address for port 8428, which is VictoriaMetrics's and has the same API.
  api_victoriametrics: ""
  # Another address for port 8888.
  self_metrics: ""
  # Another address for port 8889.
  span_metrics: ""
  # Another address for port 13133, which never has TLS or API keys.
  health: ""
  # Another address for UDP port 7443.
  link: ""
  # Another address for port 7444. Beyond loopback it requires TLS and an operator key,
  # whatever the fields below say.
  admin: ""
  # A second address with the same services as port 7444, such as 0.0.0.0:443 for sites that
  # may reach no other port. Empty: none.
  admin_extra: ""
  # Your own TLS certificate for the ports that clients use. Without it, the node presents a
  # certificate from the cluster's CA.
  tls:
    # The file with the certificate, followed by its chain. It is read again when it changes.
    cert_file: ""
    # The file with its private key.
    key_file: ""
    # Speaks plain HTTP beyond loopback too, for a proxy that terminates TLS.
    insecure: false
  # Lets senders of OTLP and remote write present a certificate in place of an API key.
  client_certificates:
    # The file with the certificates of your CAs, in PEM. It is read at startup.
    ca_file: ""
    # The tenant for which each DNS name or URI in a certificate may write, such as
    # `{collector.example.com: shop}`. All other names are refused.
    tenants: {}
  # `auto` requires API keys if a port listens beyond loopback. Use `always` behind a proxy
  # on this machine that does not authenticate clients. Use `never` behind a proxy that
  # authenticates all clients: the header X-Scope-OrgID then names the tenant.
  require_api_keys: auto
  # The host names, such as metrics.example.com or *.example.com, that ports without API keys
  # serve besides localhost and IP addresses. With `require_api_keys: never`, an empty list
  # allows all names.
  allowed_hosts: []
# Single sign-on with OpenID Connect. Give all cores the same section. Edges ignore it.
oidc:
  # The issuer URL of the provider. If empty, there is no single sign-on.
  issuer: ""
  # The id of the client that you have registered there.
  client_id: ""
  # Its secret, as `${env:NAME}` or `${file:PATH}`. It is empty for a public client.
  client_secret: ""
  # The OAuth scopes. Some providers also need `groups` and `offline_access`.
  scopes: ["openid", "email", "profile"]
  # The claim with the user's groups. It may be a path, such as `realm_access.roles`.
  groups_claim: "groups"
  # What the members of each group may do:
  # `{shop-team: {tenants: [shop], scopes: [read]}, platform: {operator: full}}`. The
  # default scope is `read`, and `operator` is `full` or `read_only`.
  groups: {}
  # The API accepts the provider's tokens for these audiences, such as Grafana's client id.
  audiences: []
  # The time for which a token or a session gives access before the provider has to confirm
  # the user again.
  max_age: 15m
  # The time after which a user has to sign in again.
  session_lifetime: 12h
  # TLS for the provider, as for other servers: see docs/guides/outgoing-http.md.
  tls: {"ca_file":"","cert_file":"","key_file":""}
  # The proxy for the provider. If empty, the environment names it.
  proxy_url: ""
# How spans are counted, and the limits of an edge.
edge:
  # Width of the windows in which spans are counted, by the time at which they ended. It
  # divides a day.
  window: 10s
  # How long after its end a window is sent to the core. Spans that come later still count
  # in it. `window` and `grace` together are at most 1m, since queries wait no longer for
  # complete data.
  grace: 2s
  # The shape of the latency histogram.
  histogram:
    # The `le` values of the `_bucket` series, ascending. +Inf is added. Quantiles do not
    # depend on them, since every span is also counted in a fine bucket.
    bounds: [2ms, 4ms, 6ms, 8ms, 10ms, 50ms, 100ms, 200ms, 400ms, 800ms, 1s, 1400ms, 2s, 5s, 10s, 15s]
  # Attributes that become labels: the span's, or else its resource's. A list here replaces
  # the default one. A tenant can have its own, and its own histogram.
  dimensions: ["service.version", "deployment.environment.name", "error.type", "gen_ai.request.model"]
  # Labels of this edge, on all that it counts, such as { region: eu-1 }.
  external_labels: {}
  # A span that ended longer ago than this when it arrived is dropped, with reason `late`.
  max_span_age: 30d
  # A span that ends further ahead of the clock than this is dropped, with reason `future`.
  max_span_ahead: 10m
  # Whether to keep exemplars: the slowest span of each label set and minute, with a link to
  # its trace.
  exemplars: true
  # Recognises requests that are sent again, so that they count once.
  dedup:
    # How long a request is remembered. 0s: never.
    window: 10m
  # Limits of the label sets that are counted.
  label_sets:
    # Maximum number of label sets. Spans of further ones count in overflow label sets, which
    # keep only service, kind, status, environment, namespace and peer. 0: as many as fit into
    # their share of `memory`.
    limit: 0
    # A label set without spans for this long is removed.
    idle: 1h
  # Requests on disk that were not counted into batches yet.
  journal:
    # Maximum size. A full journal rejects requests, which clients send again, until the
    # outbox has free space.
    max_size: 1GiB
  # Batches on disk that the core does not have yet.
  outbox:
    # Maximum size. While the outbox is full, requests stay in the journal.
    max_size: 10GiB
  # What happens after SIGTERM. A second signal ends the waiting.
  shutdown:
    # How long a node that listens beyond loopback serves on after it has reported that it is
    # not ready, so that load balancers can follow.
    delay: 5s
    # How long an edge then tries to send its remaining counts. What is left stays on its
    # disk.
    timeout: 20s
# An edge can keep a copy of its recent data. It then serves queries and the web UI for it,
# and sends alerts while it is cut off. See docs/guides/local-copy.md. Cores ignore this.
local_copy:
  # How long the copy keeps data, in whole days such as 3d. With 0s, the edge keeps none.
  retention: 0s
  # The disk space of the copy. From three quarters of it on, it keeps fewer days. If it
  # still grows beyond this size, it is deleted, and begins again.
  max_size: 10GiB
  # The Alertmanagers at the site, with the fields of `rules.alertmanagers`.
  alertmanagers: []
  # For a site without an Alertmanager: URLs that get each alert when it fires and when it
  # is resolved, in the format of Alertmanager's webhooks. They have the same fields.
  webhooks: []
# Limits and timeouts of the OTLP ports.
receivers:
  # Maximum size of a request, both compressed and decompressed.
  max_request_size: 64MiB
  # Maximum number of connections over all ports. A further one replaces the connection that
  # has been idle longest.
  max_connections: 1024
  # How long the edge waits for a request's body. The client may send it again.
  read_timeout: 30s
  # A connection without requests is closed after this time.
  idle_timeout: 5m
  # A connection is closed gracefully at this age, so that load balancers can distribute
  # clients again.
  max_connection_age: 30m
  # Other origins from which browsers may send over HTTP.
  cors:
    # Origins such as https://*.example.com, where * stands for any text. "*" allows all; an
    # empty list none.
    allowed_origins: []
    # Additional request headers to allow.
    allowed_headers: []
    # How long browsers may cache the answer to a preflight request.
    max_age: 2h
# The Kafka clusters from which OTLP is read, by name:
# `{bus: {kafka: {brokers: ["kafka:9092"]}}}`. docs/guides/kafka.md describes the fields.
sources: {}
# The servers to which OTLP requests are forwarded, by name:
# `{jaeger: {endpoint: "http://jaeger:4317"}}`. A change takes effect within seconds,
# without a restart. docs/guides/forwarding.md describes the fields.
destinations: {}
# The queue on disk in which requests wait for the destinations.
forwarding:
  # The size of the queue. Gzip stays compressed in it.
  max_size: 5GiB
  # What a full queue does: `drop_oldest`, or `wait`, which tells clients to retry. Their
  # spans are then not counted either.
  when_full: drop_oldest
  # The disk space for spans that wait for tail sampling, beside the queue. If it is too
  # small, they wait for a shorter time.
  tail_sampling_max_size: 5GiB
# The number, the log and the retention of the shards.
store:
  # The number of parts into which a new cluster divides its series, each with a log and
  # tables of its own. It cannot be changed later. A cluster can grow to about as many
  # cores. 0: 64, or 16 for `tributary dev`.
  shards: 0
  # Overrides the share of `memory` for data that is in the log and not yet in tables. With
  # less, a restart is quicker, and the shards write more. 0: derived from `memory`.
  head_size: 0
  # Maximum size of the shards' write-ahead log. Usually it takes up to 2GiB. Half of this size
  # is for the entries that a stopped core has missed, so that it need not copy its shards.
  max_log_size: 16GiB
  # The most bytes per second with which this core copies shards from other cores.
  copy_rate: 100MiB
  # Reads all stored data from time to time, to find damage.
  scrub:
    # Interval between two rounds, each of which is spread over hours. 0s: only on request.
    interval: 7d
  # How long data is retained, by resolution, unless its tenant says otherwise.
  # `tributary core` reads this only for a new cluster; `tributary ctl settings set` changes
  # it afterwards.
  retention:
    # Windows of span metrics at full resolution. Counters keep their values when windows
    # expire.
    raw: 40d
    # Older windows, added up by the minute. 0s: no longer than `raw`.
    minutes: 0s
    # Still older windows, added up by the hour. 0s: no longer than `minutes` and `raw`.
    hours: 400d
    # Exemplars: the slowest span of each label set and minute, with a link to its trace.
    exemplars: 14d
    # Stored samples: those of remote write, OTLP metrics, recording rules and SLOs.
    samples: 400d
# The continuous backup in object storage. Give all cores the same section.
backup:
  # Where the backup goes: `s3://bucket/prefix`, `gs://bucket/prefix`,
  # `az://container/prefix` or `file:///folder`. The parameters `endpoint`, `region` (S3)
  # and `account` (Azure) may follow. If empty, there is no backup.
  url: ""
  # A file with the key that encrypts the cluster metadata: at least 32 random characters.
  # If empty, the key is taken from the variable TRIBUTARY_BACKUP_KEY. Without this key, the
  # backup cannot be restored. To replace it, put a new key on a line above it.
  encryption_key_file: ""
  # A file with lines such as `AWS_ACCESS_KEY_ID=…`. If empty, the environment or the
  # machine's identity is used.
  credentials_file: ""
  # Any moment of this last period can be restored.
  point_in_time: 7d
  # One moment of each day of this last period can be restored.
  daily: 90d
  # The time between two uploads of the log.
  interval: 10s
# Limits of queries.
query:
  # Overrides the share of `memory` for all queries together, up to half of `memory`. Large
  # queries wait for each other to stay within it. The samples of one may take half of it.
  # 0: a quarter of `memory`.
  memory: 0
  # The number of threads over which the work of queries is divided, and the number of
  # threads for rules. 0: one for each CPU that the process may use.
  threads: 0
  # A query or a rule's query that takes this long, including its wait for a slot, is logged
  # with what it has read, and listed in the web UI. `0s` turns this off.
  log_slower_than: 2s
  # Whether span metrics and OTLP deltas give the answers that Prometheus would give for
  # their samples: `rate` and `increase` extrapolate, and quantiles are interpolated between
  # the `le` values. Queries then build every series, which is much slower.
  prometheus_semantics: false
# Recording and alerting rules. Give all cores the same section, since any of them may
# evaluate the rules.
rules:
  # Rule files for `tributary dev`, with `*` as a wildcard. It reads them again on SIGHUP
  # and on a POST to `/-/reload`. A cluster gets its files from `tributary ctl rule apply`.
  files: []
  # The Alertmanagers, each of which gets all alerts: `[{url: "http://localhost:9093"}]`. A
  # name stands for all its addresses. Further fields: `tenants`, if not all, and the
  # credentials, TLS, proxy and timeout of docs/guides/outgoing-http.md.
  alertmanagers: []
  # Labels that are added to the alerts that are sent, unless they have them.
  external_labels: {}
  # Whether the alerts about the cluster itself are evaluated.
  builtin_alerts: true
# The servers to which the cores send series, by name:
# `{mimir: {url: "http://mimir/api/v1/push", match: ["up"]}}`. Give all cores the same
# section. docs/guides/remote-write.md describes the fields.
remote_write: {}
# The Parquet export: span metrics by the minute, as Parquet files. Give all cores the
# same section.
parquet_export:
  # Where the files are written: `s3://bucket/prefix`, `gs://…`, `az://…` or
  # `file:///folder`. If empty, nothing is exported.
  url: ""
  # A file with lines such as `AWS_ACCESS_KEY_ID=…`. If empty, credentials come from the
  # environment or the machine's identity.
  credentials_file: ""
  # How often the days that have changed are written again.
  interval: 1h
# The web UI.
web_ui:
  # The URL at which users open the web UI, for the links in alerts. If empty, the core's
  # own address is used. Single sign-on requires it: with `/auth/callback`, it is the
  # redirect URI.
  external_url: ""
  # The URL that a click on an exemplar opens, such as
  # `http://localhost:16686/trace/{trace}?uiFind={span}`. Other placeholders: {service},
  # {start} and {end} in seconds, {start_ms} and {end_ms}. docs/guides/web-ui.md has the
  # addresses of other viewers.
  trace_url: ""
  # The URL of a service's logs in the selected range, such as
  # `http://localhost:9428/select/vmui/#/?query=service.name:{service}`. Other placeholders:
  # {start} and {end} in seconds, {start_ms} and {end_ms}.
  logs_url: ""
# Connections between nodes, for `tributary core` and `tributary edge`.
link:
  # The addresses of the cores, each with the UDP port of its link. Nodes learn them from
  # the cluster, so this is only for an edge that reaches the cores under other addresses,
  # and for cores that have all moved at once.
  cores: []
  # The address at which other nodes reach this core. Empty: its first host name, with the
  # port of its link.
  advertise_address: ""
  # The failure domain of this core, such as an availability zone or a data centre. Each
  # shard has its replicas in three zones, if there are that many, so cores that can fail
  # together should have the same zone. If empty, the zone comes from --zone or from the
  # core's token.
  zone: ""
  # How an edge reaches the cores. `auto` is QUIC, or TCP to their admin ports while UDP does
  # not work.
  transport: auto
  # The most bytes per second in which an edge sends its data, after compression. It keeps a
  # backlog from filling a thin line. Zero is no limit.
  send_rate: 0
# The timers that all cores share. Like retention, they are read only when the cluster is
# bootstrapped; `tributary ctl settings set` changes them afterwards.
cluster:
  # The longest round trip between two cores. A leader that is silent for 700ms and three
  # times this long is replaced.
  max_round_trip: 100ms
  # How long a core may be unreachable before the other cores take over its shards. With 0s,
  # they never do.
  replace_after: 15m
  # How long the certificates live by which nodes recognise each other. Nodes renew them
  # after half of this time.
  certificate_lifetime: 1d
# For nodes that run in Kubernetes. The Helm chart sets these fields.
kubernetes:
  # The name of the installation. If it is set, pods join by the service accounts NAME-core
  # and NAME-edge, the cores publish their CA in the ConfigMap NAME-ca, and they apply the
  # ConfigMap NAME-declarations.
  name: ""
  # The label app.kubernetes.io/instance of the ConfigMap NAME-ca.
  instance: ""
  # The host names in the certificates of the edges that join by their service account. Only
  # cores read it.
  edge_hosts: []
  # The tenants in the scope with which those edges join. Empty: all tenants.
  edge_tenants: []
  # The external labels in that scope.
  edge_labels: {}
  # Whether spans get the namespace, workload, name and node of their pod. It adds the
  # dimensions k8s.namespace.name and k8s.workload.name.
  attributes: false
# The log on standard error.
log:
  # The log format: text, or json with one object per line. --log-format and
  # TRIBUTARY_LOG_FORMAT override it.
  format: text
  # error, warn, info, debug or trace; of libraries at most info. RUST_LOG wins.
  level: info
