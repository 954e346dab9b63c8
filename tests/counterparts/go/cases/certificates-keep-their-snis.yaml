# sync 2 0 0
certificates:
  - id: 13c562a1-191c-4464-9b18-e5222b46035b
    cert: |
      ${{ env "DECK_CERTIFICATE" | indent 6 }}
    key: |
      ${{ env "DECK_KEY" | indent 6 }}
    snis:
      - name: gateway.test
---
# sync 0 1 0
# GET /certificates/gateway.test {"tags": ["after"], "snis": ["gateway.test"]}
certificates:
  - id: 13c562a1-191c-4464-9b18-e5222b46035b
    tags: [after]
    cert: |
      ${{ env "DECK_CERTIFICATE" | indent 6 }}
    key: |
      ${{ env "DECK_KEY" | indent 6 }}
    snis:
      - name: gateway.test
