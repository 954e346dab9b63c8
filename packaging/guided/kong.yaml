# The configuration of train.sh, which appends further consumers.
_format_version: "3.0"
services:
  - url: http://127.0.0.1:18477
    routes:
      - { name: plain, paths: [/plain] }
      - name: limited
        paths: [/limited]
        plugins:
          - name: key-auth
          - { name: rate-limiting, config: { minute: 10000000, policy: cluster } }
      - name: api
        paths: [/api]
        plugins:
          - name: key-auth
          - { name: rate-limiting, config: { second: 1000000, hour: 10000000, policy: cluster } }
          - { name: cors, config: { origins: ["https://web.test"] } }
          - name: correlation-id
          - name: prometheus
            config: { status_code_metrics: true, latency_metrics: true, bandwidth_metrics: true }
      - name: tokens
        paths: [/tokens]
        plugins:
          - name: jwt
          - { name: acl, config: { allow: [readers] } }
          - { name: ip-restriction, config: { allow: [127.0.0.0/8] } }
      - name: logged
        paths: [/logged]
        plugins:
          - { name: http-log, config: { http_endpoint: "http://127.0.0.1:18478", queue: { max_batch_size: 20 } } }
      - name: traced
        paths: [/traced]
        plugins:
          - { name: opentelemetry, config: { traces_endpoint: "http://127.0.0.1:18478", sampling_rate: 0.05 } }
      - name: lua
        paths: [/lua]
        plugins:
          - name: pre-function
            config: { access: ["kong.service.request.set_header('x-agent', kong.request.get_header('user-agent'))"] }
      - name: cached
        paths: [/cached]
        plugins:
          - { name: proxy-cache, config: { strategy: memory } }
      - name: chat
        paths: [/chat]
        plugins:
          - name: ai-proxy
            config:
              route_type: llm/v1/chat
              auth: { header_name: authorization, header_value: training }
              model: { provider: openai, name: training, options: { upstream_url: "http://127.0.0.1:18478/chat" } }
      - name: exhausted
        paths: [/exhausted]
        plugins:
          - { name: rate-limiting, config: { minute: 1, policy: local } }
          - { name: request-termination, config: { status_code: 403 } }
  - url: http://pool
    routes:
      - name: balanced
        paths: ['~/balanced/v\d+']
        methods: [GET]
        plugins:
          - name: key-auth
          - { name: rate-limiting-advanced, config: { limit: [10000000], window_size: [60], strategy: cluster } }
          - { name: request-transformer, config: { add: { headers: ["x-region:west"] } } }
          - { name: response-transformer, config: { remove: { headers: [server] } } }
  - url: grpc://127.0.0.1:18479
    routes:
      - { name: grpc, protocols: [grpc], paths: [/shop.Orders/], strip_path: false }
  - url: tcp://127.0.0.1:18477
    routes:
      - { name: tcp, protocols: [tcp], destinations: [{ port: 18473 }] }
upstreams:
  - { name: pool, targets: [{ target: "127.0.0.1:18477" }, { target: "127.0.0.1:18478" }] }
consumers:
  - { username: reader, jwt_secrets: [{ key: training, secret: training }], acls: [{ group: readers }] }
