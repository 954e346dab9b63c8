# All kinds of entities with all of their fields, except plugins, of which the test adds every one. The test passes the
# certificates in environment variables.
_format_version: "3.0"

ca_certificates:
  - id: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0a01
    cert: |
      ${{ env "DECK_AUTHORITY" | indent 6 }}
    tags: [kind, everything]

certificates:
  - id: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0b01
    cert: |
      ${{ env "DECK_CERTIFICATE" | indent 6 }}
    key: |
      ${{ env "DECK_KEY" | indent 6 }}
    tags: [kind, everything]
    snis:
      - name: gateway.test
        tags: [kind]
      - name: "*.gateway.test"
  - id: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0b02
    cert: |
      ${{ env "DECK_CLIENT_CERTIFICATE" | indent 6 }}
    key: |
      ${{ env "DECK_CLIENT_KEY" | indent 6 }}

services:
  - name: defaults
    host: backend.test
    routes:
      - name: defaults
        paths: [/]
  - name: from-a-url
    url: https://backend.test:8443/base
  - name: all-fields
    protocol: https
    host: backend.test
    port: 8444
    path: /base/path
    retries: 0
    connect_timeout: 1
    write_timeout: 2147483646
    read_timeout: 1000000
    enabled: false
    client_certificate: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0b02
    ca_certificates: [0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0a01]
    tls_verify: true
    tls_verify_depth: 3
    tags: [z, a, "ümlaut"]
    routes:
      - name: all-fields
        protocols: [https, http]
        methods: [POST, GET, DELETE]
        hosts: [z.test, "*.a.test", a.test]
        paths: [/z, "~/r/(?<id>\\d+)$"]
        headers:
          x-version: [v2, v1]
          x-pattern: ["~*a+"]
        snis: [z.test, a.test]
        regex_priority: 12
        https_redirect_status_code: 301
        strip_path: false
        preserve_host: true
        path_handling: v1
        request_buffering: false
        response_buffering: false
        tags: [z, a]
  - name: grpc
    protocol: grpc
    host: backend.test
    port: 50051
    routes:
      - name: grpc
        protocols: [grpc, grpcs]
        paths: [/package.Service]
  - name: stream
    protocol: tcp
    host: backend.test
    port: 5432
    routes:
      - name: stream
        protocols: [tls, tcp]
        snis: [database.test]
        sources:
          - ip: 192.0.2.0/24
          - ip: 2001:db8::1
            port: 1234
        destinations:
          - port: 5432
          - ip: 198.51.100.7
            port: 5433

routes:
  - name: without-a-service
    hosts: [free.test]
  - name: service-by-name
    methods: [PATCH]
    service:
      name: defaults

upstreams:
  - name: defaults
  - name: all-fields
    algorithm: consistent-hashing
    hash_on: header
    hash_on_header: x-user
    hash_fallback: cookie
    hash_on_cookie: session
    hash_on_cookie_path: /app
    slots: 100
    host_header: backend.test
    use_srv_name: true
    client_certificate:
      id: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0b02
    tags: [z, a]
    healthchecks:
      threshold: 12.5
      active:
        type: https
        concurrency: 3
        timeout: 2
        http_path: /health
        https_sni: health.test
        https_verify_certificate: false
        headers:
          x-probe: [b, a]
        healthy:
          interval: 5
          http_statuses: [204, 200]
          successes: 2
        unhealthy:
          interval: 6
          http_statuses: [503, 500]
          http_failures: 3
          tcp_failures: 4
          timeouts: 5
      passive:
        type: tcp
        healthy:
          http_statuses: [201, 200]
          successes: 6
        unhealthy:
          http_statuses: [429]
          http_failures: 7
          tcp_failures: 8
          timeouts: 9
    targets:
      - target: 192.0.2.1:80
      - target: backend.test:8080
        weight: 0
        tags: [z, a]
      - target: "[2001:db8::1]:8080"
        weight: 65535
  - name: hash-on-a-path-part
    algorithm: consistent-hashing
    hash_on: uri_capture
    hash_on_uri_capture: id
    hash_fallback: query_arg
    hash_fallback_query_arg: id
  - name: latency
    algorithm: latency

consumers:
  - username: by-name
  - custom_id: by-custom-id
  - username: ann
    custom_id: "4711"
    tags: [z, a]
    groups:
      - name: gold
    keyauth_credentials:
      - key: ann-1
        tags: [z, a]
      - key: ann-2
    hmacauth_credentials:
      - username: ann-hmac
        secret: a secret
        tags: [z, a]
    basicauth_credentials:
      - username: ann-basic
        password: a password
        tags: [z, a]
    jwt_secrets:
      - key: ann-jwt
        secret: a secret
        algorithm: HS512
        tags: [z, a]
      - key: ann-jwt-es
        secret: unused
        algorithm: ES256
        rsa_public_key: |
          ${{ env "DECK_PUBLIC_KEY" | indent 10 }}
    oauth2_credentials:
      - name: application
        client_id: ann-client
        client_secret: a secret
        client_type: public
        hash_secret: false
        redirect_uris: ["https://z.test/", "https://a.test/"]
        tags: [z, a]
    acls:
      - group: writers
        tags: [z, a]
      - group: readers
    plugins:
      - name: rate-limiting
        config: { minute: 7 }

consumer_groups:
  - name: gold
    tags: [z, a]
    plugins:
      - name: request-termination
        config: { status_code: 418 }
  - name: empty

plugins:
  - name: request-termination
    instance_name: scoped
    service: defaults
    route: defaults
    consumer: ann
    enabled: false
    protocols: [https, http]
    tags: [z, a]
    config: { status_code: 503, message: "closed" }

vaults:
  - name: env
    prefix: all-fields
    description: Secrets of the environment
    config: { prefix: SECRET_ }
    tags: [z, a]

key_sets:
  - name: set
    tags: [z, a]
  - name: empty-set

keys:
  - name: jwk
    kid: kid-1
    jwk: >-
      {"kty":"EC", "kid":"kid-1", "crv":"P-256", "x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
      "y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}
    set: { name: set }
    tags: [z, a]
  - name: pem
    kid: kid-2
    set: { name: set }
    pem:
      public_key: |
        ${{ env "DECK_PUBLIC_KEY" | indent 8 }}
      private_key: |
        ${{ env "DECK_KEY" | indent 8 }}
