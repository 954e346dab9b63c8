# sync 9 0 0
# GET /services/a-service/plugins {"data": {"$len": 2}}
# GET /routes/a-route/plugins {"data": {"$len": 2}}
# GET /consumers/a-consumer/plugins {"data": {"$len": 2}}
services:
  - name: a-service
    host: backend.test
    plugins:
      - name: prometheus
    routes:
      - name: a-route
        paths: [/r1]
        plugins:
          - name: prometheus
consumers:
  - username: a-consumer
    plugins:
      - name: rate-limiting
        config: { minute: 1 }
consumer_groups:
  - name: a-group
    plugins:
      - name: rate-limiting
        config: { minute: 1 }
plugins:
  - name: prometheus
    consumer: a-consumer
    service: a-service
    route: a-route
