_format_version: '3.0'
_transform: false
certificates:
- id: 4857691d-0972-4c90-8c84-6530c1298dbd
  created_at: 1798301574
  updated_at: 1798301574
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
- id: a1acb05a-5699-4e99-bafe-4ff10a99a288
  created_at: 1798301574
  updated_at: 1798301574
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
- id: 107d8d8a-b5f0-4198-8ed3-c9d7249a4a63
  created_at: 1798301575
  updated_at: 1798301575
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
- id: 1e1b5d4f-2d6b-4be3-b78f-6e054966fb4e
  created_at: 1798301575
  updated_at: 1798301583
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
  client_certificate: 4857691d-0972-4c90-8c84-6530c1298dbd
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - a1acb05a-5699-4e99-bafe-4ff10a99a288
  enabled: false
routes:
- id: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
  created_at: 1798301576
  updated_at: 1798301576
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
  service: 1e1b5d4f-2d6b-4be3-b78f-6e054966fb4e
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
- id: 1ebe3087-9ae4-4e57-906f-c38eeca1957b
  created_at: 1798301583
  updated_at: 1798301583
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
- id: 224c52dc-e6fe-4806-9380-bca6ed6a4880
  created_at: 1798301585
  updated_at: 1798301585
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
- id: 55ccf282-3823-41ab-bbe8-ac4f2cbe86b7
  created_at: 1798301584
  updated_at: 1798301584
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
- id: 9d706c7a-8fd7-47a9-bf8f-c38c791656c8
  created_at: 1798301584
  updated_at: 1798301584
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
- id: d47a126e-bc23-4c37-b931-c773384f59a0
  created_at: 1798301586
  updated_at: 1798301586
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
- id: 057abc90-e4f3-4db9-9f7e-9abb102073eb
  created_at: 1798301577
  updated_at: 1798301577
  username: '~'
  custom_id: ~
  tags: ~
- id: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  created_at: 1798301576
  updated_at: 1798301576
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: 2444316c-4d32-45f1-baaf-c5efbf204d86
  created_at: 1798301576
  updated_at: 1798301576
  username: 'null'
  custom_id: ~
  tags: ~
- id: 335fe156-350b-4f26-aab0-8615c8a0a07e
  created_at: 1798301577
  updated_at: 1798301577
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: 51cd2028-3704-4887-b7ef-0ad2bd27f3cb
  created_at: 1798301577
  updated_at: 1798301577
  username: '007'
  custom_id: ~
  tags: ~
- id: 5f4fc66a-d489-4c92-bd1d-fe63059fdf84
  created_at: 1798301577
  updated_at: 1798301577
  username: '1e3'
  custom_id: ~
  tags: ~
- id: 876b3bd6-3f38-47b2-a837-d9f80b38d135
  created_at: 1798301577
  updated_at: 1798301577
  username: 'no'
  custom_id: ~
  tags: ~
- id: a053a64a-9cf6-4aa0-af9c-e8585abbd6b5
  created_at: 1798301577
  updated_at: 1798301577
  username: ' blank '
  custom_id: ~
  tags: ~
- id: c18d2063-da05-43b6-82ec-275fd78c631b
  created_at: 1798301577
  updated_at: 1798301577
  username: '- a'
  custom_id: ~
  tags: ~
- id: ca6c5d8d-2d1c-4a86-b6b0-14d89b66ecc3
  created_at: 1798301577
  updated_at: 1798301577
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: e2f27df6-9731-4c76-8386-544e80dfc306
  created_at: 1798301576
  updated_at: 1798301576
  username: 'true'
  custom_id: ~
  tags: ~
consumer_groups:
- id: 4755026d-1546-491f-9998-dfcb67380f73
  created_at: 1798301577
  updated_at: 1798301577
  name: gold
  tags: ~
