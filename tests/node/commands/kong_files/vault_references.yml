_format_version: "3.0"
services:
- name: api
  url: https://api.test
  routes:
  - name: named
    paths: ["~/v1/(?<user>[^/]+)/x$"]
    plugins:
    - {name: pre-function, config: {access: ["kong.log.debug('x')"]}}
plugins:
- name: acme
  enabled: false
  config:
    account_email: "{vault://env/acme-mail}"
    storage: redis
    storage_config: {redis: {host: redis.test, port: 6379, auth: "{vault://env/redis}"}}
consumers:
- username: eve
  hmacauth_credentials: [{username: eve, secret: "{vault://env/hmac}"}]
