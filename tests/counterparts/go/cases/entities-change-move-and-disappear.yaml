# sync 8 0 0
services:
  - name: one
    host: one.test
    routes:
      - { name: moves, paths: [/moves] }
      - { name: stays, paths: [/a, /b] }
  - name: two
    host: two.test
  - name: disappears
    host: three.test
    routes:
      - { name: disappears, paths: [/c] }
consumers:
  - username: ann
    keyauth_credentials: [{ key: old }]
---
# sync 1 2 3
# GET /services/two/routes {"data": [{"name": "moves"}]}
# GET /routes/stays {"paths": ["/b", "/a"]}
# GET /consumers/ann/key-auth {"data": [{"key": "new"}]}
services:
  - name: one
    host: one.test
    routes:
      - { name: stays, paths: [/b, /a] }
  - name: two
    host: two.test
    routes:
      - { name: moves, paths: [/moves] }
consumers:
  - username: ann
    keyauth_credentials: [{ key: new }]
