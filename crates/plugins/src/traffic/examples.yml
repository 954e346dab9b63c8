# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

concurrency-limiting:
  purpose: >-
    Lets the service `exports` work on at most 10 requests at a time, across the whole cluster. On each node, up to 20
    more requests wait for up to 5 seconds, and further requests get status 429.
  file: |
    services:
      - name: exports
        url: http://exports.internal:8080
        routes:
          - name: exports
            paths: [/exports]
        plugins:
          - name: concurrency-limiting
            config:
              limit: 10
              limit_by: service
              policy: cluster
              queue_size: 20
              queue_timeout: 5000
  guides:
    Rate limits: docs/limits/rate-limits.md

connection-limiting:
  purpose: >-
    Forwards TCP port 5432 to a database, and allows each client IP 20 open connections and 100 new connections a
    minute, across the whole cluster.
  file: |
    services:
      - name: postgres
        url: tcp://postgres.internal:5432
        routes:
          - name: postgres
            protocols: [tcp]
            destinations:
              - port: 5432
            plugins:
              - name: connection-limiting
                config:
                  open: 20
                  minute: 100
                  ipv6_prefix: 64
                  policy: cluster
  notes: >-
    The gateway must listen on that port, so start each node with `TIDEGATE_STREAM_LISTEN=0.0.0.0:5432`.
  guides:
    TCP, TLS and UDP streams: docs/traffic/streams.md

metering:
  purpose: >-
    Records how many successful requests each consumer sends to the service `geocoding`, so that you can bill them.
    `key-auth` identifies the consumer.
  file: |
    services:
      - name: geocoding
        url: http://geocoding.internal:8080
        routes:
          - name: geocoding
            paths: [/geocoding]
        plugins:
          - name: key-auth
            config:
              hide_credentials: true
          - name: metering
            config:
              count_statuses: [2xx]
    consumers:
      - username: ben
        keyauth_credentials:
          - key: "{vault://env/ben-api-key}"
  notes: >-
    Read the totals with `tidegate usage`.
  guides:
    Metering: docs/limits/metering.md
    Billing: docs/limits/billing.md

proxy-cache:
  purpose: >-
    Caches the JSON responses of the service `catalog` for as long as their `Cache-Control` header allows, such as
    `max-age=60`. Responses with `private` or `no-store`, or without a lifetime, are not stored.
  file: |
    services:
      - name: catalog
        url: http://catalog.internal:8080
        routes:
          - name: catalog
            paths: [/catalog]
        plugins:
          - name: proxy-cache
            config:
              strategy: memory
              cache_control: true
              content_type: [application/json, application/json; charset=utf-8]
  notes: >-
    The response header `X-Cache-Status` is `Hit` when the cache has answered. Keep `cache_control` on, because
    otherwise the plugin ignores `Cache-Control` and also stores responses that your app marks as private.
  guides:
    Cache responses and purge them: docs/recipes/cache-responses.md
    Cache responses: docs/traffic/cache.md

quota:
  purpose: >-
    Gives each consumer of the service `maps` 10,000 requests in each calendar month, across the whole cluster.
    `key-auth` identifies the consumer.
  file: |
    services:
      - name: maps
        url: http://maps.internal:8080
        routes:
          - name: maps
            paths: [/maps]
        plugins:
          - name: key-auth
            config:
              hide_credentials: true
          - name: quota
            config:
              limits:
                - limit: 10000
                  period: month
              usage_path: /maps/usage
    consumers:
      - username: ann
        keyauth_credentials:
          - key: "{vault://env/ann-api-key}"
  notes: >-
    Further requests get status 429. A consumer can read its own usage at `/maps/usage`. To offer several plans, add
    one `quota` to each consumer group instead.
  guides:
    Quotas: docs/limits/quotas.md
    Billing: docs/limits/billing.md

