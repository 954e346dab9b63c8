# sync 1 0 0
# GET /plugins {"data": [{"config": {"body": "{\"page\":\"<p style='color: #006564'>a & b</p>\"}\n"}}]}
plugins:
  - name: request-termination
    config:
      status_code: 200
      content_type: application/json
      body: |
        {"page":"<p style='color: #006564'>a & b</p>"}
