_format_version: '3.0'
_transform: false
certificates:
- id: 9b16fce1-16ec-4aad-a403-b9e3c5143750
  created_at: 1798978646
  updated_at: 1798978646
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
- id: 673c2a2f-1615-443b-9e95-3704873c06a7
  created_at: 1798978646
  updated_at: 1798978646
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
- id: 8128a23c-b172-4206-8b32-95d1c7c16e6a
  created_at: 1798978646
  updated_at: 1798978646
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
- id: b5c0896c-50fc-4181-9a14-da60d53855fc
  created_at: 1798978646
  updated_at: 1798978648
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
  client_certificate: 9b16fce1-16ec-4aad-a403-b9e3c5143750
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - 673c2a2f-1615-443b-9e95-3704873c06a7
  enabled: false
routes:
- id: 117950b3-93e1-48bf-968e-59312fc0f8fc
  created_at: 1798978648
  updated_at: 1798978648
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
- id: 2bc9e5de-3d5c-486f-813f-9c4ce5ea840e
  created_at: 1798978648
  updated_at: 1798978648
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
- id: 9002724d-7cd3-49ec-950e-d0461d181772
  created_at: 1798978646
  updated_at: 1798978646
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
  service: b5c0896c-50fc-4181-9a14-da60d53855fc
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
- id: b0c0a2d4-2a23-4f40-9649-fbecd00b1529
  created_at: 1798978648
  updated_at: 1798978648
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
- id: b375635b-ba0d-4770-8713-7724e2d20116
  created_at: 1798978648
  updated_at: 1798978648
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
- id: f31c3dfc-92b6-408e-a8ce-2a1413087739
  created_at: 1798978648
  updated_at: 1798978648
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
consumers:
- id: 0f0fd84b-e580-40e3-ad5c-81acabfc8005
  created_at: 1798978647
  updated_at: 1798978647
  username: '~'
  custom_id: ~
  tags: ~
- id: 57b7b59c-758b-43b0-a1d8-18e4ba5fd37c
  created_at: 1798978647
  updated_at: 1798978647
  username: '- a'
  custom_id: ~
  tags: ~
- id: 667d3261-110b-4f85-9255-f9f1f2d8d6e5
  created_at: 1798978647
  updated_at: 1798978647
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: 6eb8a31e-8c3b-42a2-b181-eecca4ff35d8
  created_at: 1798978647
  updated_at: 1798978647
  username: 'true'
  custom_id: ~
  tags: ~
- id: 73a089c7-7539-4311-a1f2-acbe12e2a0ce
  created_at: 1798978647
  updated_at: 1798978647
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: 7da42ef0-c8ec-486d-bc74-01693a039b38
  created_at: 1798978648
  updated_at: 1798978648
  username: blocked
  custom_id: ~
  tags: ~
- id: 9729d090-3268-4019-b34a-c4208a5ecf34
  created_at: 1798978647
  updated_at: 1798978647
  username: '007'
  custom_id: ~
  tags: ~
- id: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  created_at: 1798978646
  updated_at: 1798978646
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: abad0972-3c8c-453c-b364-aedf984b5942
  created_at: 1798978647
  updated_at: 1798978647
  username: '1e3'
  custom_id: ~
  tags: ~
- id: d06135b7-aab6-4d43-9c8c-bdb9fa4fb968
  created_at: 1798978646
  updated_at: 1798978646
  username: 'null'
  custom_id: ~
  tags: ~
- id: db6c6954-9761-4552-8441-807bc4c59e8b
  created_at: 1798978647
  updated_at: 1798978647
  username: 'no'
  custom_id: ~
  tags: ~
- id: f5f60c07-5cb4-45b7-8723-aae53fe6fac0
  created_at: 1798978647
  updated_at: 1798978647
  username: ' blank '
  custom_id: ~
  tags: ~
consumer_groups:
- id: aaf14643-304e-424f-b50e-0110a2552464
  created_at: 1798978647
  updated_at: 1798978647
  name: gold
  tags: ~
