# sync
# fails Create route bad failed: HTTP status 400 (message: "schema violation (paths.1: invalid regex:
services:
  - name: a-service
    host: backend.test
    routes:
      - { name: bad, paths: ["~/("] }
---
# sync 1 0 0
# GET /services/a-service/routes {"data": [{"name": "bad"}]}
services:
  - name: a-service
    host: backend.test
    routes:
      - { name: bad, paths: ["~/()"] }
