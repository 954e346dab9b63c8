# An example of each plugin in this folder, for the reference. tests/node/plugins/reference/examples.rs explains the format.

aws-lambda:
  purpose: >-
    Answers requests for `/thumbnails` with the Lambda function `make-thumbnail`. The function receives each request
    in the event format of AWS API Gateway, and returns `statusCode`, `headers` and `body`.
  file: |
    services:
      - name: thumbnails
        url: http://unused.internal
        routes:
          - name: thumbnails
            paths: [/thumbnails]
            plugins:
              - name: aws-lambda
                config:
                  aws_region: eu-central-1
                  function_name: make-thumbnail
                  aws_key: "{vault://env/lambda-key-id}"
                  aws_secret: "{vault://env/lambda-secret}"
                  awsgateway_compatible: true
                  is_proxy_integration: true
  notes: >-
    The plugin answers the request itself, so the host of the service is not used.
  guides:
    Plugins that call servers: docs/traffic/plugin-calls.md

azure-functions:
  purpose: >-
    Answers requests for `/receipts` with the function `send-receipt` of the Azure function app `example-shop`, and
    verifies Azure's TLS certificate.
  file: |
    services:
      - name: receipts
        url: http://unused.internal
        routes:
          - name: receipts
            paths: [/receipts]
            plugins:
              - name: azure-functions
                config:
                  appname: example-shop
                  functionname: send-receipt
                  apikey: "{vault://env/azure-function-key}"
                  https_verify: true
  notes: >-
    The plugin answers the request itself, so the host of the service is not used.
