_format_version: '3.0'
_transform: false
certificates:
- id: 081e9792-e42a-4891-9111-ac85f121ad20
  created_at: 1798624028
  updated_at: 1798624028
  cert: |
    -----BEGIN CERTIFICATE-----
    MIIBvjCCAWWgAwIBAgIUEn7HmLYcWSXWxZqDS8wkAbr/z5IwCgYIKoZIzj0EAwIw
    GzEZMBcGA1UEAwwQc2NlbmFyaW8gdGVzdCBDQTAeFw0yNjEyMDEwNDA3NDBaFw00
    NjExMjYwNDA3NDBaMB4xHDAaBgNVBAMME2V4YWN0LnNjZW5hcmlvLnRlc3QwWTAT
    BgcqhkjOPQIBBggqhkjOPQMBBwNCAARxAYvBRQFBg0R0xWWR5VkXJXCb94cDCDMs
    O4MLWOOxS4enzphJEofNgzdX1UbUtHV0JbqNlZgwhnI4guJg6Sm6o4GDMIGAMB4G
    A1UdEQQXMBWCE2V4YWN0LnNjZW5hcmlvLnRlc3QwEwYDVR0lBAwwCgYIKwYBBQUH
    AwEwCQYDVR0TBAIwADAdBgNVHQ4EFgQUD6Jvugubasj2j4jsnhHLFD6SRXMwHwYD
    VR0jBBgwFoAUKjwjyUIrohLlYRu/dyxmjCDoxLwwCgYIKoZIzj0EAwIDRwAwRAIg
    UgXhYNVmPFuBbrx8loCUltK6OrVxqpVxKztz62JTsMQCIH0FrgYHkff5GDoO0uWv
    kr6/pelWxpbuwYS2gmuIY7po
    -----END CERTIFICATE-----
  key: |
    -----BEGIN PRIVATE KEY-----
    MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgtj6W5GfJ07v6Q672
    adcZbnDPcgWzaGtIFzZXvUUfKCihRANCAARxAYvBRQFBg0R0xWWR5VkXJXCb94cD
    CDMsO4MLWOOxS4enzphJEofNgzdX1UbUtHV0JbqNlZgwhnI4guJg6Sm6
    -----END PRIVATE KEY-----
  cert_alt: ~
  key_alt: ~
  tags: ~
ca_certificates:
- id: a15207b0-413e-4920-98f6-52399e66ee59
  created_at: 1798624028
  updated_at: 1798624028
  cert: |
    -----BEGIN CERTIFICATE-----
    MIIBmzCCAUGgAwIBAgIUUIMB/piXCBfkznqyKsCaWE4h28MwCgYIKoZIzj0EAwIw
    GzEZMBcGA1UEAwwQc2NlbmFyaW8gdGVzdCBDQTAeFw0yNjEyMDEwNDA3NDBaFw00
    NjExMjYwNDA3NDBaMBsxGTAXBgNVBAMMEHNjZW5hcmlvIHRlc3QgQ0EwWTATBgcq
    hkjOPQIBBggqhkjOPQMBBwNCAAQZNRF1rx8vBoKyJArgCYMJ8pZaaVBrwUqhU7zL
    Hd84UblmHD0iGDlEY3/Mn/BE1Bl3LeoOb30fRUUYhyN1XQfSo2MwYTAdBgNVHQ4E
    FgQUKjwjyUIrohLlYRu/dyxmjCDoxLwwHwYDVR0jBBgwFoAUKjwjyUIrohLlYRu/
    dyxmjCDoxLwwDwYDVR0TAQH/BAUwAwEB/zAOBgNVHQ8BAf8EBAMCAQYwCgYIKoZI
    zj0EAwIDSAAwRQIhAOs35/ifNM8ADipejDf174V3jd8EZvR5jzIiG27/5CYcAiBj
    qg5b9YrPwrw5xNcqj63xHxlmN4ZRfR6v+5JNKwf5Cg==
    -----END CERTIFICATE-----
  cert_digest: b5019c39d2b95f0cf144b3280a1fdcda29209ce2d8d13c2885898d35385359bc
  tags: ~