plugins:
- id: 013c27e8-b075-4245-ac78-218e70fd4ae5
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 024b8d92-f271-4ab9-a6ac-4d11295561f9
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 07583bf9-050a-467f-a8bd-56b0ce0c2027
  name: cors
  instance_name: cors-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 123ae525-0a54-4a8c-8ef6-a6544dc79436
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 146d1e43-d335-4ea3-9ca5-38cb0bb5ae0f
  name: mtls-auth
  instance_name: ~
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
  service: ~
  consumer: ~
  config:
    anonymous: ~
    consumer_by:
    - username
    - custom_id
    ca_certificates:
    - 673c2a2f-1615-443b-9e95-3704873c06a7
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
- id: 1a5b2e85-81f9-4153-9678-4fa50df2c3a5
  name: quota
  instance_name: quota-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 1e05b2e1-e076-42d1-a9cd-ca0e7ca5343a
  name: metering
  instance_name: metering-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 2f16957e-c99e-409b-b1ba-77ef7853879a
  name: basic-auth
  instance_name: ~
  created_at: 1798978648
  updated_at: 1798978648
  route: b375635b-ba0d-4770-8713-7724e2d20116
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
- id: 313255df-bb1f-4133-ac6c-d4bfac5a3cbb
  name: oauth2
  instance_name: ~
  created_at: 1798978648
  updated_at: 1798978648
  route: b0c0a2d4-2a23-4f40-9649-fbecd00b1529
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
- id: 3d68e2e3-1524-42af-8a1d-28f3640d1f87
  name: openid-connect
  instance_name: ~
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
    cache_tokens_salt: 2hWicwkydqUJJQTn4vZgeHx3YsnmaoJL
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
- id: 446ddfc3-7f37-4be7-942c-ff943e8470af
  name: hmac-auth
  instance_name: ~
  created_at: 1798978648
  updated_at: 1798978648
  route: 2bc9e5de-3d5c-486f-813f-9c4ce5ea840e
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
- id: 6596a07f-44eb-4191-9824-738c611a1629
  name: key-auth
  instance_name: ~
  created_at: 1798978648
  updated_at: 1798978648
  route: 117950b3-93e1-48bf-968e-59312fc0f8fc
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
- id: 71f93c3a-8df1-45be-acc6-6e8a581b8c2c
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 85f21019-8d47-4963-8893-52a8ec9acabb
  name: forward-auth
  instance_name: forward-auth-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: 9690d191-6f18-49db-ae38-05c1f4a395e6
  name: http-log
  instance_name: http-log-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: b4f10971-30d8-4ab8-b378-c25aa239bcd6
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: c0414443-8c03-4c86-a998-6989bf3e44de
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: d1d4ad6d-ba81-4644-95a1-b2ba2114512c
  name: rate-limiting
  instance_name: ~
  created_at: 1798978647
  updated_at: 1798978647
  route: ~
  service: ~
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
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
- id: e9b33a6b-5077-4dc7-8ef0-599b60921399
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798978647
  updated_at: 1798978647
  route: 9002724d-7cd3-49ec-950e-d0461d181772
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
- id: f9400478-434f-4a92-9544-72dc0a4c99f2
  name: jwt
  instance_name: ~
  created_at: 1798978648
  updated_at: 1798978648
  route: f31c3dfc-92b6-408e-a8ce-2a1413087739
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
snis:
- id: 4f7dd2a2-b9cf-4017-a40f-5c445ed34eca
  name: a.test
  created_at: 1798978646
  updated_at: 1798978646
  tags: ~
  certificate: 9b16fce1-16ec-4aad-a403-b9e3c5143750
- id: a6da3e95-c8e2-446a-908f-b7a97bca1398
  name: '*.b.test'
  created_at: 1798978646
  updated_at: 1798978646
  tags: ~
  certificate: 9b16fce1-16ec-4aad-a403-b9e3c5143750
upstreams:
- id: f20fa118-675c-47eb-98a6-789f25fc07d1
  created_at: 1798978646
  name: pool
  updated_at: 1798978646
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
- id: 079944f7-f535-4c06-b6ba-d6eee2632048
  created_at: 1798978646.894
  updated_at: 1798978646.894
  upstream: f20fa118-675c-47eb-98a6-789f25fc07d1
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
- id: 7ec30e01-b0e4-46ac-9a8f-9722435ca6bb
  created_at: 1798978646.87
  updated_at: 1798978646.87
  upstream: f20fa118-675c-47eb-98a6-789f25fc07d1
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
vaults:
- id: e7d1e77e-62d8-4741-b3bc-57a92c303657
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798978647
  updated_at: 1798978647
  tags: ~
key_sets:
- id: b57a5eb9-24da-4d54-975a-e8a8ef87ba33
  name: set
  tags: ~
  created_at: 1798978647
  updated_at: 1798978647
