_format_version: "3.0"
services:
- name: sockets
  protocol: ws
  host: sockets.test
  port: 80
  routes: [{name: sockets, protocols: [ws, wss], paths: [/sockets]}]
plugins:
- {name: canary, config: {percentage: 10}}
- {name: jq, config: {}}
