# sync 2 0 0
key_sets:
  - name: old
keys:
  - name: key
    kid: kid
    set: { name: old }
    jwk: >-
      {"kty":"EC", "kid":"kid", "crv":"P-256", "x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
      "y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}
---
# apply 1 1 0
# GET /key-sets/new/keys {"data": [{"name": "key", "tags": ["moved"]}]}
# GET /key-sets/old/keys {"data": []}
key_sets:
  - name: new
keys:
  - name: key
    kid: kid
    tags: [moved]
    set: { name: new }
    jwk: >-
      {"kty":"EC", "kid":"kid", "crv":"P-256", "x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4",
      "y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}
