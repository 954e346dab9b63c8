# diff 1 0 0
# GET /services {"data": []}
_workspace: missing
services:
  - name: a-service
    host: backend.test
---
# fails HTTP status 404
# sync
_workspace: missing
services:
  - name: a-service
    host: backend.test