services:
- id: 33a57b40-349a-4d54-ba34-4d7fe8a41590
  created_at: 1798624028
  updated_at: 1798624028
  name: zoë
  retries: 0
  protocol: http
  host: 127.0.0.1
  port: 9
  path: /a%20b
  connect_timeout: 60000
  write_timeout: 60000
  read_timeout: 60000
  tags:
  - 日本
  - a b
  - 'null'
  client_certificate: ~
  tls_verify: ~
  tls_verify_depth: ~
  ca_certificates: ~
  enabled: true
- id: ad017c40-7253-4aa9-ba3b-ef99fcd4fd4d
  created_at: 1798624028
  updated_at: 1798624028
  name: orders
  retries: 5
  protocol: https
  host: 127.0.0.1
  port: 9
  path: ~
  connect_timeout: 60000
  write_timeout: 60000
  read_timeout: 1234
  tags: ~
  client_certificate: 081e9792-e42a-4891-9111-ac85f121ad20
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - a15207b0-413e-4920-98f6-52399e66ee59
  enabled: false
routes:
- id: 03750f51-33bf-4077-87d5-5b4418da0646
  created_at: 1798624028
  updated_at: 1798624028
  name: jwt
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: ~
  service: ~
  snis: ~
  sources: ~
  destinations: ~
  methods: ~
  hosts: ~
  paths:
  - /jwt
  headers: ~
  regex_priority: 0
  path_handling: v0
- id: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  created_at: 1798624028
  updated_at: 1798624028
  name: orders
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: ~
  service: ad017c40-7253-4aa9-ba3b-ef99fcd4fd4d
  snis: ~
  sources: ~
  destinations: ~
  methods:
  - GET
  hosts:
  - '*.a.test'
  paths:
  - /orders
  - '~/o/(?<id>\d+)$'
  headers:
    x-v:
    - '1'
    - '~*^v\d+$'
  regex_priority: 0
  path_handling: v0
- id: 40deb8a7-cac0-43dd-bcec-bb06308fd2b9
  created_at: 1798624028
  updated_at: 1798624028
  name: hmac-auth
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: ~
  service: ~
  snis: ~
  sources: ~
  destinations: ~
  methods: ~
  hosts: ~
  paths:
  - /hmac-auth
  headers: ~
  regex_priority: 0
  path_handling: v0
- id: 9720080c-ea46-4669-8b13-cd05dac417d5
  created_at: 1798624028
  updated_at: 1798624028
  name: key-auth
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: ~
  service: ~
  snis: ~
  sources: ~
  destinations: ~
  methods: ~
  hosts: ~
  paths:
  - /key-auth
  headers: ~
  regex_priority: 0
  path_handling: v0
- id: cd266d2f-6a71-47e4-b209-dbcc83b4dc30
  created_at: 1798624028
  updated_at: 1798624028
  name: basic-auth
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: ~
  service: ~
  snis: ~
  sources: ~
  destinations: ~
  methods: ~
  hosts: ~
  paths:
  - /basic-auth
  headers: ~
  regex_priority: 0
  path_handling: v0
- id: ecfcb610-5863-4c42-b7cf-bb2be0bd92d0
  created_at: 1798624028
  updated_at: 1798624028
  name: oauth2
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: ~
  service: ~
  snis: ~
  sources: ~
  destinations: ~
  methods: ~
  hosts: ~
  paths:
  - /oauth2
  headers: ~
  regex_priority: 0
  path_handling: v0
consumers:
- id: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  created_at: 1798624028
  updated_at: 1798624028
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: 5055e9b4-06c4-4164-92f4-910521d7697b
  created_at: 1798624028
  updated_at: 1798624028
  username: 'true'
  custom_id: ~
  tags: ~
- id: 50d48abb-9cb2-46fe-a23c-1089bb85d8a7
  created_at: 1798624028
  updated_at: 1798624028
  username: '007'
  custom_id: ~
  tags: ~
- id: 5d4ea0ce-292b-4f31-af71-67cba9e03235
  created_at: 1798624028
  updated_at: 1798624028
  username: ' blank '
  custom_id: ~
  tags: ~
- id: 77f43d93-04d4-41f5-8378-369e96ae0e05
  created_at: 1798624028
  updated_at: 1798624028
  username: 'null'
  custom_id: ~
  tags: ~
