_format_version: '3.0'
_transform: false
certificates:
- id: 631e5429-6c23-46cd-b14c-d627078e2e20
  created_at: 1798268581
  updated_at: 1798268581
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
- id: 850f7e6e-aaf7-48c2-b132-5e0319887ac4
  created_at: 1798268581
  updated_at: 1798268581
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
- id: 43024da3-ce7e-4dc9-9d7a-9936c88c0fe6
  created_at: 1798268581
  updated_at: 1798268582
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
  client_certificate: 631e5429-6c23-46cd-b14c-d627078e2e20
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - 850f7e6e-aaf7-48c2-b132-5e0319887ac4
  enabled: false
- id: 9a107c69-dab2-4286-87ad-6321db169f9c
  created_at: 1798268581
  updated_at: 1798268581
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
- id: 191885cf-b789-4489-8a23-915088bf9561
  created_at: 1798268583
  updated_at: 1798268583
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
- id: 2d0dd71c-6470-4e17-872f-56b75ed32555
  created_at: 1798268581
  updated_at: 1798268581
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
  service: 43024da3-ce7e-4dc9-9d7a-9936c88c0fe6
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
- id: 4ff05e28-bf6f-4b27-a23c-2a35665c4f71
  created_at: 1798268582
  updated_at: 1798268582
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
- id: 542b8e16-075e-4263-a0a5-177287bec688
  created_at: 1798268583
  updated_at: 1798268583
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
- id: 62f60f97-8f7c-400c-8e04-0e7dbefd2efc
  created_at: 1798268582
  updated_at: 1798268582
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
- id: ec995961-8933-476a-a31f-0dd9658c68f7
  created_at: 1798268583
  updated_at: 1798268583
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
- id: 126ce3d9-f3b8-41f8-acb4-75d418397837
  created_at: 1798268581
  updated_at: 1798268581
  username: '~'
  custom_id: ~
  tags: ~
- id: 1665bea1-e8cb-4713-bd6f-ae04db897876
  created_at: 1798268581
  updated_at: 1798268581
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: 4981424b-d0e3-413f-a2c7-8944b4420d75
  created_at: 1798268581
  updated_at: 1798268581
  username: 'true'
  custom_id: ~
  tags: ~
- id: 4e764546-eeac-484d-9a60-c5600524a299
  created_at: 1798268582
  updated_at: 1798268582
  username: '1e3'
  custom_id: ~
  tags: ~
- id: 6c27ac1a-8442-4d04-a7d9-2652de5bd9f4
  created_at: 1798268582
  updated_at: 1798268582
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: 6d9d117a-148e-490a-bee8-aa3e0863aabd
  created_at: 1798268582
  updated_at: 1798268582
  username: '- a'
  custom_id: ~
  tags: ~
- id: 83f07c12-651a-4c1b-be6a-6a016f93db0b
  created_at: 1798268581
  updated_at: 1798268581
  username: 'null'
  custom_id: ~
  tags: ~
- id: 9ab63def-2752-4018-a2cf-a82fe8c7ad2f
  created_at: 1798268582
  updated_at: 1798268582
  username: ' blank '
  custom_id: ~
  tags: ~
- id: a7eaf1d7-c96c-43a1-8544-752cd1b64fdd
  created_at: 1798268581
  updated_at: 1798268581
  username: 'no'
  custom_id: ~
  tags: ~
- id: c9eb8417-550a-4812-89a7-70a1caf879c3
  created_at: 1798268582
  updated_at: 1798268582
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: d292b321-1edd-4ea1-a2c5-a72c103ec353
  created_at: 1798268582
  updated_at: 1798268582
  username: '007'
  custom_id: ~
  tags: ~
consumer_groups:
- id: 2ac2d8ca-4c9b-41ed-8ee8-a116c7634080
  created_at: 1798268582
  updated_at: 1798268582
  name: gold
  tags: ~
plugins:
- id: 088a703d-6f6f-4fb8-beff-8cb9f1fc1ce4
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 1feb3068-4af6-488e-9f15-86f54c9d1b03
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 2d98eb6f-b798-46c9-9034-b0933177d1d0
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 3e7a847f-1737-42f7-85a4-a04b3a3cc0ad
  name: oauth2
  instance_name: ~
  created_at: 1798268583
  updated_at: 1798268583
  route: 191885cf-b789-4489-8a23-915088bf9561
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
- id: 42a06e15-87cf-41d1-ae11-8e7e94b0470f
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 5cb76c52-677f-4278-a38b-b767050beac4
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 5f3e40ef-04e7-4d83-b41a-4ea9187ef88c
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 62812d4b-cb4e-448f-adfc-1d38a42cb8b2
  name: key-auth
  instance_name: ~
  created_at: 1798268583
  updated_at: 1798268583
  route: ec995961-8933-476a-a31f-0dd9658c68f7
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
- id: 62a11858-b7d6-4fd9-ad4d-d2330f1626a7
  name: jwt
  instance_name: ~
  created_at: 1798268583
  updated_at: 1798268583
  route: 542b8e16-075e-4263-a0a5-177287bec688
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
- id: 6324500c-4066-47db-b7c8-b9d0d6c6cc39
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 66354c66-75ea-4016-ae19-eaebedc1e399
  name: http-log
  instance_name: http-log-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
