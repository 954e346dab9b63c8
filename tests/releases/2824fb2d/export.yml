_format_version: '3.0'
_transform: false
certificates:
- id: bd7be31c-a81a-43b7-9309-0e93873ae6bd
  created_at: 1799099839
  updated_at: 1799099839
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
- id: d76b5155-db1b-4734-b936-d7efa1c72fce
  created_at: 1799099839
  updated_at: 1799099839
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
- id: 3c734c7c-0a30-46fa-9b03-4a5245f17a29
  created_at: 1799099839
  updated_at: 1799099840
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
  client_certificate: bd7be31c-a81a-43b7-9309-0e93873ae6bd
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - d76b5155-db1b-4734-b936-d7efa1c72fce
  enabled: false
- id: a8d93acb-012e-424b-81e8-82c584819d83
  created_at: 1799099839
  updated_at: 1799099839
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
routes:
- id: 58cd4cd8-4096-4328-9360-68483faee4c4
  created_at: 1799099840
  updated_at: 1799099840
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
- id: 7e230af8-fe88-44aa-b871-24993592125a
  created_at: 1799099840
  updated_at: 1799099840
  name: conditions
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
  - /conditions
  headers: ~
  regex_priority: 0
  path_handling: v0
- id: 8daca13f-e7ee-4dd7-ae45-d4c41f9a597d
  created_at: 1799099840
  updated_at: 1799099840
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
- id: a1a4550e-cee2-4081-9ef5-0b1d4fa9e396
  created_at: 1799099840
  updated_at: 1799099840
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
- id: b0ba2692-46bc-497b-9c69-05d98445d4a5
  created_at: 1799099839
  updated_at: 1799099839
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
  service: 3c734c7c-0a30-46fa-9b03-4a5245f17a29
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
- id: bbb67975-42bf-4113-a875-4921a3aa5db9
  created_at: 1799099840
  updated_at: 1799099840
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
- id: eb783f9e-cf9c-4b13-b2cb-c492d73309bb
  created_at: 1799099840
  updated_at: 1799099840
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
- id: 007eeb1a-fbe5-41fd-8791-2669040ac918
  created_at: 1799099840
  updated_at: 1799099840
  username: blocked
  custom_id: ~
  tags: ~
- id: 22670d15-7b5d-49dd-9beb-d4dd3cfc396a
  created_at: 1799099839
  updated_at: 1799099839
  username: '- a'
  custom_id: ~
  tags: ~
- id: 23be6b45-b1e6-4b52-a4f7-526ada160023
  created_at: 1799099839
  updated_at: 1799099839
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: 2d0ee8a7-494b-4d73-a8a0-945383e626f7
  created_at: 1799099839
  updated_at: 1799099839
  username: 'true'
  custom_id: ~
  tags: ~
- id: 30cc6591-2b51-40af-b5e2-09e93ad22fb0
  created_at: 1799099839
  updated_at: 1799099839
  username: 'no'
  custom_id: ~
  tags: ~
- id: 3d828f99-057c-4e09-9da6-98403cdc8add
  created_at: 1799099839
  updated_at: 1799099839
  username: 'null'
  custom_id: ~
  tags: ~
- id: 41be1cb9-09db-4738-ad20-9b68f36d3641
  created_at: 1799099839
  updated_at: 1799099839
  username: '~'
  custom_id: ~
  tags: ~
- id: 56c6ec84-52fb-460f-b4fb-a5283fbb95a2
  created_at: 1799099839
  updated_at: 1799099839
  username: '007'
  custom_id: ~
  tags: ~
- id: 7890f4aa-108a-4fe2-9b5a-da3b7e8a1cef
  created_at: 1799099839
  updated_at: 1799099839
  username: ' blank '
  custom_id: ~
  tags: ~
- id: 7dcb5a86-f6f4-484e-a3a4-2e3091fe2aa7
  created_at: 1799099839
  updated_at: 1799099839
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: 80662b11-f78d-46cb-a0ac-0c07f8a777cf
  created_at: 1799099839
  updated_at: 1799099839
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: ce0f7fbc-7a8d-4d90-b8cb-42b8734285d3
  created_at: 1799099839
  updated_at: 1799099839
  username: '1e3'
  custom_id: ~
  tags: ~
