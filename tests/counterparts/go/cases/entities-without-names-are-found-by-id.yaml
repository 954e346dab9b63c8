# sync 2 0 0
services:
  - id: c75a775b-3a32-4b73-8e05-f68169c23941
    host: backend.test
    routes:
      - id: 97b6a97e-f3f7-4c47-857a-7464cb9e202b
        paths: [/r1]
---
# sync 0 2 0
# GET /services/c75a775b-3a32-4b73-8e05-f68169c23941 {"name": null, "tags": ["after"]}
# GET /routes/97b6a97e-f3f7-4c47-857a-7464cb9e202b {"name": null, "tags": ["after"]}
services:
  - id: c75a775b-3a32-4b73-8e05-f68169c23941
    host: backend.test
    tags: [after]
    routes:
      - id: 97b6a97e-f3f7-4c47-857a-7464cb9e202b
        paths: [/r1]
        tags: [after]