- id: 83e57cd5-9865-429e-9a45-91295a3e6d54
  created_at: 1798624028
  updated_at: 1798624028
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: bd04b53e-c8e5-47a3-a3cd-88c572081e91
  created_at: 1798624028
  updated_at: 1798624028
  username: '~'
  custom_id: ~
  tags: ~
- id: be20c61b-0194-4b57-9014-13d3ac009d5f
  created_at: 1798624028
  updated_at: 1798624028
  username: 'no'
  custom_id: ~
  tags: ~
- id: e36ecc48-8bb6-4116-af22-81ecc38b05c6
  created_at: 1798624028
  updated_at: 1798624028
  username: '1e3'
  custom_id: ~
  tags: ~
- id: ea847d37-80c9-4218-9d03-2671aab0625f
  created_at: 1798624028
  updated_at: 1798624028
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: fb7c9f3c-cd47-4115-bb99-3929f2b1d5c5
  created_at: 1798624028
  updated_at: 1798624028
  username: '- a'
  custom_id: ~
  tags: ~
consumer_groups:
- id: 1c8db93a-337f-43fc-bee8-94c16c9a77bf
  created_at: 1798624028
  updated_at: 1798624028
  name: gold
  tags: ~
plugins:
- id: 12f02804-2f66-4ca1-8e67-406ebd41eae4
  name: basic-auth
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: cd266d2f-6a71-47e4-b209-dbcc83b4dc30
  service: ~
  consumer: ~
  config:
    anonymous: ~
    hide_credentials: false
    realm: service
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 201026b0-a144-4d27-b8dd-f2e532c6bd41
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    allow:
    - 192.0.2.0/24
    - 2001:db8::1
    deny: ~
    status: ~
    message: ~
  protocols:
  - http
  - https
  - tcp
  - tls
  - grpc
  - grpcs
  enabled: true
  tags: ~
- id: 3329867e-55c4-487e-a8f9-b50341115b1f
  name: jwt
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: 03750f51-33bf-4077-87d5-5b4418da0646
  service: ~
  consumer: ~
  config:
    uri_param_names:
    - jwt
    cookie_names: []
    key_claim_name: iss
    secret_is_base64: false
    claims_to_verify: ~
    anonymous: ~
    run_on_preflight: true
    maximum_expiration: 0
    header_names:
    - authorization
    realm: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 3af1181d-441b-4a0d-b76b-cee064c9f9e8
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    per_consumer: true
    status_code_metrics: false
    ai_metrics: false
    latency_metrics: false
    bandwidth_metrics: false
    upstream_health_metrics: false
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 3d311a70-94f5-4f69-b8f5-3557fd34bf72
  name: mtls-auth
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    anonymous: ~
    consumer_by:
    - username
    - custom_id
    ca_certificates:
    - a15207b0-413e-4920-98f6-52399e66ee59
    cache_ttl: 60
    skip_consumer_lookup: false
    allow_partial_chain: false
    authenticated_group_by: CN
    revocation_check_mode: SKIP
    http_timeout: 30000
    cert_cache_ttl: 60000
    send_ca_dn: false
    default_consumer: ~
    http_proxy_host: ~
    http_proxy_port: ~
    https_proxy_host: ~
    https_proxy_port: ~
    ssl_verify: true
    san_dirname_matcher: []
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 56863ed4-74dc-485b-8ddc-a6addb77ce7f
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    second: 2.5
    minute: ~
    hour: ~
    day: ~
    month: ~
    year: ~
    limit_by: header
    header_name: x-user
    path: ~
    policy: cluster
    fault_tolerant: true
    redis:
      host: ~
      port: 6379
      timeout: 2000
      username: ~
      password: ~
      database: 0
      ssl: false
      ssl_verify: false
      server_name: ~
    hide_client_headers: false
    error_code: 429
    error_message: API rate limit exceeded
    sync_rate: -1
    redis_host: ~
    redis_port: 6379
    redis_password: ~
    redis_username: ~
    redis_ssl: false
    redis_ssl_verify: false
    redis_server_name: ~
    redis_timeout: 2000
    redis_database: 0
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 75381acb-3b75-42bd-8ecb-d0a07bd2ea36
  name: quota
  instance_name: quota-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    limits:
    - name: calls
      limit: 1000
      period: month
      mode: hard
    time_zone: UTC
    anchor: calendar
    cost_header: ~
    count_statuses: ~
    notify: ~
    usage_path: ~
    shadow: false
    hide_client_headers: false
    strict_wait_ms: 1000
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 890917ef-d09b-4980-82e0-424ba467f5bf
  name: http-log
  instance_name: http-log-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    http_endpoint: http://127.0.0.1:9/
    method: POST
    content_type: application/json
    timeout: 10000
    keepalive: 60000
    retry_count: ~
    queue_size: ~
    flush_timeout: ~
    headers:
      x-token: '{vault://secrets/token}'
    queue:
      max_batch_size: 1
      max_coalescing_delay: 1
      max_entries: 10000
      max_bytes: ~
      max_retry_time: 60
      initial_retry_delay: 0.01
      max_retry_delay: 60
      concurrency_limit: 1
    custom_fields_by_lua: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: false
  tags: ~
