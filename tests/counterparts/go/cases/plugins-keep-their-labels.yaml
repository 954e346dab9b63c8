# sync 15 0 0
# GET /routes/login/plugins {"data": [{"name": "rate-limiting.login"}]}
services:
  - name: a-service
    host: backend.test
    plugins:
      - { name: rate-limiting, config: { minute: 1 } }
      - { name: rate-limiting.burst, config: { second: 2 } }
      - { name: acl.staff, config: { allow: [staff] } }
      - { name: rate-limiting.burst, consumer: ann, config: { second: 3 } }
    routes:
      - name: login
        paths: [/login]
        plugins:
          - { name: rate-limiting.login, config: { minute: 4 } }
consumer_groups:
  - name: gold
    plugins:
      - { name: quota.export, config: { limits: [{ period: month, limit: 5 }] } }
consumers:
  - username: ann
    plugins:
      - { name: rate-limiting, config: { minute: 6 } }
      - { name: rate-limiting.burst, config: { second: 7 } }
plugins:
  - { name: rate-limiting.burst, config: { second: 8 } }
  - { name: request-termination.maintenance, instance_name: maintenance }
  - { name: request-transformer.a_1, config: { add: { headers: ["x-a:b"] } } }