rate-limiting:
  purpose: >-
    Allows each client IP 100 requests a minute to the service `orders`, counted across all nodes of the cluster.
  file: |
    services:
      - name: orders
        url: http://orders.internal:8080
        routes:
          - name: orders
            paths: [/orders]
        plugins:
          - name: rate-limiting
            config:
              minute: 100
              limit_by: ip
              ipv6_prefix: 64
              policy: cluster
  notes: >-
    Further requests get status 429 with `Retry-After`. Keep `policy: cluster`, because by default each node admits
    the whole limit. To count by consumer, add an [authentication plugin](auth.md) and leave `limit_by` out.
  guides:
    Rate limit per IP or per user, with free and paid tiers: docs/recipes/rate-limit-tiers.md
    Rate limits: docs/limits/rate-limits.md

rate-limiting-advanced:
  purpose: >-
    Allows each client IP 20 requests in 10 seconds and 1,000 requests in an hour on the route `search`, in sliding
    windows across the whole cluster.
  file: |
    services:
      - name: search
        url: http://search.internal:8080
        routes:
          - name: search
            paths: [/search]
            plugins:
              - name: rate-limiting-advanced
                config:
                  limit: [20, 1000]
                  window_size: [10, 3600]
                  identifier: ip
                  ipv6_prefix: 64
                  strategy: cluster
  notes: >-
    Further requests get status 429. Keep `strategy: cluster`, because by default each node admits the whole limit.
  guides:
    Limit login attempts: docs/recipes/limit-logins.md
    Rate limits: docs/limits/rate-limits.md

redirect:
  purpose: >-
    Redirects every request below `old.example.com/blog` to the same path and query on `https://www.example.com`.
    The plugin answers the request itself, so the route needs no service.
  file: |
    routes:
      - name: old-domain
        hosts: [old.example.com]
        paths: [/blog]
        plugins:
          - name: redirect
            config:
              location: https://www.example.com
              keep_incoming_path: true
              status_code: 308
  guides:
    Redirect an old URL: docs/recipes/redirect.md

request-size-limiting:
  purpose: >-
    Rejects requests to the service `uploads` whose body is larger than 10 megabytes.
  file: |
    services:
      - name: uploads
        url: http://uploads.internal:8080
        routes:
          - name: uploads
            paths: [/uploads]
        plugins:
          - name: request-size-limiting
            config:
              allowed_payload_size: 10
              size_unit: megabytes
  guides:
    Set timeouts, retries and the upload size: docs/recipes/timeouts-and-uploads.md

request-termination:
  purpose: >-
    Puts the service `checkout` into maintenance mode: every request gets status 503 with a message, and none reaches
    your app.
  file: |
    services:
      - name: checkout
        url: http://checkout.internal:8080
        routes:
          - name: checkout
            paths: [/checkout]
        plugins:
          - name: request-termination
            config:
              status_code: 503
              message: Down for maintenance
  notes: >-
    Delete or disable the plugin to end the maintenance. To block one consumer, add the plugin to that consumer with
    `status_code: 403`.
  guides:
    Turn on maintenance mode: docs/recipes/maintenance-mode.md

response-ratelimiting:
  purpose: >-
    Allows each client IP 10 video conversions a day across the whole cluster. Your app reports what each request has
    used in a response header, such as `X-Kong-Limit: videos=2`.
  file: |
    services:
      - name: videos
        url: http://videos.internal:8080
        routes:
          - name: videos
            paths: [/videos]
        plugins:
          - name: response-ratelimiting
            config:
              limits:
                videos:
                  day: 10
              limit_by: ip
              ipv6_prefix: 64
              policy: cluster
              block_on_first_violation: true
  notes: >-
    With `block_on_first_violation`, a client that has used up the limit gets status 429 before its request reaches
    your app.
  guides:
    Choose a limit: docs/limits/choose.md

service-protection:
  purpose: >-
    Protects the service `inventory` from overload: all clients together may send 500 requests a second, across the
    whole cluster.
  file: |
    services:
      - name: inventory
        url: http://inventory.internal:8080
        routes:
          - name: inventory
            paths: [/inventory]
        plugins:
          - name: service-protection
            config:
              limit: [500]
              window_size: [1]
              strategy: cluster
              disable_penalty: true
  notes: >-
    With `disable_penalty`, rejected requests do not count, so the service keeps receiving requests during an
    overload.
  guides:
    Rate limits: docs/limits/rate-limits.md