- id: 9d263f03-35d2-4b65-bd65-fe2be9f74472
  name: hmac-auth
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: 40deb8a7-cac0-43dd-bcec-bb06308fd2b9
  service: ~
  consumer: ~
  config:
    hide_credentials: false
    clock_skew: 4000000000
    anonymous: ~
    validate_request_body: false
    enforce_headers: []
    algorithms:
    - hmac-sha1
    - hmac-sha256
    - hmac-sha384
    - hmac-sha512
    realm: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: a16970f9-581f-4e00-bf92-72e76199c792
  name: metering
  instance_name: metering-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    cost_header: ~
    count_statuses: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: a485f6ec-206b-4363-ab2d-b28517bf87ba
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    status_code: 418
    message: ~
    content_type: ~
    body: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
    echo: false
    trigger: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: b9c52a2e-5b7d-485e-b024-94d680fe56b6
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    http_method: ~
    remove:
      body: []
      headers: []
      querystring: []
    rename:
      body: []
      headers: []
      querystring: []
    replace:
      body: []
      headers: []
      querystring: []
      uri: ~
    add:
      body: []
      headers:
      - x-a:$(headers.host)
      querystring:
      - a:zoë
    append:
      body: []
      headers: []
      querystring: []
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: bcb06495-b7cc-4300-b52c-b0def0a791bc
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    certificate: []
    rewrite: []
    access:
    - |
      -- zoë
      kong.log.info("a\n")
    header_filter: []
    body_filter: []
    log: []
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: c98b7de4-e64d-4661-a5c7-eb74091ed30b
  name: rate-limiting
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: ~
  service: ~
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  config:
    second: ~
    minute: ~
    hour: 1000
    day: ~
    month: ~
    year: ~
    limit_by: consumer
    header_name: ~
    path: ~
    policy: local
    fault_tolerant: true
    redis:
      host: ~
      port: 6379
      timeout: 2000
      username: ~
      password: ~
      database: 0
      ssl: false
      ssl_verify: false
      server_name: ~
    hide_client_headers: false
    error_code: 429
    error_message: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
    sync_rate: -1
    redis_host: ~
    redis_port: 6379
    redis_password: ~
    redis_username: ~
    redis_ssl: false
    redis_ssl_verify: false
    redis_server_name: ~
    redis_timeout: 2000
    redis_database: 0
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: e03ebeb3-0958-428f-bf06-568f966fa386
  name: key-auth
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: 9720080c-ea46-4669-8b13-cd05dac417d5
  service: ~
  consumer: ~
  config:
    key_names:
    - apikey
    hide_credentials: false
    anonymous: ~
    key_in_header: true
    key_in_query: true
    key_in_body: false
    run_on_preflight: true
    realm: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: e179d324-47fe-4262-9fc2-66f69b21851c
  name: cors
  instance_name: cors-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    origins:
    - https://a.test
    headers: ~
    exposed_headers: ~
    methods:
    - GET
    - HEAD
    - PUT
    - PATCH
    - POST
    - DELETE
    - OPTIONS
    - TRACE
    - CONNECT
    max_age: 0.5
    credentials: false
    private_network: false
    preflight_continue: false
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: fd036b34-51f7-4cf1-abe5-34cc691a3eda
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    response_code:
    - 200
    - 301
    - 404
    request_method:
    - GET
    - HEAD
    content_type:
    - text/plain
    - application/json
    cache_ttl: 300
    strategy: memory
    cache_control: false
    ignore_uri_case: false
    storage_ttl: ~
    memory:
      dictionary_name: kong_db_cache
    vary_query_params: ~
    vary_headers: ~
    response_headers:
      age: true
      X-Cache-Status: true
      X-Cache-Key: true
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: fdb87565-7bab-4d2b-bfcb-56884befb60e
  name: oauth2
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: ecfcb610-5863-4c42-b7cf-bb2be0bd92d0
  service: ~
  consumer: ~
  config:
    scopes: ~
    mandatory_scope: false
    provision_key: p
    token_expiration: 7200
    enable_authorization_code: true
    enable_implicit_grant: false
    enable_client_credentials: false
    enable_password_grant: false
    hide_credentials: false
    accept_http_if_already_terminated: true
    anonymous: ~
    global_credentials: true
    auth_header_name: authorization
    refresh_token_ttl: 1209600
    reuse_refresh_token: false
    pkce: lax
    realm: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: fe052bcc-d9fd-4046-b845-922a34ffcfca
  name: openid-connect
  instance_name: ~
  created_at: 1798624028
  updated_at: 1798624028
  route: 0d5340a1-7d7a-4d8c-beec-822d54c618dc
  service: ~
  consumer: ~
  config:
    issuer: http://127.0.0.1:9
    using_pseudo_issuer: false
    issuers_allowed: ~
    jwks_endpoint: ~
    extra_jwks_uris: ~
    rediscovery_lifetime: 30
    discovery_headers_names: ~
    discovery_headers_values: ~
    ssl_verify: true
    timeout: 10000
    keepalive: true
    http_version: 1.1
    http_proxy: ~
    http_proxy_authorization: ~
    https_proxy: ~
    https_proxy_authorization: ~
    no_proxy: ~
    verify_parameters: false
    client_id:
    - a
    client_secret: ~
    client_auth: ~
    client_arg: client_id
    client_alg: ~
    client_jwk: ~
    tls_client_auth_cert_id: ~
    tls_client_auth_ssl_verify: true
    mtls_token_endpoint: ~
    mtls_introspection_endpoint: ~
    mtls_revocation_endpoint: ~
    auth_methods:
    - authorization_code
    - bearer
    - client_credentials
    - introspection
    - kong_oauth2
    - password
    - refresh_token
    - session
    - userinfo
    anonymous: ~
    run_on_preflight: true
    hide_credentials: true
    bearer_token_param_type:
    - body
    - header
    - query
    bearer_token_header_name: ~
    bearer_token_cookie_name: ~
    client_credentials_param_type:
    - body
    - header
    - query
    password_param_type:
    - body
    - header
    - query
    refresh_token_param_name: ~
    refresh_token_param_type:
    - body
    - header
    - query
    id_token_param_name: ~
    id_token_param_type:
    - body
    - header
    - query
    verify_signature: true
    verify_claims: true
    verify_nonce: true
    ignore_signature: []
    enable_hs_signatures: false
    leeway: 0
    max_age: ~
    domains: ~
    claims_forbidden: ~
    scopes_required: ~
    scopes_claim:
    - scope
    audience_required: ~
    audience_claim:
    - aud
    roles_required: ~
    roles_claim:
    - roles
    groups_required: ~
    groups_claim:
    - groups
    jwt_session_cookie: ~
    jwt_session_claim: sid
    resolve_distributed_claims: false
    proof_of_possession_mtls: 'off'
    proof_of_possession_dpop: 'off'
    proof_of_possession_mtls_from_header: ~
    proof_of_possession_auth_methods_validation: true
    dpop_use_nonce: false
    dpop_proof_lifetime: 300
    consumer_claims:
    - - a
      - b
    - - sub
    consumer_claim: ~
    consumer_by:
    - custom_id
    - username
    by_username_ignore_case: false
    consumer_optional: false
    consumer_groups_claim: ~
    consumer_groups_optional: false
    credential_claim:
    - sub
    authenticated_groups_claim: ~
    principals: ~
    token_endpoint: ~
    token_endpoint_auth_method: ~
    token_headers_names: ~
    token_headers_values: ~
    token_headers_client: ~
    token_headers_replay: ~
    token_headers_prefix: ~
    token_headers_grants: ~
    token_post_args_names: ~
    token_post_args_values: ~
    token_post_args_client: ~
    token_exchange: ~
    token_exchange_endpoint: ~
    introspection_endpoint: ~
    introspection_endpoint_auth_method: ~
    introspect_jwt_tokens: false
    introspection_check_active: true
    introspection_hint: access_token
    introspection_token_param_name: token
    introspection_accept: application/json
    introspection_headers_names: ~
    introspection_headers_values: ~
    introspection_headers_client: ~
    introspection_post_args_names: ~
    introspection_post_args_values: ~
    introspection_post_args_client: ~
    introspection_post_args_client_headers: ~
    userinfo_endpoint: ~
    search_user_info: false
    userinfo_accept: application/json
    userinfo_headers_names: ~
    userinfo_headers_values: ~
    userinfo_headers_client: ~
    userinfo_query_args_names: ~
    userinfo_query_args_values: ~
    userinfo_query_args_client: ~
    cache_tokens: true
    cache_introspection: true
    cache_user_info: true
    cache_ttl: 3600
    cache_ttl_min: ~
    cache_ttl_max: ~
    cache_ttl_neg: ~
    cache_ttl_resurrect: ~
    cache_tokens_salt: 1czpAhrGsmuU2T08Od7VwmbKXbvR0DPJ
    token_cache_key_include_scope: false
    cache_token_exchange: true
    cluster_cache_strategy: 'off'
    cluster_cache_items:
    - introspection
    cluster_cache_redis:
      host: 127.0.0.1
      port: 6379
      connect_timeout: 2000
      send_timeout: 2000
      read_timeout: 2000
      username: ~
      password: ~
      sentinel_username: ~
      sentinel_password: ~
      database: 0
      keepalive_pool_size: 256
      keepalive_backlog: ~
      sentinel_master: ~
      sentinel_role: ~
      sentinel_nodes: ~
      cluster_nodes: ~
      cluster_max_redirections: 5
      ssl: false
      ssl_verify: true
      server_name: ~
      connection_is_proxied: false
      redis_proxy_type: ~
      cloud_authentication: ~
    authorization_endpoint: ~
    redirect_uri: ~
    scopes:
    - openid
    audience: ~
    response_type:
    - code
    response_mode: query
    require_proof_key_for_code_exchange: ~
    require_pushed_authorization_requests: ~
    pushed_authorization_request_endpoint: ~
    pushed_authorization_request_endpoint_auth_method: ~
    require_signed_request_object: ~
    authorization_query_args_names: ~
    authorization_query_args_values: ~
    authorization_query_args_client: ~
    authorization_rolling_timeout: 600
    authorization_cookie_name: authorization
    authorization_cookie_path: /
    authorization_cookie_domain: ~
    authorization_cookie_same_site: Default
    authorization_cookie_http_only: true
    authorization_cookie_secure: ~
    preserve_query_args: false
    login_action: upstream
    login_methods:
    - authorization_code
    login_redirect_uri: ~
    login_redirect_mode: fragment
    login_tokens:
    - id_token
    disable_session: ~
    session_secret: ~
    session_audience: default
    session_cookie_name: session
    session_cookie_path: /
    session_cookie_domain: ~
    session_cookie_same_site: Lax
    session_cookie_http_only: true
    session_cookie_secure: ~
    session_idling_timeout: 900
    session_rolling_timeout: 3600
    session_absolute_timeout: 86400
    session_remember: false
    session_remember_cookie_name: remember
    session_remember_rolling_timeout: 604800
    session_remember_absolute_timeout: 2592000
    session_bind: ~
    session_request_headers: ~
    session_response_headers: ~
    refresh_tokens: true
    reverify: false
    session_storage: cookie
    session_enforce_same_subject: false
    session_store_metadata: false
    session_hash_storage_key: false
    session_hash_subject: false
    session_memcached_host: 127.0.0.1
    session_memcached_port: 11211
    session_memcached_socket: ~
    session_memcached_prefix: ~
    session_memcached_ssl: ~
    session_memcached_ssl_verify: true
    redis:
      prefix: ~
      socket: ~
      host: 127.0.0.1
      port: 6379
      connect_timeout: 2000
      send_timeout: 2000
      read_timeout: 2000
      username: ~
      password: ~
      sentinel_username: ~
      sentinel_password: ~
      database: 0
      keepalive_pool_size: 256
      keepalive_backlog: ~
      sentinel_master: ~
      sentinel_role: ~
      sentinel_nodes: ~
      cluster_nodes: ~
      cluster_max_redirections: 5
      ssl: false
      ssl_verify: true
      server_name: ~
      connection_is_proxied: false
      redis_proxy_type: ~
      cloud_authentication: ~
    logout_methods:
    - DELETE
    - POST
    logout_uri_suffix: ~
    logout_query_arg: ~
    logout_post_arg: ~
    logout_redirect_uri: ~
    end_session_endpoint: ~
    logout_revoke: false
    logout_revoke_access_token: true
    logout_revoke_refresh_token: true
    revocation_endpoint: ~
    revocation_endpoint_auth_method: ~
    revocation_token_param_name: token
    upstream_headers: ~
    upstream_headers_names: ~
    upstream_headers_claims: ~
    upstream_access_token_header: authorization:bearer
    upstream_id_token_header: ~
    upstream_refresh_token_header: ~
    upstream_introspection_header: ~
    upstream_user_info_header: ~
    upstream_session_id_header: ~
    upstream_access_token_jwk_header: ~
    upstream_id_token_jwk_header: ~
    upstream_introspection_jwt_header: ~
    upstream_user_info_jwt_header: ~
    downstream_headers: ~
    downstream_headers_names: ~
    downstream_headers_claims: ~
    downstream_access_token_header: ~
    downstream_id_token_header: ~
    downstream_refresh_token_header: ~
    downstream_introspection_header: ~
    downstream_user_info_header: ~
    downstream_session_id_header: ~
    downstream_access_token_jwk_header: ~
    downstream_id_token_jwk_header: ~
    downstream_introspection_jwt_header: ~
    downstream_user_info_jwt_header: ~
    unauthorized_error_message: Unauthorized
    unauthorized_redirect_uri: ~
    unauthorized_destroy_session: true
    forbidden_error_message: Forbidden
    forbidden_redirect_uri: ~
    forbidden_destroy_session: true
    unexpected_redirect_uri: ~
    expose_error_code: true
    display_errors: false
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: false
  tags: ~
