# sync 6 0 0
# GET /consumer_groups/gold {"consumers": [{"username": "ann"}]}
consumer_groups:
  - name: gold
    plugins:
      - { name: rate-limiting, config: { minute: 60 } }
  - name: silver
consumers:
  - username: ann
    groups: [{ name: gold }]
  - username: bob
---
# sync 1 0 1
# GET /consumer_groups/gold {"consumers": []}
# GET /consumer_groups/silver {"consumers": [{"username": "ann"}]}
consumer_groups:
  - name: gold
    plugins:
      - { name: rate-limiting, config: { minute: 60 } }
  - name: silver
consumers:
  - username: ann
    groups: [{ name: silver }]
  - username: bob