consumer_groups:
- id: 2e8558c6-0eee-49be-b6f5-4f1a8a0eee23
  created_at: 1799099839
  updated_at: 1799099839
  name: gold
  tags: ~
plugins:
- id: 011a8c73-a26a-4ae8-ab0a-9276fe997185
  name: cors
  instance_name: cors-1
  created_at: 1799099839
  updated_at: 1799099839
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 030ef030-d2f5-4ab4-89bb-11ac21b75467
  name: quota
  instance_name: quota-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
    stack: false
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
- id: 0a0dbf2a-442c-4632-bd2e-4b1844d86c2d
  name: oas-validation
  instance_name: oas-validation-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
  service: ~
  consumer: ~
  config:
    api_spec: '{"openapi": "3.1.0", "paths": {"/orders": {"get": {"summary": "zoë"}}}}'
    api_spec_encoded: true
    include_base_path: false
    custom_base_path: ~
    validate_request_body: true
    validate_request_uri_params: true
    validate_request_query_params: true
    validate_request_header_params: true
    query_parameter_check: false
    header_parameter_check: false
    allowed_header_parameters: Host,Content-Type,User-Agent,Accept,Content-Length
    verbose_response: false
    collect_all_errors: false
    notify_only_request_validation_failure: false
    validate_response_body: false
    notify_only_response_body_validation_failure: false
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: '0bccad96-e91d-4b5c-a9b6-f80242576efa'
  name: jwt
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: a1a4550e-cee2-4081-9ef5-0b1d4fa9e396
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
- id: 0ca65223-445b-4926-ae7c-73f937eac1d2
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1799099839
  updated_at: 1799099839
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 0e15e7cf-f40b-4328-98b0-c18b1d54db3b
  name: pre-function
  instance_name: pre-function-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 12039ed4-29f4-4c0c-b484-dfa5b6b844ed
  name: mtls-auth
  instance_name: ~
  created_at: 1799099839
  updated_at: 1799099839
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
  service: ~
  consumer: ~
  config:
    anonymous: ~
    consumer_by:
    - username
    - custom_id
    ca_certificates:
    - d76b5155-db1b-4734-b936-d7efa1c72fce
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
- id: 1f9f2d3d-fe4b-40b3-99c2-c21db0e9df0c
  name: key-auth
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: 7e230af8-fe88-44aa-b871-24993592125a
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
  condition: http.path != '/conditions/open'
- id: 243dd588-83e3-4b28-8432-e37fe9ca43b2
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1799099839
  updated_at: 1799099839
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 2461a4ff-e248-4ad5-8cb4-febfb1c686e8
  name: metering
  instance_name: metering-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 27660c87-f37f-4774-aaf6-d29f9e81f974
  name: prometheus
  instance_name: prometheus-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 2818976d-003d-4819-a784-4a219f416b31
  name: key-auth
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: eb783f9e-cf9c-4b13-b2cb-c492d73309bb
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
- id: 37173a21-8832-47d8-a9e0-a1faa95ec819
  name: request-validator
  instance_name: request-validator-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
  service: ~
  consumer: ~
  config:
    body_schema: '{"type": "object", "required": ["zoë"]}'
    version: draft7
    allowed_content_types:
    - application/json
    content_type_parameter_validation: true
    parameter_schema: ~
    verbose_response: false
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: 4b20776f-8403-479e-9d12-8d8e493e41c0
  name: request-termination
  instance_name: request-termination-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 4fb7385e-c0c0-49b7-a8e9-1c05e0f7accb
  name: oauth2
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: 8daca13f-e7ee-4dd7-ae45-d4c41f9a597d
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
- id: 5ef34ee1-33b9-420d-b132-a03d5075f983
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1799099839
  updated_at: 1799099839
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: 70e584ae-d2ea-4fff-a8c4-6b93e54c309a
  name: rate-limiting
  instance_name: ~
  created_at: 1799099839
  updated_at: 1799099839
  route: ~
  service: ~
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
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
- id: 7b0409ba-fd66-49bc-be97-907a663d15c0
  name: request-termination
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: 7e230af8-fe88-44aa-b871-24993592125a
  service: ~
  consumer: ~
  config:
    status_code: 418
    message: ~
    content_type: ~
    body: ~
    echo: false
    trigger: ~
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
  condition: credential.name == "website"
