# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

correlation-id:
  purpose: >-
    Gives every request a UUID in the header `X-Request-ID`, which both your app and the client receive. A request
    that already has this header keeps its value.
  file: |
    plugins:
      - name: correlation-id
        config:
          header_name: X-Request-ID
          generator: uuid
          echo_downstream: true
  guides:
    Add request IDs and ship logs: docs/recipes/request-ids-and-logs.md

grpc-gateway:
  purpose: >-
    Offers the gRPC service `shop` as a JSON API below `/v1`. The `google.api.http` options in the `.proto` file map
    paths and HTTP methods to gRPC methods.
  file: |
    services:
      - name: shop
        url: grpc://shop.internal:50051
        routes:
          - name: shop
            paths: [/v1]
            plugins:
              - name: grpc-gateway
                config:
                  proto: /etc/tidegate/shop.proto
  notes: >-
    Copy the `.proto` file to that path on each node before you add the plugin.
  guides:
    gRPC for browsers and REST clients: docs/traffic/grpc-web.md

grpc-web:
  purpose: >-
    Lets a web page at `https://app.example.com` call the gRPC service `chat` with a gRPC-Web library. Give the
    library the gateway's address followed by `/chat` as its host.
  file: |
    services:
      - name: chat
        url: grpc://chat.internal:50051
        routes:
          - name: chat
            paths: [/chat]
            plugins:
              - name: grpc-web
                config:
                  pass_stripped_path: true
                  allow_origin_header: https://app.example.com
  guides:
    gRPC for browsers and REST clients: docs/traffic/grpc-web.md

request-transformer:
  purpose: >-
    Changes requests before they reach the service `orders`: removes the header `Cookie`, renames the query argument
    `q` to `search`, and adds the header `X-Source: gateway`.
  file: |
    services:
      - name: orders
        url: http://orders.internal:8080
        routes:
          - name: orders
            paths: [/orders]
        plugins:
          - name: request-transformer
            config:
              remove:
                headers: [Cookie, X-Source]
              rename:
                querystring: ["q:search"]
              add:
                headers: ["X-Source:gateway"]
  notes: >-
    `add` keeps a value that the client has sent, so the example first removes `X-Source`. A client therefore cannot
    forge this header.
  guides:
    Add or remove headers: docs/recipes/headers.md
    Rewrite or keep a path: docs/recipes/rewrite-paths.md

request-transformer-advanced:
  purpose: >-
    Removes the nested field `user.role` from JSON bodies, and adds a secret header by which the service `accounts`
    can recognize requests from the gateway.
  file: |
    services:
      - name: accounts
        url: http://accounts.internal:8080
        routes:
          - name: accounts
            paths: [/accounts]
        plugins:
          - name: request-transformer-advanced
            config:
              dots_in_keys: false
              remove:
                body: [user.role]
                headers: [X-Gateway-Secret]
              add:
                headers: ["{vault://env/gateway-header}"]
  notes: >-
    A reference stands for a whole `NAME:VALUE` pair, so `GATEWAY_HEADER` must hold `X-Gateway-Secret:` followed by
    your secret.

response-transformer:
  purpose: >-
    Changes the responses of the service `products`: removes the header `X-Powered-By` and the JSON field
    `internal_id`, and adds a security header.
  file: |
    services:
      - name: products
        url: http://products.internal:8080
        routes:
          - name: products
            paths: [/products]
        plugins:
          - name: response-transformer
            config:
              remove:
                headers: [X-Powered-By]
                json: [internal_id]
              add:
                headers: ["X-Content-Type-Options:nosniff"]
  guides:
    Add or remove headers: docs/recipes/headers.md

response-transformer-advanced:
  purpose: >-
    Removes the nested field `email` from each element of the list `users` in the responses of the service
    `directory`. It also replaces the body of every 5xx response, so that clients see no stack traces.
  file: |
    services:
      - name: directory
        url: http://directory.internal:8080
        routes:
          - name: directory
            paths: [/directory]
        plugins:
          - name: response-transformer-advanced
            config:
              dots_in_keys: false
              remove:
                json: ["users[*].email"]
              replace:
                body: '{"message": "Internal error"}'
                headers: ["Content-Type:application/json"]
                if_status: [500-599]
