_format_version: "1.1"
services:
- name: app
  host: app.test
  port: 8080
  protocol: http
  connect_timeout: 60000
  routes:
  - name: app
    paths: [/app]
    preserve_host: true
    plugins:
    - name: session
      config: {secret: secret, cookie_secure: false, cookie_lifetime: 2.592e+06, storage: cookie}
consumers:
- username: bob
  basicauth_credentials:
  - {username: bob, password: 0123456789abcdef0123456789abcdef01234567}
  plugins:
  - {name: rate-limiting, config: {minute: 5, policy: local}}
