# apply 1 0 0
services:
  - name: one
    host: one.test
---
# apply 2 0 0
services:
  - name: two
    host: two.test
plugins:
  - name: request-termination
---
# apply 0 1 0
# GET /services/one {"host": "new.test"}
# GET /services/two {"host": "two.test"}
# GET /plugins {"data": {"$len": 1}}
services:
  - name: one
    host: new.test