- id: 7c3107f1-3d67-4218-b3a4-6c699a4f0973
  name: basic-auth
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: bbb67975-42bf-4113-a875-4921a3aa5db9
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
- id: 9bb9069b-0570-4b6a-ba3f-738d59808fd4
  name: openid-connect
  instance_name: ~
  created_at: 1799099839
  updated_at: 1799099839
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
    cache_tokens_salt: F2lO1mqmQ4WQTmWiZ3yw59CRR1G8V7h7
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
- id: b0ea47fa-7328-4533-b3cd-e965f324bbdc
  name: hmac-auth
  instance_name: ~
  created_at: 1799099840
  updated_at: 1799099840
  route: 58cd4cd8-4096-4328-9360-68483faee4c4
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
- id: e3cd7d7e-cb0c-4468-814a-39b50b03c918
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
- id: e7337217-04a0-418a-a82d-136ef6f741f3
  name: forward-auth
  instance_name: forward-auth-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
  service: ~
  consumer: ~
  config:
    url: http://127.0.0.1:9/auth
    request_headers: []
    upstream_headers: []
    user_header: X-User
    timeout: 5000
    ssl_verify: true
    cache_ttl: 0
    cache_key:
    - method
    - host
    - path
    - query
    - ip
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: ~
- id: f371d429-b355-46d5-b48b-3be6c0e80237
  name: http-log
  instance_name: http-log-1
  created_at: 1799099840
  updated_at: 1799099840
  route: b0ba2692-46bc-497b-9c69-05d98445d4a5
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
snis:
- id: 2a4a0eaf-63c5-4a25-a10d-4c2f8650c700
  name: '*.b.test'
  created_at: 1799099839
  updated_at: 1799099839
  tags: ~
  certificate: bd7be31c-a81a-43b7-9309-0e93873ae6bd
- id: f6b822b4-2702-4ee0-b6cc-05453e39a63c
  name: a.test
  created_at: 1799099839
  updated_at: 1799099839
  tags: ~
  certificate: bd7be31c-a81a-43b7-9309-0e93873ae6bd
upstreams:
- id: 256fe29f-f141-4cc3-be32-c590fbf4a511
  created_at: 1799099839
  name: pool
  updated_at: 1799099839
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
- id: 7bdc1d81-3fc4-40a9-90c7-d2b376f55b0d
  created_at: 1799099839.469
  updated_at: 1799099839.469
  upstream: 256fe29f-f141-4cc3-be32-c590fbf4a511
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
- id: cafea27b-11b6-4c9c-ab0d-18593719ca2d
  created_at: 1799099839.486
  updated_at: 1799099839.486
  upstream: 256fe29f-f141-4cc3-be32-c590fbf4a511
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
vaults:
- id: 0679d7bc-4afd-4e67-ad14-0790c57f1a60
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1799099839
  updated_at: 1799099839
  tags: ~
key_sets:
- id: c3f5c4de-72a7-499e-9836-f7957da3a479
  name: set
  tags: ~
  created_at: 1799099839
  updated_at: 1799099839
keys:
- id: 887b1c9c-e20e-4771-b040-2f53bb7dfc42
  set: c3f5c4de-72a7-499e-9836-f7957da3a479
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
  created_at: 1799099839
  updated_at: 1799099839
consumer_group_consumers:
- id: 4624fc11-551f-4f9f-9720-93be46636864
  created_at: 1799099839
  consumer_group: 2e8558c6-0eee-49be-b6f5-4f1a8a0eee23
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
acls:
- id: 918e10c7-28fb-4103-8a28-4dfc3b893281
  created_at: 1799099839
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  group: staff
  tags: ~