keys:
- id: ec896ca3-1eae-48f2-84e5-18ecf496eb72
  set: b57a5eb9-24da-4d54-975a-e8a8ef87ba33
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
  created_at: 1798978647
  updated_at: 1798978647
consumer_group_consumers:
- id: 451a75fd-e4be-4927-b10a-a002d7a44996
  created_at: 1798978647
  consumer_group: aaf14643-304e-424f-b50e-0110a2552464
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
acls:
- id: 33f1b3cb-566e-43ec-8fbb-02e9dccba86d
  created_at: 1798978647
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  group: staff
  tags: ~
basicauth_credentials:
- id: 74e0ba18-3d8b-4965-be3d-82e839e7eb03
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  username: ann
  password: da7bdce06445d0daedd426c77d1e7c8e9249e24a
  tags: ~
hmacauth_credentials:
- id: 02afda13-3721-446e-8005-4c4f457fcba0
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: 114c7f5c-3be8-4d9f-80ef-b4d63e0392a9
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 50e6bf9e-45a0-41e0-93ee-349c4e3cfa82
  created_at: 1798978648
  consumer: 7da42ef0-c8ec-486d-bc74-01693a039b38
  key: blocked
  tags: ~
  ttl: ~
- id: 73f1a25b-1fca-4956-be60-128a3c5bc773
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  key: sha256:1a06df824ed741b53c785079a6347f00eec5af82f9850775409ca69dff4068a6:cbcdef92
  tags: ~
  ttl: ~
- id: 84aa2d6b-1cb1-4da0-ba20-b90e81b7f13c
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  key: long-lived
  tags: ~
  ttl: 1898978648
- id: 9021bd63-8d4c-4c38-8ad8-40942bc03df8
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  key: permanent
  tags: ~
  ttl: ~
- id: acce42f8-7939-4cda-9adc-64664e67a0e8
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  key: expired
  tags: ~
  ttl: 1798978656
mtls_auth_credentials:
- id: 4e5bd030-1e98-462a-a43f-f524e0c20985
  created_at: 1798978647
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  subject_name: ann@a.test
  ca_certificate: 673c2a2f-1615-443b-9e95-3704873c06a7
  tags: ~
- id: dd1ebb4b-89f4-446e-9df9-42008741a7c0
  created_at: 1798978647
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  subject_name: zoë
  ca_certificate: ~
  tags: ~
oauth2_credentials:
- id: ac07a16d-9a12-45a9-8ffd-a31c53e7cb52
  created_at: 1798978648
  consumer: 9835f474-ed9a-4736-90bd-ab6e2c0ff7b5
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$zwWFIK+qTRKufkztRAOKEA$q4OoY/InRxjPI76AruwjZGGcwEaRH8RfdwOY+0XQCBc
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: 01b8b0d2-c7fb-431a-aced-5a9a7e0fedfa
  created_at: 1798978648
  service: ~
  credential: ac07a16d-9a12-45a9-8ffd-a31c53e7cb52
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: 77fd2fba-6197-4065-870a-9448861ab559
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798978647
  ttl: ~
strict_weights:
- id: 0f7d46f7-9e31-449a-afdd-cc5265c75deb
  created_at: 1798978647
  updated_at: 1798978647
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
blocks:
- id: 2346a421-2225-4677-aaea-99951ecd4ae2
  created_at: 1798978647
  updated_at: 1798978647
  consumer: ~
  subject: ~
  issuer: ~
  ip: 203.0.113.0/24
  reason: ~
  tags: ~
  ttl: 1898978647
- id: 8dc5d0e7-eda4-4a95-adaa-273600239088
  created_at: 1798978647
  updated_at: 1798978647
  consumer: ~
  subject: auth0|7
  issuer: https://id.test
  ip: ~
  reason: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - spam
  ttl: ~
- id: ae526804-63bb-4708-846c-05aeb1f51f20
  created_at: 1798978647
  updated_at: 1798978647
  consumer: ~
  subject: ~
  issuer: ~
  ip: 2001:db8::/32
  reason: ~
  tags: ~
  ttl: ~
- id: dd3a111d-9a94-43d3-b4de-8ab0bdaadd3e
  created_at: 1798978648
  updated_at: 1798978648
  consumer: 7da42ef0-c8ec-486d-bc74-01693a039b38
  subject: ~
  issuer: ~
  ip: ~
  reason: unpaid
  tags: ~
  ttl: ~
