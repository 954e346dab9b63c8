# sync 8 0 0
# GET /routes/second/plugins {"data": {"$len": 2}}
consumers:
  - username: ann
  - username: bob
    id: 8ca63651-4068-4baa-b2b9-08dc99c29666
services:
  - name: a-service
    host: backend.test
    routes:
      - name: first
        paths: ["~/r1"]
        plugins:
          - { name: rate-limiting, consumer: ann, config: { minute: 6 } }
routes:
  - name: second
    paths: ["~/r2"]
    service: { name: a-service }
    plugins:
      - { name: rate-limiting, consumer: 8ca63651-4068-4baa-b2b9-08dc99c29666, config: { minute: 6 } }
      - { name: rate-limiting, config: { minute: 60 } }
