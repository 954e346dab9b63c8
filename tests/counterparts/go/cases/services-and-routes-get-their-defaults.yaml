# sync 2 0 0
# GET /services/a-service {"port": 80, "protocol": "http", "retries": 5, "connect_timeout": 60000, "read_timeout": 60000, "write_timeout": 60000, "enabled": true, "path": null, "tags": null, "ca_certificates": null, "client_certificate": null, "tls_verify": null, "tls_verify_depth": null}
# GET /routes/a-route {"protocols": ["http", "https"], "https_redirect_status_code": 426, "path_handling": "v0", "preserve_host": false, "regex_priority": 0, "request_buffering": true, "response_buffering": true, "strip_path": true, "hosts": null, "methods": null, "headers": null, "snis": null, "sources": null, "destinations": null}
services:
  - name: a-service
    host: backend.test
    routes:
      - name: a-route
        paths: [/r1]
