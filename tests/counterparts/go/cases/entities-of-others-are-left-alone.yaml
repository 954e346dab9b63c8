# sync 2 0 0
_info: { select_tags: [team-a] }
services:
  - name: a-service
    host: backend.test
consumers:
  - username: ann
    id: 8ca63651-4068-4baa-b2b9-08dc99c29666
---
# sync 2 0 0
# GET /services {"data": {"$len": 2}}
# GET /plugins {"data": [{"consumer": {"id": "8ca63651-4068-4baa-b2b9-08dc99c29666"}, "tags": ["team-b"]}]}
_info: { select_tags: [team-b] }
services:
  - name: b-service
    host: backend.test
    plugins:
      - { name: rate-limiting, consumer: 8ca63651-4068-4baa-b2b9-08dc99c29666, config: { minute: 1 } }
---
# diff 0 0 0
_info: { select_tags: [team-a] }
services:
  - name: a-service
    host: backend.test
consumers:
  - username: ann
    id: 8ca63651-4068-4baa-b2b9-08dc99c29666
---
# sync 1 0 0
# GET /consumers/8ca63651-4068-4baa-b2b9-08dc99c29666/plugins {"data": {"$len": 2}}
_info:
  select_tags: [team-c]
  default_lookup_tags: { consumers: [team-a] }
plugins:
  - { name: request-termination, consumer: ann }
