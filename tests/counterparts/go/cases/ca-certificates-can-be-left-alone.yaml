# sync 2 0 0
services:
  - name: a-service
    host: backend.test
ca_certificates:
  - cert: |
      ${{ env "DECK_AUTHORITY" | indent 6 }}
---
# sync 0 0 1 -skip-ca-certificates
# GET /ca_certificates {"data": {"$len": 1}}
consumers: []
---
# sync 0 0 1
# GET /ca_certificates {"data": []}
consumers: []
