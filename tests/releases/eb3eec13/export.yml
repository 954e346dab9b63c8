_format_version: '3.0'
_transform: false
certificates:
- id: 5df1645a-029d-44be-86de-90d02f62d55d
  created_at: 1798800939
  updated_at: 1798800939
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
- id: bd34ed3f-7f85-4214-8571-51a5a39c96f7
  created_at: 1798800939
  updated_at: 1798800939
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
- id: 3ff03cd0-8ec8-47ac-b7e3-6d6b1f32cfe1
  created_at: 1798800940
  updated_at: 1798800942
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
  client_certificate: 5df1645a-029d-44be-86de-90d02f62d55d
  tls_verify: true
  tls_verify_depth: ~
  ca_certificates:
  - bd34ed3f-7f85-4214-8571-51a5a39c96f7
  enabled: false
- id: f3cd19ec-ed08-46bc-8a6a-a678f0eb37ea
  created_at: 1798800940
  updated_at: 1798800940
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
- id: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
  created_at: 1798800940
  updated_at: 1798800940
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
  service: 3ff03cd0-8ec8-47ac-b7e3-6d6b1f32cfe1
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
- id: 3d3f65e8-89ab-4b99-a488-6d5e7c2e2168
  created_at: 1798800942
  updated_at: 1798800942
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
- id: 9248039a-770c-4d7d-8b20-fcb7e424caf8
  created_at: 1798800942
  updated_at: 1798800942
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
- id: 9d3db69a-9e16-4257-b7b7-66a7563bcb66
  created_at: 1798800943
  updated_at: 1798800943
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
- id: a3be1cc2-6386-491d-855b-bb3555211cf4
  created_at: 1798800942
  updated_at: 1798800942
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
- id: a49b62ef-f00f-40e6-a4ed-03b15de74772
  created_at: 1798800942
  updated_at: 1798800942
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
consumers:
- id: 2e1cd6f5-51be-42da-94f4-8e7af4cdafce
  created_at: 1798800940
  updated_at: 1798800940
  username: 'null'
  custom_id: ~
  tags: ~
- id: 35ec4b8a-c7a2-41f5-8b02-55f353d05c08
  created_at: 1798800940
  updated_at: 1798800940
  username: '~'
  custom_id: ~
  tags: ~
- id: 435f4135-90f8-4b59-b437-bbce5f2a0b14
  created_at: 1798800940
  updated_at: 1798800940
  username: 2001-12-14
  custom_id: ~
  tags: ~
- id: 5d30ee9f-0fe8-4419-9da2-d7151671e7a9
  created_at: 1798800940
  updated_at: 1798800940
  username: '007'
  custom_id: ~
  tags: ~
- id: 7606f601-87f8-40a5-9425-0fae8403b696
  created_at: 1798800940
  updated_at: 1798800940
  username: 'no'
  custom_id: ~
  tags: ~
- id: 7952da7c-3e77-42a0-812b-60f9d4674f22
  created_at: 1798800940
  updated_at: 1798800940
  username: '1e3'
  custom_id: ~
  tags: ~
- id: 7f7bdaa5-c780-45b0-92a6-38ef500d4882
  created_at: 1798800940
  updated_at: 1798800940
  username: 'true'
  custom_id: ~
  tags: ~
- id: 97af735c-4781-4be2-9c11-5f607b384b73
  created_at: 1798800940
  updated_at: 1798800940
  username: ' blank '
  custom_id: ~
  tags: ~
- id: c3d0977e-d16e-4223-a5ba-197558d0fd06
  created_at: 1798800940
  updated_at: 1798800940
  username: '0x1F'
  custom_id: ~
  tags: ~
- id: d2fa95cb-76bc-469d-b202-9998fc608465
  created_at: 1798800940
  updated_at: 1798800940
  username: '- a'
  custom_id: ~
  tags: ~
- id: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  created_at: 1798800940
  updated_at: 1798800940
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  tags:
  - '🌊'
consumer_groups:
- id: 0531fa97-4e82-41b0-9177-2847ef2827ef
  created_at: 1798800940
  updated_at: 1798800940
  name: gold
  tags: ~
