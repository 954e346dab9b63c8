# sync 1 0 0
_info: { select_tags: [team-a] }
certificates:
  - id: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0c01
    cert: |
      ${{ env "DECK_CERTIFICATE" | indent 6 }}
    key: |
      ${{ env "DECK_KEY" | indent 6 }}
---
# sync
# fails certificate with ID 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0c01 already exists
# GET /certificates/0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0c01 {"tags": ["team-a"]}
_info: { select_tags: [team-b] }
certificates:
  - id: 0c8a1c2e-45f5-4d0c-8a86-5a4f4a4d0c01
    cert: |
      ${{ env "DECK_CLIENT_CERTIFICATE" | indent 6 }}
    key: |
      ${{ env "DECK_CLIENT_KEY" | indent 6 }}
