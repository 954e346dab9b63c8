# sync 6 0 0
services:
  - id: 18076db2-28b6-423b-ba39-a797193017f7
    name: a-service
    host: backend.test
    routes:
      - id: 17b6a97e-f3f7-4c47-857a-7464cb9e202b
        name: a-route
        paths: [/r1]
consumers:
  - id: 5a1e49a8-2536-41fa-a4e9-605bf218a4fa
    username: a-consumer
plugins:
  - { name: rate-limiting, service: a-service, config: { second: 1 } }
  - { name: rate-limiting, route: a-route, config: { second: 1 } }
  - { name: rate-limiting, consumer: a-consumer, config: { second: 1 } }
---
# sync 6 0 3
# GET /services/a-service {"id": "98076db2-28b6-423b-ba39-a797193017f7"}
# GET /routes/a-route {"id": "97b6a97e-f3f7-4c47-857a-7464cb9e202b", "service": {"id": "98076db2-28b6-423b-ba39-a797193017f7"}}
# GET /consumers/a-consumer {"id": "9a1e49a8-2536-41fa-a4e9-605bf218a4fa"}
# GET /plugins {"data": {"$len": 3}}
services:
  - id: 98076db2-28b6-423b-ba39-a797193017f7
    name: a-service
    host: backend.test
    routes:
      - id: 97b6a97e-f3f7-4c47-857a-7464cb9e202b
        name: a-route
        paths: [/r1]
consumers:
  - id: 9a1e49a8-2536-41fa-a4e9-605bf218a4fa
    username: a-consumer
plugins:
  - { name: rate-limiting, service: a-service, config: { second: 1 } }
  - { name: rate-limiting, route: a-route, config: { second: 1 } }
  - { name: rate-limiting, consumer: a-consumer, config: { second: 1 } }
