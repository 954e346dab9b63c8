_format_version: "3.0"
upstreams:
- name: vault
  tags: [proxy]
  algorithm: round-robin
  healthchecks:
    active:
      http_path: /v1/sys/health
      healthy: {interval: 5, successes: 1, http_statuses: [200]}
      unhealthy: {interval: 5, http_failures: 1, http_statuses: [429, 472, 473, 501, 503]}
    passive:
      unhealthy: {http_failures: 1, tcp_failures: 1}
  targets:
  - {target: "vault1.test:8200", weight: 100, tags: [proxy]}
  - {target: "vault2.test:8200", weight: 100, tags: [proxy]}
services:
- name: vault
  host: vault
  port: 8200
  tags: [proxy]
  routes:
  - name: vault
    tags: [proxy]
    paths: [/v1]
    strip_path: false
    plugins:
    - {name: key-auth, tags: [proxy], config: {key_names: [apikey]}}
    - {name: acl, tags: [proxy], config: {allow: [ops]}}
consumers:
- username: ops
  tags: [proxy]
  acls: [{group: ops, tags: [proxy]}]
  keyauth_credentials: [{key: ops-key, tags: [proxy]}]
