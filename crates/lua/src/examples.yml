# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

post-function:
  purpose: >-
    Adds the response header `X-Route` with the name of the matched route, after all other plugins have changed the
    headers.
  file: |
    plugins:
      - name: post-function
        config:
          header_filter:
            - local r = kong.router.get_route() kong.response.set_header("X-Route", r and r.name or "none")
  guides:
    Plugins in Lua: docs/traffic/lua.md

pre-function:
  purpose: >-
    Rejects requests to the service `reports` that lack the header `X-Team`, before any other plugin checks them.
  file: |
    services:
      - name: reports
        url: http://reports.internal:8080
        routes:
          - name: reports
            paths: [/reports]
        plugins:
          - name: pre-function
            config:
              access:
                - if not kong.request.get_header("x-team") then kong.response.exit(400) end
  guides:
    Plugins in Lua: docs/traffic/lua.md
