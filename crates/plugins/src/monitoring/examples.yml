# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

datadog:
  purpose: >-
    Sends the count, sizes and latencies of all requests to a Datadog agent, with metric names that begin with
    `gateway`.
  file: |
    plugins:
      - name: datadog
        config:
          host: datadog-agent.internal
          port: 8125
          prefix: gateway
  guides:
    Logs, metrics and traces: docs/operate/observe.md

opentelemetry:
  purpose: >-
    Sends the traces of one request in ten to an OpenTelemetry collector.
  file: |
    plugins:
      - name: opentelemetry
        config:
          traces_endpoint: http://collector.internal:4318/v1/traces
          sampling_rate: 0.1
  notes: >-
    Tracing is off by default, so also start each node with `TIDEGATE_TRACING_INSTRUMENTATIONS=all`.
  guides:
    Logs, metrics and traces: docs/operate/observe.md

prometheus:
  purpose: >-
    Records the statuses, latencies and bandwidth of all requests, and the health of targets. Each of these groups of
    metrics is off unless you turn it on.
  file: |
    plugins:
      - name: prometheus
        config:
          status_code_metrics: true
          latency_metrics: true
          bandwidth_metrics: true
          upstream_health_metrics: true
  notes: >-
    Let Prometheus scrape `/metrics` on the status port of each node, by default `127.0.0.1:8007`.
    [Metrics](../metrics.md) lists the names.
  guides:
    Logs, metrics and traces: docs/operate/observe.md

statsd:
  purpose: >-
    Sends metrics of all requests to a StatsD server, with the service, route and status as DogStatsD tags.
  file: |
    plugins:
      - name: statsd
        config:
          host: statsd.internal
          port: 8125
          prefix: gateway
          tag_style: dogstatsd
  guides:
    Logs, metrics and traces: docs/operate/observe.md

zipkin:
  purpose: >-
    Sends the traces of one request in ten to a Zipkin server, where the gateway appears as `gateway`.
  file: |
    plugins:
      - name: zipkin
        config:
          http_endpoint: http://zipkin.internal:9411/api/v2/spans
          sample_ratio: 0.1
          local_service_name: gateway
  guides:
    Logs, metrics and traces: docs/operate/observe.md