- id: 7b188f86-3d39-4f76-a218-ada818724970
  name: rate-limiting
  instance_name: ~
  created_at: 1798268582
  updated_at: 1798268582
  route: ~
  service: ~
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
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
- id: c4fa00ec-af88-4627-b935-5f85699bd8fe
  name: hmac-auth
  instance_name: ~
  created_at: 1798268582
  updated_at: 1798268582
  route: 4ff05e28-bf6f-4b27-a23c-2a35665c4f71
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
- id: ca8c5489-28e6-45b4-b280-43979e9fef35
  name: basic-auth
  instance_name: ~
  created_at: 1798268582
  updated_at: 1798268582
  route: 62f60f97-8f7c-400c-8e04-0e7dbefd2efc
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
- id: fdd6440c-7554-450d-8612-26565e0a1d73
  name: cors
  instance_name: cors-1
  created_at: 1798268582
  updated_at: 1798268582
  route: 2d0dd71c-6470-4e17-872f-56b75ed32555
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
snis:
- id: 2800c371-1681-476e-aab5-0321016edb3e
  name: a.test
  created_at: 1798268581
  updated_at: 1798268581
  tags: ~
  certificate: 631e5429-6c23-46cd-b14c-d627078e2e20
- id: 56d9845a-ebc2-4cf6-94a8-7fda0a0a5185
  name: '*.b.test'
  created_at: 1798268581
  updated_at: 1798268581
  tags: ~
  certificate: 631e5429-6c23-46cd-b14c-d627078e2e20
upstreams:
- id: 7ef02fe4-b15d-4230-a928-e4dbc6751500
  created_at: 1798268581
  name: pool
  updated_at: 1798268581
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
- id: a7cc9a8e-c8d1-4332-8739-9571a0b7b6f1
  created_at: 1798268581.578
  updated_at: 1798268581.578
  upstream: 7ef02fe4-b15d-4230-a928-e4dbc6751500
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
- id: caf2c06c-2303-467b-9273-45a04eedf6a9
  created_at: 1798268581.618
  updated_at: 1798268581.618
  upstream: 7ef02fe4-b15d-4230-a928-e4dbc6751500
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
vaults:
- id: ee8bf1ac-1e8d-49c7-b916-01ae23961e00
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798268582
  updated_at: 1798268582
  tags: ~
key_sets:
- id: 6e0cfca7-9e9c-44f8-b896-1309ffbd6208
  name: set
  tags: ~
  created_at: 1798268582
  updated_at: 1798268582
keys:
- id: 445b3f52-125f-4cc3-8c5a-c21d2289718b
  set: 6e0cfca7-9e9c-44f8-b896-1309ffbd6208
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
  created_at: 1798268582
  updated_at: 1798268582
consumer_group_consumers:
- id: dd3fd42d-db4d-4dce-ab0c-d9106e0894d3
  created_at: 1798268582
  consumer_group: 2ac2d8ca-4c9b-41ed-8ee8-a116c7634080
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
acls:
- id: 0acc091f-d195-4bc9-ba47-b40e1b9f1b7e
  created_at: 1798268582
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  group: staff
  tags: ~
basicauth_credentials:
- id: 97ad8386-af33-47f0-90f1-93b81d7dbcbe
  created_at: 1798268582
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  username: ann
  password: e19326432a5466d5133e2093da0382279c09907b
  tags: ~
hmacauth_credentials:
- id: 050c8adb-39be-40a0-adee-0fb6b4c20720
  created_at: 1798268582
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: af01fc44-7bf6-40e8-acf6-06a227571719
  created_at: 1798268583
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 1e272b5d-5df8-4ad0-928e-176827472ef9
  created_at: 1798268583
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  key: permanent
  tags: ~
  ttl: ~
- id: 74d29bb7-56c0-485b-a6de-7206d0a01d0b
  created_at: 1798268583
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  key: expired
  tags: ~
  ttl: 1798268591
- id: c998b79e-6fc8-4e46-ac43-a8ffd3e984d4
  created_at: 1798268583
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  key: long-lived
  tags: ~
  ttl: 1898268583
oauth2_credentials:
- id: 3cb36f87-2da9-4fea-9efb-d3c28245c815
  created_at: 1798268583
  consumer: 1665bea1-e8cb-4713-bd6f-ae04db897876
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$eZm3vhbbTvyuxxh6RXzNHA$i5EMuKTy7VkTZN2d3zEX5mabsP3NjPBzyDiYBOUYuug
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: 77026de3-07e5-4bb4-8ac5-9063227ae395
  created_at: 1798268583
  service: ~
  credential: 3cb36f87-2da9-4fea-9efb-d3c28245c815
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: c528992d-93b9-4ce3-be81-52f34a34f8cc
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798268582
  ttl: ~
strict_weights:
- id: 205c7b0d-3d45-4711-bddd-cb92b4d52ba2
  created_at: 1798268582
  updated_at: 1798268582
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