plugins:
- id: 08611d1d-5d58-4531-80f5-f818e5db96bd
  name: http-log
  instance_name: http-log-1
  created_at: 1798301582
  updated_at: 1798301582
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: 1810f308-7d51-44f6-8222-9aa6c9cf94a1
  name: rate-limiting
  instance_name: ~
  created_at: 1798301579
  updated_at: 1798301579
  route: ~
  service: ~
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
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
- id: 1e7f091a-609e-482b-855f-4c52534c0ca1
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798301580
  updated_at: 1798301580
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: 35e54281-44a3-43fa-b837-38808fe2328a
  name: cors
  instance_name: cors-1
  created_at: 1798301580
  updated_at: 1798301580
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: 37b02f51-d5a0-4d65-b618-9d6081e1dfb4
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798301582
  updated_at: 1798301582
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: 49598463-30aa-4158-94d6-06551b686db2
  name: mtls-auth
  instance_name: ~
  created_at: 1798301579
  updated_at: 1798301579
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
  service: ~
  consumer: ~
  config:
    anonymous: ~
    consumer_by:
    - username
    - custom_id
    ca_certificates:
    - a1acb05a-5699-4e99-bafe-4ff10a99a288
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
- id: 7b80d552-56b7-4b2e-aaca-8b5c3700820f
  name: openid-connect
  instance_name: ~
  created_at: 1798301579
  updated_at: 1798301579
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
    cache_tokens_salt: VBJZeDFeOMt2YfKCBgHpZPf5skmzwfWh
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
- id: 7dac666c-ba64-4bb3-98e3-8d9238853644
  name: key-auth
  instance_name: ~
  created_at: 1798301587
  updated_at: 1798301587
  route: d47a126e-bc23-4c37-b931-c773384f59a0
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
- id: 8701dbe4-b9f0-4a35-94c1-348699ff1544
  name: basic-auth
  instance_name: ~
  created_at: 1798301584
  updated_at: 1798301584
  route: 1ebe3087-9ae4-4e57-906f-c38eeca1957b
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
- id: 9f6fbca9-c478-4cbb-8c2c-ecfb48804156
  name: jwt
  instance_name: ~
  created_at: 1798301584
  updated_at: 1798301584
  route: 55ccf282-3823-41ab-bbe8-ac4f2cbe86b7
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
- id: b060e7b5-54c0-4b0e-890d-0aa4519de063
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798301581
  updated_at: 1798301581
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: c9c7f271-b6cc-483d-8cf0-5866b0675166
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798301581
  updated_at: 1798301581
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: cbd18ddd-d7e8-40db-87c0-05a3aec3bca8
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798301581
  updated_at: 1798301581
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: cfb65f77-848d-4198-bd99-e1ac0beda5e8
  name: oauth2
  instance_name: ~
  created_at: 1798301585
  updated_at: 1798301585
  route: 224c52dc-e6fe-4806-9380-bca6ed6a4880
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
- id: d8ffc85f-50a0-4a8e-a7a4-bf16205ca719
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798301581
  updated_at: 1798301581
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: d9c75b5f-0cab-4abb-b85a-ff801e2cdd4e
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798301580
  updated_at: 1798301580
  route: 07b62f70-0fb9-4fb6-8ec1-3e8e5ac79dce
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
- id: f0c7b9cc-e416-4592-a8cd-4f311611102d
  name: hmac-auth
  instance_name: ~
  created_at: 1798301584
  updated_at: 1798301584
  route: 9d706c7a-8fd7-47a9-bf8f-c38c791656c8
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
snis:
- id: 222e605a-8948-4668-9fe1-6fac2d7c2e35
  name: a.test
  created_at: 1798301574
  updated_at: 1798301574
  tags: ~
  certificate: 4857691d-0972-4c90-8c84-6530c1298dbd
- id: 69854bdb-f0ec-4ebb-b2f8-d20999bae8ef
  name: '*.b.test'
  created_at: 1798301574
  updated_at: 1798301574
  tags: ~
  certificate: 4857691d-0972-4c90-8c84-6530c1298dbd