plugins:
- id: 0386e0d7-b805-4e20-b21b-38e56d91eb2a
  name: prometheus
  instance_name: prometheus-1
  created_at: 1798800942
  updated_at: 1798800942
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: 132ad003-7aff-481c-bf48-79c1949da59e
  name: mtls-auth
  instance_name: ~
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
  service: ~
  consumer: ~
  config:
    anonymous: ~
    consumer_by:
    - username
    - custom_id
    ca_certificates:
    - bd34ed3f-7f85-4214-8571-51a5a39c96f7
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
- id: 1ca43f75-d865-4674-949e-2957ed227430
  name: quota
  instance_name: quota-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: 2224f1d5-c25e-4103-9974-05a1ee6f6520
  name: pre-function
  instance_name: pre-function-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: 32ddad15-ee97-4dcc-9ecb-c73930ee76f6
  name: ip-restriction
  instance_name: ip-restriction-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: 36004e2c-aabf-484d-85bf-b5ebd1337053
  name: basic-auth
  instance_name: ~
  created_at: 1798800942
  updated_at: 1798800942
  route: 9248039a-770c-4d7d-8b20-fcb7e424caf8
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
- id: 57cb81aa-780c-4f29-8b69-a47b385a23f2
  name: request-termination
  instance_name: request-termination-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: 70f5d745-ebb2-49e3-95a2-21c9aee00abb
  name: http-log
  instance_name: http-log-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: a02cfae0-6eb9-4652-b7c4-9fb0251d456e
  name: jwt
  instance_name: ~
  created_at: 1798800942
  updated_at: 1798800942
  route: a3be1cc2-6386-491d-855b-bb3555211cf4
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
- id: b94169f5-e76a-4854-8cda-f13b093e9fbf
  name: proxy-cache
  instance_name: proxy-cache-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: c2b5052b-23e9-4798-865b-e9ff6e0443b8
  name: metering
  instance_name: metering-1
  created_at: 1798800942
  updated_at: 1798800942
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: c797b155-9e81-489a-be4e-fc0df6714a1d
  name: request-transformer
  instance_name: request-transformer-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: d1b7bbd1-45c6-4c67-923e-f5c593fe9ece
  name: key-auth
  instance_name: ~
  created_at: 1798800943
  updated_at: 1798800943
  route: 9d3db69a-9e16-4257-b7b7-66a7563bcb66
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
- id: d58d9160-55b9-48b5-a959-512d77befd7d
  name: openid-connect
  instance_name: ~
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
    cache_tokens_salt: 3B6rlsKVgBFJmsWhZXvXMKOajJVmRErj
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
- id: d5e8162a-7d8b-4de6-b1bd-422fa18bca0d
  name: cors
  instance_name: cors-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: d9223fc7-efca-4dc3-8fe0-9cb314d46aba
  name: rate-limiting
  instance_name: ~
  created_at: 1798800941
  updated_at: 1798800941
  route: ~
  service: ~
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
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
- id: e2971462-f790-4193-85f6-ae94a33adef6
  name: hmac-auth
  instance_name: ~
  created_at: 1798800942
  updated_at: 1798800942
  route: a49b62ef-f00f-40e6-a4ed-03b15de74772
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
- id: f5ef9789-dc7a-47fc-b1dc-9e586a91e6d3
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798800941
  updated_at: 1798800941
  route: 08a5b46c-aa8b-4639-bffd-ab1c53afe721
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
- id: f795acc0-5aa9-4aad-b281-78046bc7a254
  name: oauth2
  instance_name: ~
  created_at: 1798800942
  updated_at: 1798800942
  route: 3d3f65e8-89ab-4b99-a488-6d5e7c2e2168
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
snis:
- id: 37ea0e34-4568-4996-8db0-bbdea00c1ef8
  name: '*.b.test'
  created_at: 1798800939
  updated_at: 1798800939
  tags: ~
  certificate: 5df1645a-029d-44be-86de-90d02f62d55d
- id: cbd58ce4-b514-4fe6-b8ba-08e5434e696d
  name: a.test
  created_at: 1798800939
  updated_at: 1798800939
  tags: ~
  certificate: 5df1645a-029d-44be-86de-90d02f62d55d
upstreams:
- id: 75be6b47-cca0-441f-9b17-b210eb4f49bf
  created_at: 1798800939
  name: pool
  updated_at: 1798800939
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
- id: 168f904e-cd5a-40b5-a5df-5c4f94764a00
  created_at: 1798800940.059
  updated_at: 1798800940.059
  upstream: 75be6b47-cca0-441f-9b17-b210eb4f49bf
  target: '[0000:0000:0000:0000:0000:0000:0000:0001]:9'
  weight: 0
  tags: ~
