_format_version: '3.0'
_transform: false
certificates:
- id: 7999a33a-d998-4303-9467-a2a742dd1046
  created_at: 1798354662
  updated_at: 1798354662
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
- id: 9cf9be4b-e5de-442a-a25f-5fc820eef8a6
  created_at: 1798354662
  updated_at: 1798354662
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
- id: 0f264150-1f19-4700-9441-d7231769bb03
  created_at: 1798354663
  updated_at: 1798354663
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
  client_certificate: 7999a33a-d998-4303-9467-a2a742dd1046
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - 9cf9be4b-e5de-442a-a25f-5fc820eef8a6
  enabled: false
- id: 218795f1-e21b-45b3-be33-e31cc092c5fb
  created_at: 1798354663
  updated_at: 1798354663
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
- id: 4aaf658f-50c6-48aa-a1fa-22eddf5f2998
  created_at: 1798354664
  updated_at: 1798354664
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
- id: 5608a4f3-2856-4b27-b3c0-c9de59fba588
  created_at: 1798354663
  updated_at: 1798354663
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
  service: 0f264150-1f19-4700-9441-d7231769bb03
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
- id: 5db7b08a-9026-45d8-8cd5-f4e716e5bdee
  created_at: 1798354664
  updated_at: 1798354664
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
- id: 7d2a5b76-5bfc-4ab0-9ff1-77ee298e8435
  created_at: 1798354664
  updated_at: 1798354664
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
- id: a66ea174-38cc-4873-a882-e7453bb45b80
  created_at: 1798354664
  updated_at: 1798354664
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
- id: ac513d17-54fa-44de-8916-deb728bde1d7
  created_at: 1798354663
  updated_at: 1798354663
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
consumers:
- id: 06118550-3786-4424-9003-2bc3de9457b4
  created_at: 1798354663
  updated_at: 1798354663
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: 07b18812-546d-4404-a58f-162927cc752f
  created_at: 1798354663
  updated_at: 1798354663
  username: ' blank '
  custom_id: ~
  tags: ~
- id: 38950253-d832-4d3d-bee9-5905332e3a05
  created_at: 1798354663
  updated_at: 1798354663
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: 66b4f238-9487-40ca-8981-6a0b13b4a5c9
  created_at: 1798354663
  updated_at: 1798354663
  username: '~'
  custom_id: ~
  tags: ~
- id: 79bc8223-bd48-41eb-a4ca-83bc35c48427
  created_at: 1798354663
  updated_at: 1798354663
  username: '007'
  custom_id: ~
  tags: ~
- id: 926d36ec-d6ab-4847-9305-dcaca79ed6c3
  created_at: 1798354663
  updated_at: 1798354663
  username: 'no'
  custom_id: ~
  tags: ~
- id: ad641aca-2d5f-41ab-aeae-fc56993eee46
  created_at: 1798354663
  updated_at: 1798354663
  username: 'null'
  custom_id: ~
  tags: ~
- id: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  created_at: 1798354663
  updated_at: 1798354663
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
- id: d1790545-2e2d-48c2-a2c3-47d7763169ad
  created_at: 1798354663
  updated_at: 1798354663
  username: 'true'
  custom_id: ~
  tags: ~
- id: f4f3d76e-adf8-4465-bac4-994f9cea2036
  created_at: 1798354663
  updated_at: 1798354663
  username: '- a'
  custom_id: ~
  tags: ~
- id: fe2d6f6b-4e0a-45d8-929b-cdf45eaa6322
  created_at: 1798354663
  updated_at: 1798354663
  username: '1e3'
  custom_id: ~
  tags: ~
consumer_groups:
- id: 6ee73acc-3fcb-4317-ad08-87047e08d18b
  created_at: 1798354663
  updated_at: 1798354663
  name: gold
  tags: ~
plugins:
- id: 0c98d55e-0bdc-4612-8acb-9c723622023e
  name: cors
  instance_name: cors-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 185b4241-5d2e-44a7-93ad-8aabbd73572f
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 33635997-b458-4095-835f-04051be75b6f
  name: basic-auth
  instance_name: ~
  created_at: 1798354663
  updated_at: 1798354663
  route: ac513d17-54fa-44de-8916-deb728bde1d7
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
- id: 3819392b-4680-44c4-b978-e3d9f123d0b2
  name: oauth2
  instance_name: ~
  created_at: 1798354664
  updated_at: 1798354664
  route: a66ea174-38cc-4873-a882-e7453bb45b80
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
- id: 44bb4877-9ab8-46a4-b431-24a7ab105c42
  name: http-log
  instance_name: http-log-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 622146e5-d733-4119-a3d0-2e23f304d193
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 69827370-22c6-4ff0-915d-01b0c1d187c8
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 730c36a5-df44-4f94-9e95-56adfd651b18
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 73c75c1b-8a95-464e-8e8c-b11cd5227478
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 7594f008-6a9a-4a58-a5db-0fb647ca944a
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: 7b1f2ed6-1742-4968-91ab-8a334cad63f0
  name: mtls-auth
  instance_name: ~
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
  service: ~
  consumer: ~
  config:
    anonymous: ~
    consumer_by:
    - username
    - custom_id
    ca_certificates:
    - 9cf9be4b-e5de-442a-a25f-5fc820eef8a6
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
- id: 93d50bbf-f5a3-4d40-b513-68e49b56e02e
  name: hmac-auth
  instance_name: ~
  created_at: 1798354664
  updated_at: 1798354664
  route: 7d2a5b76-5bfc-4ab0-9ff1-77ee298e8435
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
- id: 9bb8dc91-ee60-43c4-9f0d-899923d8732d
  name: openid-connect
  instance_name: ~
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
    cache_tokens_salt: YRddopAyp2i7CqgMoD7gIX8J0QcSkFMk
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
- id: b4b4670f-42e7-4c8c-b0a0-307330f9c327
  name: rate-limiting
  instance_name: ~
  created_at: 1798354663
  updated_at: 1798354663
  route: ~
  service: ~
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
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
- id: d77256bd-22c3-499c-983f-5154b10ad25c
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798354663
  updated_at: 1798354663
  route: 5608a4f3-2856-4b27-b3c0-c9de59fba588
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
- id: d797f67a-c289-45bb-817c-bc6d88439d46
  name: key-auth
  instance_name: ~
  created_at: 1798354664
  updated_at: 1798354664
  route: 4aaf658f-50c6-48aa-a1fa-22eddf5f2998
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
- id: ec7363e2-3def-4ad3-bae1-417738184c6d
  name: jwt
  instance_name: ~
  created_at: 1798354664
  updated_at: 1798354664
  route: 5db7b08a-9026-45d8-8cd5-f4e716e5bdee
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
- id: 75dd3452-2265-4edb-8742-91e83e920fa2
  name: a.test
  created_at: 1798354662
  updated_at: 1798354662
  tags: ~
  certificate: 7999a33a-d998-4303-9467-a2a742dd1046
