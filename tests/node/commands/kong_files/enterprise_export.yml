# What the Enterprise edition writes into every export, with the old names of fields that it returns.
_format_version: "3.0"
consumer_groups:
- {name: gold, consumers: [{username: bob}]}
consumers:
- {username: ann, groups: [{name: gold}]}
plugins:
- name: key-auth
  protocols: [grpc, grpcs, http, https, ws, wss]
  config:
    identity_realms: [{id: null, region: null, scope: cp}]
    principals: {directory: default, enabled: false, error_on_miss: true}
- name: hmac-auth
  config: {algorithms: [hmac-sha224, hmac-sha256, hmac-sha384, hmac-sha512]}
- name: pre-function
  config: {access: [return], ws_client_frame: [], ws_close: [], ws_handshake: [], ws_upstream_frame: []}
- name: rate-limiting
  config:
    minute: 5
    redis:
      cloud_authentication: {auth_provider: null, aws_is_serverless: true, aws_region: null}
- name: http-log
  config: {http_endpoint: "http://127.0.0.1:9", ssl_verify: null, client_certificate: null}
- name: ai-proxy-advanced
  config:
    embeddings: null
    vectordb: null
    targets:
    - route_type: llm/v1/chat
      auth: {azure_client_id: null, azure_client_secret: null, azure_tenant_id: null, azure_use_managed_identity: false}
      model:
        provider: openai
        options:
          upstream_url: "http://127.0.0.1:9"
          cache_read_cost: null
          bedrock: {aws_assume_role_arn: null, aws_region: null, embeddings_normalize: false}
          cohere: {embedding_input_type: classification, wait_for_model: null}
- name: rate-limiting-advanced
  config:
    limit: [5]
    window_size: [60]
    redis: {timeout: 500, cluster_addresses: ["10.0.0.1:7000"], sentinel_addresses: null, sentinel_nodes: null}