snis:
- id: 26f9b362-2c4f-45ac-9390-70d4a65ebb4b
  name: '*.b.test'
  created_at: 1798624028
  updated_at: 1798624028
  tags: ~
  certificate: 081e9792-e42a-4891-9111-ac85f121ad20
- id: d757b7b3-0a38-4db6-937a-675aabf60edd
  name: a.test
  created_at: 1798624028
  updated_at: 1798624028
  tags: ~
  certificate: 081e9792-e42a-4891-9111-ac85f121ad20
upstreams:
- id: 81f1e0d6-6988-49c9-9479-a463907c1dcf
  created_at: 1798624028
  name: pool
  updated_at: 1798624028
  algorithm: consistent-hashing
  hash_on: header
  hash_fallback: none
  hash_on_header: x-user
  hash_fallback_header: ~
  hash_on_cookie: ~
  hash_on_cookie_path: /
  hash_on_query_arg: ~
  hash_fallback_query_arg: ~
  hash_on_uri_capture: ~
  hash_fallback_uri_capture: ~
  slots: 10000
  healthchecks:
    active:
      type: http
      timeout: 1
      concurrency: 10
      http_path: /
      https_sni: ~
      https_verify_certificate: true
      headers: ~
      healthy:
        interval: 0
        http_statuses:
        - 200
        - 302
        successes: 0
      unhealthy:
        interval: 0
        http_statuses:
        - 429
        - 404
        - 500
        - 501
        - 502
        - 503
        - 504
        - 505
        tcp_failures: 0
        timeouts: 0
        http_failures: 0
    passive:
      type: http
      healthy:
        http_statuses:
        - 200
        - 201
        - 202
        - 203
        - 204
        - 205
        - 206
        - 207
        - 208
        - 226
        - 300
        - 301
        - 302
        - 303
        - 304
        - 305
        - 306
        - 307
        - 308
        successes: 0
      unhealthy:
        http_statuses:
        - 429
        - 500
        - 503
        tcp_failures: 0
        timeouts: 0
        http_failures: 0
    threshold: 12.5
  tags: ~
  host_header: ~
  client_certificate: ~
  use_srv_name: false