basicauth_credentials:
- id: 94ade6fe-1e6d-402a-a6ce-40d7fcd6b531
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  username: ann
  password: cc164285fd80de0ba14dc44bfa39d0bacc078107
  tags: ~
hmacauth_credentials:
- id: d79cc0b3-7358-4a5f-bbef-732c271d4e09
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: 21517334-63e4-4816-b489-c7158e4315a6
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 0ee7f133-5ee8-461f-bc83-2791f95fe041
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: expired
  tags: ~
  ttl: 1799099848
- id: 322acf52-3e59-4b68-ae3a-8aa20349d137
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: permanent
  tags: ~
  ttl: ~
- id: 4d09155e-66cc-43b7-93d0-f071b4cb2896
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: unnamed
  tags: ~
  ttl: ~
- id: 4d1c5598-2af7-4bc1-88e6-166e23ea5b80
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: sha256:aa100315e6eaa892d3953010f0474b00a9f999de2039c92e6a76eefd24dacb09:2b461773
  tags:
  - read
  - name:website
  key_hint: '…ases'
  ttl: ~
- id: 9eb14335-4e48-4238-a414-3cec3ca485fd
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: long-lived
  tags: ~
  ttl: 1899099840
- id: c0901f03-365a-4f68-a159-7d950a8c851c
  created_at: 1799099840
  consumer: 007eeb1a-fbe5-41fd-8791-2669040ac918
  key: blocked
  tags: ~
  ttl: ~
- id: ec5e30b2-06aa-460d-9cbd-6e385ec8cfcc
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  key: sha256:1a06df824ed741b53c785079a6347f00eec5af82f9850775409ca69dff4068a6:cbcdef92
  tags: ~
  ttl: ~
mtls_auth_credentials:
- id: 644f4fd3-146a-46c2-a0ff-a3a08702a7a2
  created_at: 1799099839
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  subject_name: zoë
  ca_certificate: ~
  tags: ~
- id: c6263dc6-beb9-4c51-8d68-16e8b02fe27f
  created_at: 1799099839
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  subject_name: ann@a.test
  ca_certificate: d76b5155-db1b-4734-b936-d7efa1c72fce
  tags: ~
oauth2_credentials:
- id: 8a259d74-3249-41bb-b26a-629b3a20cb3c
  created_at: 1799099840
  consumer: 23be6b45-b1e6-4b52-a4f7-526ada160023
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$/aAiYAgpSN6gV3E4Of493g$UubLFD/McY5c5uM63qUfYlL2jzeWJFlKVLXgIL/DSnE
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: 5596906f-7c49-44b8-b218-245381410c50
  created_at: 1799099840
  service: ~
  credential: 8a259d74-3249-41bb-b26a-629b3a20cb3c
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: b367cb7d-085f-4555-8dc8-dbff214075f3
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1799099839
  ttl: ~
strict_weights:
- id: 3099ccb8-7efd-4cf8-91e8-09d614e1a0a4
  created_at: 1799099839
  updated_at: 1799099839
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
blocks:
- id: 19ee1c7e-d499-4ae0-8a36-725dab806251
  created_at: 1799099839
  updated_at: 1799099839
  consumer: ~
  subject: auth0|7
  issuer: https://id.test
  ip: ~
  reason: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - spam
  ttl: ~
- id: 214f683b-98bd-48f4-b041-425ad5444a0a
  created_at: 1799099839
  updated_at: 1799099839
  consumer: ~
  subject: ~
  issuer: ~
  ip: 2001:db8::/32
  reason: ~
  tags: ~
  ttl: ~
- id: 9f86f8ff-42e7-4910-95ca-700715ac04fc
  created_at: 1799099840
  updated_at: 1799099840
  consumer: 007eeb1a-fbe5-41fd-8791-2669040ac918
  subject: ~
  issuer: ~
  ip: ~
  reason: unpaid
  tags: ~
  ttl: ~
- id: e72811c8-64e2-4c91-8b84-e65e178d867d
  created_at: 1799099839
  updated_at: 1799099839
  consumer: ~
  subject: ~
  issuer: ~
  ip: 203.0.113.0/24
  reason: ~
  tags: ~
  ttl: 1899099839
