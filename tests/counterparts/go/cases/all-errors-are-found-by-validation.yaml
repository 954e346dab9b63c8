# validate
# fails validate entity 'services (bad-service)': HTTP status 400 (message: "schema violation (path: should start with: /)")
# fails validate entity 'routes (bad-route)': HTTP status 400 (message: "schema violation (paths.1: should start with: / (fixed path) or ~/ (regex path))")
# fails validate entity 'upstreams (bad upstream)': HTTP status 400 (message: "schema violation (name: Invalid name ('bad upstream'); must be a valid hostname)")
# fails validate entity 'plugins (key-auth)': HTTP status 400 (message: "schema violation (config.garbage: unknown field)")
# GET /services {"data": []}
services:
  - name: bad-service
    host: backend.test
    path: missing-slash
  - name: good-service
    host: backend.test
    plugins:
      - { name: key-auth, config: { garbage: true } }
    routes:
      - { name: bad-route, paths: [missing-slash] }
upstreams:
  - name: bad upstream
consumers:
  - username: ann
    basicauth_credentials: [{ username: ann, password: secret }]
---
# validate
services:
  - name: a-service
    url: https://backend.test/path
    routes:
      - { name: a-route, paths: [/r1] }
    plugins:
      - { name: basic-auth }
consumers:
  - username: ann
    basicauth_credentials: [{ username: ann, password: secret }]