targets:
- id: 6240bbd3-0307-45fd-8f01-ea80884dc1f1
  created_at: 1798624028.07
  updated_at: 1798624028.07
  upstream: 81f1e0d6-6988-49c9-9479-a463907c1dcf
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
- id: 6c8ea6ed-dd56-4da9-9c00-0f1174bd797f
  created_at: 1798624028.074
  updated_at: 1798624028.074
  upstream: 81f1e0d6-6988-49c9-9479-a463907c1dcf
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
vaults:
- id: 0e8055cd-1f2f-442b-bf33-eb9c32e372cd
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798624028
  updated_at: 1798624028
  tags: ~
key_sets:
- id: ff642cfa-2331-44dd-bc85-3e7ba4ba1d7e
  name: set
  tags: ~
  created_at: 1798624028
  updated_at: 1798624028
keys:
- id: bdcc1df8-e7ce-4b65-9ca3-aa4c31126c1a
  set: ff642cfa-2331-44dd-bc85-3e7ba4ba1d7e
  name: key
  kid: k1
  jwk: ~
  pem:
    private_key: |
      -----BEGIN PRIVATE KEY-----
      MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgtj6W5GfJ07v6Q672
      adcZbnDPcgWzaGtIFzZXvUUfKCihRANCAARxAYvBRQFBg0R0xWWR5VkXJXCb94cD
      CDMsO4MLWOOxS4enzphJEofNgzdX1UbUtHV0JbqNlZgwhnI4guJg6Sm6
      -----END PRIVATE KEY-----
    public_key: ~
  tags: ~
  created_at: 1798624028
  updated_at: 1798624028
