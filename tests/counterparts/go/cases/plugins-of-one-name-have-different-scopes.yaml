# sync 6 0 0
services:
  - name: a-service
    host: backend.test
    plugins:
      - { name: rate-limiting, config: { minute: 1 } }
      - { name: rate-limiting, consumer: ann, config: { minute: 2 } }
consumers:
  - username: ann
    plugins:
      - { name: rate-limiting, config: { minute: 3 } }
plugins:
  - { name: rate-limiting, config: { minute: 4 } }
---
# sync 1 1 1
services:
  - name: a-service
    host: backend.test
    plugins:
      - { name: rate-limiting, config: { minute: 1 } }
      - { name: rate-limiting, consumer: ann, config: { minute: 5 } }
consumers:
  - username: ann
plugins:
  - { name: rate-limiting, config: { minute: 4 } }
  - { name: key-auth }
