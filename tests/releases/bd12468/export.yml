_format_version: '3.0'
_transform: false
certificates:
- id: b73fc08d-0a82-4d0e-bfe2-51c5af9c0205
  created_at: 1798238997
  updated_at: 1798238997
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
- id: f2613707-af01-49e1-8c38-839da9e56412
  created_at: 1798238997
  updated_at: 1798238997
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
- id: b10a112a-8d4b-44c5-9d2a-75d28ff58eff
  created_at: 1798238997
  updated_at: 1798238997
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
- id: f65fe515-1bcf-4951-894e-43675b1e669f
  created_at: 1798238997
  updated_at: 1798238997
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
  client_certificate: b73fc08d-0a82-4d0e-bfe2-51c5af9c0205
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - f2613707-af01-49e1-8c38-839da9e56412
  enabled: false
routes:
- id: 47d2352a-b726-4c74-867f-df7d6a0ed4f0
  created_at: 1798238998
  updated_at: 1798238998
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
- id: 54610efc-b5f6-4b70-a43d-6a4af9e2b552
  created_at: 1798238998
  updated_at: 1798238998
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
- id: 635e9821-dc74-4395-acac-4865d7803bbb
  created_at: 1798238998
  updated_at: 1798238998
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
- id: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
  created_at: 1798238997
  updated_at: 1798238997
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
  service: f65fe515-1bcf-4951-894e-43675b1e669f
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
- id: c9283fce-16ca-4d9f-8077-fb7c81dba4be
  created_at: 1798238998
  updated_at: 1798238998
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
- id: cb891563-e361-4599-9c25-f8349f206315
  created_at: 1798238998
  updated_at: 1798238998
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
consumers:
- id: '0baf42c4-ba2a-4268-858e-3c5a1af4e4dc'
  created_at: 1798238997
  updated_at: 1798238997
  username: '- a'
  custom_id: ~
  tags: ~
- id: 445f1cee-7fc6-496b-8af8-3330dc3198d2
  created_at: 1798238997
  updated_at: 1798238997
  username: ' blank '
  custom_id: ~
  tags: ~
- id: 593f3859-4d72-4c22-88b7-554d2fb1657e
  created_at: 1798238997
  updated_at: 1798238997
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: 6f573cc0-b9b3-41e7-ab16-6a8c2eec8c3b
  created_at: 1798238997
  updated_at: 1798238997
  username: 'null'
  custom_id: ~
  tags: ~
- id: 6f8f98de-2ddd-45b1-afb1-44f6b561b1af
  created_at: 1798238997
  updated_at: 1798238997
  username: '1e3'
  custom_id: ~
  tags: ~
- id: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  created_at: 1798238997
  updated_at: 1798238997
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: a3d5fe6e-7c45-4346-a734-36a17f2d953a
  created_at: 1798238997
  updated_at: 1798238997
  username: '~'
  custom_id: ~
  tags: ~
- id: a8a2887b-0b9f-4088-b173-8b6f636db286
  created_at: 1798238997
  updated_at: 1798238997
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: b10e7554-77fb-46c7-bd96-1878d6930ccf
  created_at: 1798238997
  updated_at: 1798238997
  username: 'no'
  custom_id: ~
  tags: ~
- id: ca002b20-d37d-4048-8c75-53b17f8b410b
  created_at: 1798238997
  updated_at: 1798238997
  username: '007'
  custom_id: ~
  tags: ~
- id: f08908a4-4f04-4fc9-ae12-76f5a5a321d0
  created_at: 1798238997
  updated_at: 1798238997
  username: 'true'
  custom_id: ~
  tags: ~
consumer_groups:
- id: 52e59c82-e815-4044-84b4-d3166b815df7
  created_at: 1798238997
  updated_at: 1798238997
  name: gold
  tags: ~