consumer_group_consumers:
- id: 3aae39d4-9264-4435-9f14-6e8b026def5e
  created_at: 1798624028
  consumer_group: 1c8db93a-337f-43fc-bee8-94c16c9a77bf
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
acls:
- id: d97fdfe6-c97c-4737-a421-9109753c3f75
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  group: staff
  tags: ~
basicauth_credentials:
- id: 0ee3a4a1-9677-442a-97b3-b2a829b73ccb
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  username: ann
  password: 952dd8b6b62c781c5f3afbeb358151765f57310d
  tags: ~
hmacauth_credentials:
- id: f6d3dc31-0a2e-45d6-a2bc-0c758ca6adaa
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: 7a1a5e22-7efa-49d7-a8ec-24eaa031a7bb
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 1bd608be-e0af-40cf-ab9f-78d179015125
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  key: permanent
  tags: ~
  ttl: ~
- id: 918e6dd1-6178-4576-a585-c1c65faa2ebb
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  key: long-lived
  tags: ~
  ttl: 1898624028
- id: cb52cca2-d41f-4853-834a-1e82fc9f074e
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  key: expired
  tags: ~
  ttl: 1798624036
- id: cdbd0d25-ef05-4023-a313-6fd6f8cb0d07
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  key: sha256:1a06df824ed741b53c785079a6347f00eec5af82f9850775409ca69dff4068a6:cbcdef92
  tags: ~
  ttl: ~
mtls_auth_credentials:
- id: '0b5b1574-8cc3-4c2a-b48f-294f22a041e5'
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  subject_name: zoë
  ca_certificate: ~
  tags: ~
- id: a3f76dad-9e2a-4a63-a0c8-c71eceb3f6f9
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  subject_name: ann@a.test
  ca_certificate: a15207b0-413e-4920-98f6-52399e66ee59
  tags: ~
oauth2_credentials:
- id: 34b6f819-5fdc-4630-9f2a-bad5635e4356
  created_at: 1798624028
  consumer: 17db0793-a6e5-41ea-ba8c-293b3c207a5c
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$+WTQ0sA2TQWOuF99IhLrGA$awecaBYPAC008VxlXeqo0kxyc4OqnSo0JHNmNvaC7Sw
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: 69d28abe-6592-4bba-98a6-9b70a584d252
  created_at: 1798624028
  service: ~
  credential: 34b6f819-5fdc-4630-9f2a-bad5635e4356
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: 71f53207-b09a-4cd6-830a-4b7c4e30aca8
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798624028
  ttl: ~
strict_weights:
- id: 59b27136-3ce1-427f-9432-43e66aeec32f
  created_at: 1798624028
  updated_at: 1798624028
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