upstreams:
- id: e90d8f67-4de0-418a-8544-c4605f275e32
  created_at: 1798301574
  name: pool
  updated_at: 1798301574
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
- id: 19fb5cd3-9cf0-496d-865f-e412c1877620
  created_at: 1798301575.447
  updated_at: 1798301575.447
  upstream: e90d8f67-4de0-418a-8544-c4605f275e32
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
- id: 418658b1-f0b2-42fb-b9a4-a0b85e883262
  created_at: 1798301575.136
  updated_at: 1798301575.136
  upstream: e90d8f67-4de0-418a-8544-c4605f275e32
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
vaults:
- id: 3d12973d-f2dc-494f-a21c-ab84ce663898
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798301578
  updated_at: 1798301578
  tags: ~
key_sets:
- id: 8d5bde78-1d80-4ae2-9687-745a938a5bfc
  name: set
  tags: ~
  created_at: 1798301578
  updated_at: 1798301578
keys:
- id: 28427237-d128-4387-8e2d-d1363ca3f0fe
  set: 8d5bde78-1d80-4ae2-9687-745a938a5bfc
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
  created_at: 1798301578
  updated_at: 1798301578
consumer_group_consumers:
- id: 76731d80-6a90-4c61-8496-c7a5c277f6e6
  created_at: 1798301578
  consumer_group: 4755026d-1546-491f-9998-dfcb67380f73
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
acls:
- id: 2b654d3a-9683-47c5-9ebb-3e3b53ae1839
  created_at: 1798301578
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  group: staff
  tags: ~
basicauth_credentials:
- id: d4a9bf02-576d-4274-9994-f52d90d55fe4
  created_at: 1798301583
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  username: ann
  password: fcd4c47e67382c81f4b3bea15e041c0e204dc166
  tags: ~
hmacauth_credentials:
- id: e889c1c8-9bfe-4b43-a043-c7be4f3a0c91
  created_at: 1798301584
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: e72edeca-2bc6-4375-9f90-a905cd4dc8b7
  created_at: 1798301584
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 4bd598c6-4e51-4a5c-98f0-386cc815baa9
  created_at: 1798301587
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  key: permanent
  tags: ~
  ttl: ~
- id: 71993d8e-66ca-4e1c-b3a1-9c41467cfe0c
  created_at: 1798301587
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  key: long-lived
  tags: ~
  ttl: 1898301587
- id: 80b6f326-029d-4737-a6f2-10f6338a67b4
  created_at: 1798301587
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  key: expired
  tags: ~
  ttl: 1798301595
mtls_auth_credentials:
- id: 18c1aff0-8ba8-4b18-af1b-42a3ddd6efdc
  created_at: 1798301579
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  subject_name: ann@a.test
  ca_certificate: a1acb05a-5699-4e99-bafe-4ff10a99a288
  tags: ~
- id: 3c1ac50b-f68a-4485-8fd2-3524993e5f15
  created_at: 1798301579
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  subject_name: zoë
  ca_certificate: ~
  tags: ~
oauth2_credentials:
- id: 104f14e7-514a-448a-b17d-2be7dbabbae7
  created_at: 1798301585
  consumer: 1a9b1283-7f1d-403c-9d40-3a368a6b5792
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$Jslf48pRQWu9rEldyAec/g$mhC9Sz7p2oX0ES8XL9Uw3cFvnoslN+MZfEXzidmzhUo
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: 0599a4b7-ab78-41a2-b133-40a2c9974f34
  created_at: 1798301586
  service: ~
  credential: 104f14e7-514a-448a-b17d-2be7dbabbae7
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: 62075c5c-b1ad-42b5-81bf-c041ad24e9bf
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798301578
  ttl: ~
strict_weights:
- id: ffecd919-2d93-4b4e-93bd-dea6f83c73ac
  created_at: 1798301578
  updated_at: 1798301578
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
