# sync 3 0 0
# GET /certificates/gateway.test {"cert": "{vault://my-vault/cert}", "key": "{vault://my-vault/key}"}
vaults:
  - name: env
    prefix: my-vault
    config: { prefix: SECRET_ }
certificates:
  - id: 13c562a1-191c-4464-9b18-e5222b46035b
    cert: "{vault://my-vault/cert}"
    key: "{vault://my-vault/key}"
    snis:
      - name: gateway.test
