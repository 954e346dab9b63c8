# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

acme:
  purpose: >-
    Obtains a certificate from Let's Encrypt for each name below `example.com` that a route has in its `hosts`, and
    renews these certificates. The plugin orders one certificate for each name, not a wildcard certificate.
  file: |
    plugins:
      - name: acme
        config:
          account_email: ops@example.com
          tos_accepted: true
          domains: ["*.example.com"]
          cert_type: ecc
  notes: >-
    The names must point to your nodes in DNS, and their port 80 must reach the gateway. `tos_accepted` states that
    you accept the [terms of Let's Encrypt](https://letsencrypt.org/repository/).
  guides:
    Certificates from Let's Encrypt: docs/access/acme.md

bot-detection:
  purpose: >-
    Blocks known bots from the service `catalog`, and also any client whose `User-Agent` contains `PriceScraper`.
    Googlebot stays allowed.
  file: |
    services:
      - name: catalog
        url: http://catalog.internal:8080
        routes:
          - name: catalog
            paths: [/catalog]
        plugins:
          - name: bot-detection
            config:
              allow: [Googlebot]
              deny: [PriceScraper]
  notes: >-
    Clients choose their own `User-Agent`, so the plugin stops only bots that identify themselves.

cors:
  purpose: >-
    Lets the web app at `https://app.example.com` call the service `orders` from the browser, with cookies or an
    `Authorization` header. Browsers may cache the preflight response for an hour.
  file: |
    services:
      - name: orders
        url: http://orders.internal:8080
        routes:
          - name: orders
            paths: [/orders]
        plugins:
          - name: cors
            config:
              origins: [https://app.example.com]
              methods: [GET, POST, PUT, DELETE]
              headers: [Authorization, Content-Type]
              credentials: true
              max_age: 3600
  notes: >-
    Write each origin without a trailing slash. If the route has `methods`, include `OPTIONS`, so that preflight
    requests match the route.
  guides:
    Enable CORS for a single-page app: docs/recipes/cors.md

ip-restriction:
  purpose: >-
    Admits only clients from one office network and one single IP address to the service `backoffice`. All other
    clients get status 403.
  file: |
    services:
      - name: backoffice
        url: http://backoffice.internal:8080
        routes:
          - name: backoffice
            paths: [/backoffice]
        plugins:
          - name: ip-restriction
            config:
              allow: [192.0.2.0/24, 198.51.100.7]
  notes: >-
    To block some clients and admit all others, use `deny` instead of `allow`. Behind a load balancer, the gateway
    sees the load balancer's address unless you configure it to [read the real client
    IP](../../recipes/real-client-ip.md).
  guides:
    Allow or deny IP addresses: docs/recipes/allow-deny-ips.md

oas-validation:
  purpose: >-
    Lets only `GET /orders` reach the service `shop`, with a `limit` of at most 100, and tells other callers what is
    wrong.
  file: |
    services:
      - name: shop
        url: http://shop.internal:8080
        routes:
          - name: shop
            paths: [/]
        plugins:
          - name: oas-validation
            config:
              verbose_response: true
              api_spec: '{"openapi": "3.1.0", "paths": {"/orders": {"get": {"parameters": [{"name": "limit", "in": "query", "schema": {"type": "integer", "maximum": 100}}]}}}}'
  guides:
    Protect an API from its OpenAPI document: docs/recipes/from-openapi.md
    Request validation: docs/reference/validation.md

request-validator:
  purpose: >-
    Lets a request reach the route `signup` only if its body is a JSON object with an email address.
  file: |
    services:
      - name: app
        url: http://app.internal:8080
        routes:
          - name: signup
            paths: [/signup]
            plugins:
              - name: request-validator
                config:
                  version: draft7
                  body_schema: '{"type": "object", "required": ["email"], "properties": {"email": {"type": "string", "format": "email"}}}'
  guides:
    Request validation: docs/reference/validation.md

standard-webhooks:
  purpose: >-
    Lets a webhook reach the service `hooks` only if the sender has signed it with your shared secret within the last
    five minutes.
  file: |
    services:
      - name: hooks
        url: http://hooks.internal:8080
        routes:
          - name: hooks
            paths: [/hooks]
        plugins:
          - name: standard-webhooks
            config:
              secret_v1: "{vault://env/webhook-secret}"
              tolerance_second: 300
