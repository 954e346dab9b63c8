_format_version: '2.1'
_transform: true
consumers:
  - username: dashboard
  - username: visitor
    keyauth_credentials:
      - key: visitor-key
  - username: server
    keyauth_credentials:
      - key: server-key
acls:
  - {consumer: visitor, group: visitor}
  - {consumer: server, group: admin}
basicauth_credentials:
  - {consumer: dashboard, username: user, password: pass}
services:
  - name: socket
    _comment: The protocol in the URL has precedence.
    url: http://realtime.test:4000/socket
    protocol: ws
    routes:
      - {name: socket, strip_path: true, paths: [/realtime/v1/]}
    plugins:
      - name: cors
      - {name: key-auth, config: {hide_credentials: false}}
      - {name: acl, config: {hide_groups_header: true, allow: [admin, visitor]}}
  - name: rest
    url: http://rest.test:3000/
    routes:
      - {name: rest, strip_path: true, paths: [/rest/v1/]}
    plugins:
      - name: request-transformer
        config:
          add:
            headers:
              - "Authorization: $((headers.authorization ~= nil and headers.authorization:sub(1, 7) ~= 'Bearer ' and headers.authorization) or headers.apikey)"
          replace:
            querystring:
              - "apikey:$((query_params.apikey == 'k' and 'x') or query_params.apikey)"
  - name: dashboard
    url: http://studio.test:3000/
    routes:
      - {name: dashboard, paths: [/]}
    plugins:
      - {name: basic-auth, config: {hide_credentials: true}}
      - {name: post-function, config: {access: ["kong.service.request.clear_header('x')"]}}