plugins:
- id: 1b7137d0-2089-4d4b-8db0-3fae66a958d5
  name: key-auth
  instance_name: ~
  created_at: 1798238998
  updated_at: 1798238998
  route: cb891563-e361-4599-9c25-f8349f206315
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
- id: 228901cd-0bc1-4931-92f7-ebc1af821f86
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: 36ce6f08-0dad-471c-8191-e549d73ec207
  name: cors
  instance_name: cors-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: 3bebebce-f8a5-4435-8f38-354bafe83b52
  name: basic-auth
  instance_name: ~
  created_at: 1798238998
  updated_at: 1798238998
  route: 54610efc-b5f6-4b70-a43d-6a4af9e2b552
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
- id: 3fffdbfe-9a77-4b12-b7f4-325858198e2d
  name: jwt
  instance_name: ~
  created_at: 1798238998
  updated_at: 1798238998
  route: 47d2352a-b726-4c74-867f-df7d6a0ed4f0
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
- id: 4d1b4cec-6201-4c93-bff1-c8febae70e62
  name: oauth2
  instance_name: ~
  created_at: 1798238998
  updated_at: 1798238998
  route: c9283fce-16ca-4d9f-8077-fb7c81dba4be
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
- id: 581dca00-fe4a-4612-ab07-f54d69da4527
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: 58f73158-e1f2-4959-8ad2-d20ebcf62021
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: 6e67b4cb-a293-4616-8f82-40b2f40b996f
  name: hmac-auth
  instance_name: ~
  created_at: 1798238998
  updated_at: 1798238998
  route: 635e9821-dc74-4395-acac-4865d7803bbb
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
- id: 7b7425be-48ab-4781-9e8a-3764530f5bad
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: 7b74882b-edce-459b-a460-7e2cfbd075e4
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: aec3ff56-cf32-4a9a-a648-2e668d195b1f
  name: http-log
  instance_name: http-log-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: edc24d71-0c29-489e-81cd-0701fa196a04
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: f1dc15a8-0a54-44c3-a86f-0335c893d9ce
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798238997
  updated_at: 1798238997
  route: 7e4ef8a8-693d-4f39-ab6e-a04f7880d717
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
- id: f764ab5d-ff5f-4a1e-b922-19ae6d5b9c15
  name: rate-limiting
  instance_name: ~
  created_at: 1798238997
  updated_at: 1798238997
  route: ~
  service: ~
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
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
snis:
- id: 2d88f9ac-33fa-49cb-97ae-2c0d7d3792dd
  name: a.test
  created_at: 1798238997
  updated_at: 1798238997
  tags: ~
  certificate: b73fc08d-0a82-4d0e-bfe2-51c5af9c0205
- id: 4d414cd7-e3b3-47b9-9316-21ae90e1edab
  name: '*.b.test'
  created_at: 1798238997
  updated_at: 1798238997
  tags: ~
  certificate: b73fc08d-0a82-4d0e-bfe2-51c5af9c0205
upstreams:
- id: ea60e7e0-e126-48ef-b26f-124e88cd1675
  created_at: 1798238997
  name: pool
  updated_at: 1798238997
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
- id: 0e31a074-f393-465e-8b02-571b73ee6618
  created_at: 1798238997.721
  updated_at: 1798238997.721
  upstream: ea60e7e0-e126-48ef-b26f-124e88cd1675
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
- id: 42815f83-db0c-4597-89fa-9d2f07bf2ead
  created_at: 1798238997.715
  updated_at: 1798238997.715
  upstream: ea60e7e0-e126-48ef-b26f-124e88cd1675
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
vaults:
- id: 6c49339e-c334-4f5b-984c-f88f02bc9232
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798238997
  updated_at: 1798238997
  tags: ~
key_sets:
- id: 79dbcc09-fa25-4283-a7a0-b9c83ff350c3
  name: set
  tags: ~
  created_at: 1798238997
  updated_at: 1798238997
keys:
- id: 0a67c6c2-92f9-47d9-bbee-5413d60713e6
  set: 79dbcc09-fa25-4283-a7a0-b9c83ff350c3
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
  created_at: 1798238997
  updated_at: 1798238997
consumer_group_consumers:
- id: 96ee1fb0-8e06-4648-9f81-8b16bbb07b1b
  created_at: 1798238997
  consumer_group: 52e59c82-e815-4044-84b4-d3166b815df7
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
acls:
- id: 084dd6c6-6675-49f7-9171-91768105a6cb
  created_at: 1798238997
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  group: staff
  tags: ~
basicauth_credentials:
- id: cbfeed36-0fbd-4593-8285-bfcd39754692
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  username: ann
  password: 7cdbcfa89aa562a8ed900653d2f20f7aa554c1b3
  tags: ~
hmacauth_credentials:
- id: d535815a-f9f2-4e00-bfd6-3558ef393232
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: ab94987a-3802-4a97-a5dc-aeafa4abe51b
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 0c0a2864-7ee8-411e-9111-81034e5245b2
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  key: expired
  tags: ~
  ttl: 1798239006
- id: 70f1e2cb-6e65-4693-b133-a062ebd52e57
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  key: permanent
  tags: ~
  ttl: ~
- id: 87ad34f1-2acf-4b2a-8753-45c5c3a93e50
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  key: long-lived
  tags: ~
  ttl: 1898238998
oauth2_credentials:
- id: 35b41477-9c05-4d32-bff8-6180c58051a1
  created_at: 1798238998
  consumer: 8c6e8e17-e86f-4a75-97b8-098f15f4cbef
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$QZPbE4wtSgC2EzEXvlnauw$NPL71yxKpqEmrKOBGRqIR0jUIuNP7gqdVPgE7WQoER8
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: 94d43bc0-68ad-488c-a2ae-d86c7c9f7a37
  created_at: 1798238998
  service: ~
  credential: 35b41477-9c05-4d32-bff8-6180c58051a1
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: 047be7cc-3931-48b9-88db-78afc39bf3dc
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798238997
  ttl: ~
strict_weights:
- id: b0307d3e-8a16-4200-b215-b77bf400c587
  created_at: 1798238997
  updated_at: 1798238997
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