- id: 78634b04-596b-4022-9eb9-babac7b7fb5a
  created_at: 1798800939.968
  updated_at: 1798800939.968
  upstream: 75be6b47-cca0-441f-9b17-b210eb4f49bf
  target: 127.0.0.1:9
  weight: 7
  tags:
  - a
vaults:
- id: 04e39de8-009d-4cf0-9f9b-d8771de2e8c3
  prefix: secrets
  name: env
  description: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  config:
    prefix: SAMPLE_
  created_at: 1798800941
  updated_at: 1798800941
  tags: ~
key_sets:
- id: f4f0a519-50b6-49a8-8afd-6673795cae32
  name: set
  tags: ~
  created_at: 1798800941
  updated_at: 1798800941
keys:
- id: 6da1b113-0e77-465b-9ea2-8cf20e0338dc
  set: f4f0a519-50b6-49a8-8afd-6673795cae32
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
  created_at: 1798800941
  updated_at: 1798800941
consumer_group_consumers:
- id: 12f0743f-d8f9-49e9-a224-fd33ff3ae14d
  created_at: 1798800940
  consumer_group: 0531fa97-4e82-41b0-9177-2847ef2827ef
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
acls:
- id: 0fbd0c01-51cb-4863-a27a-b05737cdd748
  created_at: 1798800941
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  group: staff
  tags: ~
basicauth_credentials:
- id: 89afb5c5-92b2-471a-ac6b-edadfc7a823f
  created_at: 1798800942
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  username: ann
  password: 51371bf4491c7621616cb01f3436a62361aa4315
  tags: ~
hmacauth_credentials:
- id: b40fc439-3925-43a1-b195-ae6f1c044f34
  created_at: 1798800942
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  username: ann
  secret: secret
  tags: ~
jwt_secrets:
- id: 976432c8-7db6-4ecc-8a2f-1510541a9d45
  created_at: 1798800942
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  key: ann
  secret: secret
  rsa_public_key: ~
  algorithm: HS256
  tags: ~
keyauth_credentials:
- id: 268b2f8c-6766-42ff-8582-a0399a666aa1
  created_at: 1798800943
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  key: expired
  tags: ~
  ttl: 1798800951
- id: 3cdcf689-445e-498a-8757-9097f428a7a9
  created_at: 1798800943
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  key: sha256:1a06df824ed741b53c785079a6347f00eec5af82f9850775409ca69dff4068a6:cbcdef92
  tags: ~
  ttl: ~
- id: 45cb2f82-0686-4f1d-8bea-1a5b4746bc8c
  created_at: 1798800943
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  key: permanent
  tags: ~
  ttl: ~
- id: 81a4ebe6-c81f-4599-aac7-d066501df23c
  created_at: 1798800943
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  key: long-lived
  tags: ~
  ttl: 1898800943
mtls_auth_credentials:
- id: 682a0299-824c-4b8c-afac-74433f42e267
  created_at: 1798800941
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  subject_name: zoë
  ca_certificate: ~
  tags: ~
- id: aface268-74c2-4c55-886d-52ea06a5df81
  created_at: 1798800941
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  subject_name: ann@a.test
  ca_certificate: bd34ed3f-7f85-4214-8571-51a5a39c96f7
  tags: ~
oauth2_credentials:
- id: 99e006fb-fa33-4f34-94b4-6ca44dedd6eb
  created_at: 1798800942
  consumer: ff757895-7af2-4b0f-bdb1-30d8a7c12ceb
  name: app
  client_id: app
  client_secret: $pbkdf2-sha512$i=10000,l=32$xMCtGvxqSK+eVlT4uZhTgg$Uo/QVjZ4U+CdVD3GUh2xy04o8yw9Hp9XLiM/AR2+8vc
  hash_secret: true
  redirect_uris:
  - https://a.test/
  tags: ~
  client_type: confidential
oauth2_tokens:
- id: dcd6ba2a-677c-48c1-9e37-1c8568030012
  created_at: 1798800942
  service: ~
  credential: 99e006fb-fa33-4f34-94b4-6ca44dedd6eb
  token_type: bearer
  expires_in: 0
  access_token: token
  refresh_token: ~
  authenticated_userid: ~
  scope: ~
  ttl: ~
acme_storage:
- id: f4b77632-e432-4c32-9157-9e9d58b78348
  key: account
  value: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \u2028 "
  created_at: 1798800941
  ttl: ~
strict_weights:
- id: 863db7db-d696-429a-8f80-b9323a6252eb
  created_at: 1798800941
  updated_at: 1798800941
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: ~
  tags: ~
