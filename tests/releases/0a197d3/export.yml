_format_version: "3.0"
_transform: false
services:
- id: 1e9b96ab-98bd-4296-b2b9-587c056d436c
  created_at: 1798239392
  updated_at: 1798239392
  name: orders
  retries: 5
  protocol: https
  host: "127.0.0.1"
  port: 9
  path: null
  connect_timeout: 60000
  write_timeout: 60000
  read_timeout: 1234
  tags: null
  client_certificate: null
  tls_verify: true
  tls_verify_depth: null
  ca_certificates: null
  enabled: false
- id: 30545558-75ca-4b67-905f-999153fac690
  created_at: 1798239392
  updated_at: 1798239392
  name: zoë
  retries: 0
  protocol: http
  host: "127.0.0.1"
  port: 9
  path: /a%20b
  connect_timeout: 60000
  write_timeout: 60000
  read_timeout: 60000
  tags:
  - 日本
  - a b
  - "null"
  client_certificate: null
  tls_verify: null
  tls_verify_depth: null
  ca_certificates: null
  enabled: true
routes:
- id: 20f4a98f-955c-433c-9809-5ee7a0258d9f
  created_at: 1798239392
  updated_at: 1798239392
  name: orders
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: null
  service: 1e9b96ab-98bd-4296-b2b9-587c056d436c
  snis: null
  sources: null
  destinations: null
  methods:
  - GET
  hosts:
  - "*.a.test"
  paths:
  - /orders
  - ~/o/(?<id>\d+)$
  headers:
    x-v:
    - "1"
    - ~*^v\d+$
  regex_priority: 0
  path_handling: v0
- id: 87518bdf-6327-4913-a045-abdf14c28804
  created_at: 1798239393
  updated_at: 1798239393
  name: oauth2
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: null
  service: null
  snis: null
  sources: null
  destinations: null
  methods: null
  hosts: null
  paths:
  - /oauth2
  headers: null
  regex_priority: 0
  path_handling: v0
- id: 936ea57c-60cc-4adf-a54b-c009d499b9f5
  created_at: 1798239393
  updated_at: 1798239393
  name: hmac-auth
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: null
  service: null
  snis: null
  sources: null
  destinations: null
  methods: null
  hosts: null
  paths:
  - /hmac-auth
  headers: null
  regex_priority: 0
  path_handling: v0
- id: a7d2eb0b-0c7c-416c-8b50-4889c34f1a4b
  created_at: 1798239393
  updated_at: 1798239393
  name: jwt
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: null
  service: null
  snis: null
  sources: null
  destinations: null
  methods: null
  hosts: null
  paths:
  - /jwt
  headers: null
  regex_priority: 0
  path_handling: v0
- id: b899e548-0e21-4a7b-af1a-40734ac7edd6
  created_at: 1798239393
  updated_at: 1798239393
  name: key-auth
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: null
  service: null
  snis: null
  sources: null
  destinations: null
  methods: null
  hosts: null
  paths:
  - /key-auth
  headers: null
  regex_priority: 0
  path_handling: v0
- id: bff5fd86-cadc-4957-87ee-770ff83b43f2
  created_at: 1798239393
  updated_at: 1798239393
  name: basic-auth
  protocols:
  - http
  - https
  https_redirect_status_code: 426
  strip_path: true
  preserve_host: false
  request_buffering: true
  response_buffering: true
  tags: null
  service: null
  snis: null
  sources: null
  destinations: null
  methods: null
  hosts: null
  paths:
  - /basic-auth
  headers: null
  regex_priority: 0
  path_handling: v0
consumers:
- id: 0ab05f81-372c-46bb-89c1-9b5f49dc22e6
  created_at: 1798239392
  updated_at: 1798239392
  username: "2001-12-14"
  custom_id: null
  tags: null
- id: 11a24413-10d2-4f73-949e-881d550072a2
  created_at: 1798239392
  updated_at: 1798239392
  username: "0x1F"
  custom_id: null
  tags: null
- id: 1596fb72-9920-43e1-932e-136541cf2601
  created_at: 1798239392
  updated_at: 1798239392
  username: ann
  custom_id: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \L "
  tags:
  - 🌊
- id: 1d992dee-804e-4ecc-a484-7a154e9923db
  created_at: 1798239392
  updated_at: 1798239392
  username: "- a"
  custom_id: null
  tags: null
- id: 256fad2a-1a35-454d-ad55-c17aa126291b
  created_at: 1798239392
  updated_at: 1798239392
  username: "007"
  custom_id: null
  tags: null
- id: 40fc4150-c025-49b1-81d4-c8504ea676f5
  created_at: 1798239392
  updated_at: 1798239392
  username: "no"
  custom_id: null
  tags: null
