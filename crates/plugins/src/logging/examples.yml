# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

file-log:
  purpose: >-
    Writes one line of JSON for every request to the standard output of the node, where a container platform collects
    it.
  file: |
    plugins:
      - name: file-log
        config:
          path: /dev/stdout
  guides:
    Add request IDs and ship logs: docs/recipes/request-ids-and-logs.md
    Logs, metrics and traces: docs/operate/observe.md

http-log:
  purpose: >-
    Posts the log entries of all requests to your log collector over verified TLS, as JSON lists of up to 100 entries.
  file: |
    plugins:
      - name: http-log
        config:
          http_endpoint: https://logs.example.com/ingest
          ssl_verify: true
          headers:
            Authorization: "{vault://env/log-authorization}"
          queue:
            max_batch_size: 100
  guides:
    Add request IDs and ship logs: docs/recipes/request-ids-and-logs.md
    Logs, metrics and traces: docs/operate/observe.md

loggly:
  purpose: >-
    Sends a log entry for every request to your Loggly account, with the tag `gateway`.
  file: |
    plugins:
      - name: loggly
        config:
          key: "{vault://env/loggly-token}"
          tags: [gateway]
  guides:
    Logs, metrics and traces: docs/operate/observe.md

syslog:
  purpose: >-
    Sends only the requests that end with a status of 500 or above to the local syslog daemon. These requests get the
    severity `err`, and `log_level` drops the others, which keep the severity `info`.
  file: |
    plugins:
      - name: syslog
        config:
          facility: local0
          log_level: err
          server_errors_severity: err
  guides:
    Logs, metrics and traces: docs/operate/observe.md

tcp-log:
  purpose: >-
    Sends a log entry for every request to a collector such as Logstash or Vector, over verified TLS.
  file: |
    plugins:
      - name: tcp-log
        config:
          host: logs.example.com
          port: 5044
          tls: true
          ssl_verify: true
  guides:
    Logs, metrics and traces: docs/operate/observe.md

udp-log:
  purpose: >-
    Sends a log entry for every request to a collector in your private network. UDP neither encrypts entries nor
    repeats lost ones.
  file: |
    plugins:
      - name: udp-log
        config:
          host: logs.internal
          port: 5140
  guides:
    Logs, metrics and traces: docs/operate/observe.md
