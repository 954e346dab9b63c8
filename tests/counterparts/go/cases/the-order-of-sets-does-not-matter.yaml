# sync 3 0 0
plugins:
  - name: ip-restriction
    protocols: [http, https, grpc, grpcs]
    config: { allow: [192.0.2.1, 192.0.2.2] }
  - name: jwt
    config: { claims_to_verify: [exp, nbf] }
  - name: request-transformer
    config: { rename: { headers: ["a:b", "c:d"] } }
---
# diff 0 0 0
plugins:
  - name: ip-restriction
    protocols: [grpcs, grpc, https, http]
    config: { allow: [192.0.2.1, 192.0.2.2] }
  - name: jwt
    config: { claims_to_verify: [nbf, exp] }
  - name: request-transformer
    config: { rename: { headers: ["a:b", "c:d"] } }
---
# diff 0 1 0
plugins:
  - name: ip-restriction
    protocols: [http, https, grpc, grpcs]
    config: { allow: [192.0.2.1, 192.0.2.2] }
  - name: jwt
    config: { claims_to_verify: [exp, nbf] }
  - name: request-transformer
    config: { rename: { headers: ["c:d", "a:b"] } }
