# sync 2 0 0
# GET /plugins {"data": {"$has": [{"name": "basic-auth", "enabled": true, "protocols": ["grpc", "grpcs", "http", "https"], "config": {"anonymous": null, "hide_credentials": false, "realm": "service"}}]}}
plugins:
  - name: basic-auth
  - name: rate-limiting
    config: { minute: 123 }