- id: 85a6cde9-425b-45bc-866c-152e49009f8f
  name: '*.b.test'
  created_at: 1798354662
  updated_at: 1798354662
  tags: ~
  certificate: 7999a33a-d998-4303-9467-a2a742dd1046
upstreams:
- id: c7857267-bfab-4a62-aa7b-bcc940d8884f
  created_at: 1798354662
  name: pool
  updated_at: 1798354662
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
- id: 6538ae76-29b9-42ea-8fc5-517f57237004
  created_at: 1798354662.994
  updated_at: 1798354662.994
  upstream: c7857267-bfab-4a62-aa7b-bcc940d8884f
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
- id: 7f3e7da6-c4dd-4559-81c3-5a75d11c65b7
  created_at: 1798354663.015
  updated_at: 1798354663.015
  upstream: c7857267-bfab-4a62-aa7b-bcc940d8884f
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
vaults:
- id: ae9142f5-cfc8-4724-9004-25fe8a112370
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798354663
  updated_at: 1798354663
  tags: ~
key_sets:
- id: 6fbe1c95-8bbe-4eb9-9e22-138eea32ebde
  name: set
  tags: ~
  created_at: 1798354663
  updated_at: 1798354663
keys:
- id: 21294ee5-88c8-40b8-9fd2-3759184e984e
  set: 6fbe1c95-8bbe-4eb9-9e22-138eea32ebde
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
  created_at: 1798354663
  updated_at: 1798354663
consumer_group_consumers:
- id: a9bd9a76-2dd2-443d-9661-98f8d61593ef
  created_at: 1798354663
  consumer_group: 6ee73acc-3fcb-4317-ad08-87047e08d18b
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
acls:
- id: 65d3ffe7-1313-440f-8ace-bea174302df3
  created_at: 1798354663
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  group: staff
  tags: ~
basicauth_credentials:
- id: 7296d882-f6d5-40e5-b8e1-583d15516565
  created_at: 1798354663
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  username: ann
  password: 196a7045f2f62d2861a0061a00c8d7212a488923
  tags: ~
hmacauth_credentials:
- id: 3e7749f9-7661-4f14-807a-3cd23ab504d3
  created_at: 1798354663
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: 4f1a19c2-99e7-4a41-a09b-788c03edce0b
  created_at: 1798354664
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 4c8ef9d4-19ba-421a-a210-d121a1d3ab35
  created_at: 1798354664
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  key: permanent
  tags: ~
  ttl: ~
- id: b1a01a80-8166-4f1f-bf77-23f6b1ad4604
  created_at: 1798354664
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  key: long-lived
  tags: ~
  ttl: 1898354664
- id: de6b0073-6c78-44fb-bf34-df90a630d669
  created_at: 1798354664
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  key: expired
  tags: ~
  ttl: 1798354672
mtls_auth_credentials:
- id: b3ce21db-5334-42d4-8fcc-764fd68402c4
  created_at: 1798354663
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  subject_name: ann@a.test
  ca_certificate: 9cf9be4b-e5de-442a-a25f-5fc820eef8a6
  tags: ~
- id: b7cdccae-035d-4e6a-abd4-ab3811bcb9ff
  created_at: 1798354663
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  subject_name: zoë
  ca_certificate: ~
  tags: ~
oauth2_credentials:
- id: 54540e35-2d24-4882-87d3-52dd398070c9
  created_at: 1798354664
  consumer: caa6e3dd-097c-4fb4-a2d3-53812db399e1
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$N/SO1zviT5CdF3cEy0WweA$6URSkI+iIRnDanMIqcNvxruusWUCMzuWBd2H6XR4NFE
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: b589e4f5-3507-4e3a-a688-895d63aa4e1e
  created_at: 1798354664
  service: ~
  credential: 54540e35-2d24-4882-87d3-52dd398070c9
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: 9ba337fb-ed09-4597-9daa-c118fb2bfb1e
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798354663
  ttl: ~
strict_weights:
- id: b8eeae86-6602-4844-b547-011d04af2fd2
  created_at: 1798354663
  updated_at: 1798354663
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
