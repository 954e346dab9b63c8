# apply 3 0 0
services:
  - name: a-service
    host: backend.test
    routes:
      - name: a-route
        paths: [/a]
consumers:
  - username: a-consumer
---
# apply 3 0 0
# GET /services/a-service/plugins {"data": [{"name": "rate-limiting", "route": null, "consumer": null}]}
# GET /routes/a-route/plugins {"data": [{"name": "rate-limiting", "service": null, "consumer": null}]}
# GET /consumers/a-consumer/plugins {"data": [{"name": "rate-limiting", "route": null, "service": null}]}
plugins:
  - name: rate-limiting
    service: a-service
    config: { minute: 1 }
  - name: rate-limiting
    route: a-route
    config: { minute: 1 }
  - name: rate-limiting
    consumer: a-consumer
    config: { minute: 1 }
---
# apply 0 1 0
# GET /routes/a-route {"paths": ["/b"], "service": {"id": {"$type": "uuid"}}}
services:
  - name: a-service
    host: backend.test
    routes:
      - name: a-route
        paths: [/b]