- id: 7114156b-5383-4823-a531-6d357e5aac6a
  created_at: 1798239392
  updated_at: 1798239392
  username: "~"
  custom_id: null
  tags: null
- id: 75d1a0d2-527d-424e-b78e-d436d709b377
  created_at: 1798239392
  updated_at: 1798239392
  username: "1e3"
  custom_id: null
  tags: null
- id: a788f928-dcd0-4b9f-bd7b-868f3f998f5f
  created_at: 1798239392
  updated_at: 1798239392
  username: " blank "
  custom_id: null
  tags: null
- id: da2d1089-c3fe-4bed-90d9-780607ff9d31
  created_at: 1798239392
  updated_at: 1798239392
  username: "true"
  custom_id: null
  tags: null
- id: ee4f4e53-31c1-4735-945b-22fc1af5a44a
  created_at: 1798239392
  updated_at: 1798239392
  username: "null"
  custom_id: null
  tags: null
plugins:
- id: 2144a3f8-1f03-4e18-8ebc-cd1d333221c9
  name: rate-limiting
  instance_name: null
  created_at: 1798239392
  updated_at: 1798239392
  route: null
  service: null
  consumer: 1596fb72-9920-43e1-932e-136541cf2601
  config:
    second: null
    minute: null
    hour: 1000
    day: null
    month: null
    year: null
    limit_by: consumer
    header_name: null
    path: null
    policy: local
    fault_tolerant: true
    redis:
      host: null
      port: 6379
      timeout: 2000
      username: null
      password: null
      database: 0
      ssl: false
      ssl_verify: false
      server_name: null
    hide_client_headers: false
    error_code: 429
    error_message: "zoë 日本 🌊 \"double\" 'single' back\\slash: #not a comment {a} [b] & * ! % $1\ttab\nsecond line \L "
    sync_rate: -1
    redis_host: null
    redis_port: 6379
    redis_password: null
    redis_username: null
    redis_ssl: false
    redis_ssl_verify: false
    redis_server_name: null
    redis_timeout: 2000
    redis_database: 0
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: null
- id: c28a755b-e125-4322-be62-d77ff997ae61
  name: rate-limiting
  instance_name: rate-limiting-1
  created_at: 1798239392
  updated_at: 1798239392
  route: 20f4a98f-955c-433c-9809-5ee7a0258d9f
  service: null
  consumer: null
  config:
    second: 2.5
    minute: null
    hour: null
    day: null
    month: null
    year: null
    limit_by: header
    header_name: x-user
    path: null
    policy: cluster
    fault_tolerant: true
    redis:
      host: null
      port: 6379
      timeout: 2000
      username: null
      password: null
      database: 0
      ssl: false
      ssl_verify: false
      server_name: null
    hide_client_headers: false
    error_code: 429
    error_message: API rate limit exceeded
    sync_rate: -1
    redis_host: null
    redis_port: 6379
    redis_password: null
    redis_username: null
    redis_ssl: false
    redis_ssl_verify: false
    redis_server_name: null
    redis_timeout: 2000
    redis_database: 0
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: null
- id: f77d6bb9-fd4f-48d6-b2b1-bcf73714604b
  name: key-auth
  instance_name: null
  created_at: 1798239393
  updated_at: 1798239393
  route: b899e548-0e21-4a7b-af1a-40734ac7edd6
  service: null
  consumer: null
  config:
    key_names:
    - apikey
    hide_credentials: false
    anonymous: null
    key_in_header: true
    key_in_query: true
    key_in_body: false
    run_on_preflight: true
    realm: null
  protocols:
  - grpc
  - grpcs
  - http
  - https
  enabled: true
  tags: null
keyauth_credentials:
- id: 56d8293a-340c-4706-87d8-f533c4364396
  created_at: 1798239393
  consumer: 1596fb72-9920-43e1-932e-136541cf2601
  key: long-lived
  tags: null
  ttl: 99999992
- id: 69ece90d-bc42-4633-96ca-b36317752de2
  created_at: 1798239393
  consumer: 1596fb72-9920-43e1-932e-136541cf2601
  key: permanent
  tags: null
  ttl: null
- id: b69ca334-ea01-43c8-8f7b-b19c33407534
  created_at: 1798239393
  consumer: 1596fb72-9920-43e1-932e-136541cf2601
  key: expired
  tags: null
  ttl: 0
strict_weights:
- id: 8b957f8d-87e4-4b77-8b2e-fdf09a440f67
  created_at: 1798239392
  updated_at: 1798239392
  name: cluster
  epoch: 3
  weights:
    node-a: 0.1
    node-b: 0.7
  gone: null
  tags: null
