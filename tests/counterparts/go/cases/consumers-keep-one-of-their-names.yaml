# sync 4 0 0
consumers:
  - username: a-name
    custom_id: an-id
  - username: another-name
    custom_id: another-id
  - username: Same
    custom_id: upper-case
  - username: same
    custom_id: lower-case
---
# sync 0 2 0
# GET /consumers/new-name {"custom_id": "an-id"}
# GET /consumers/another-name {"custom_id": "new-id"}
consumers:
  - username: new-name
    custom_id: an-id
  - username: another-name
    custom_id: new-id
  - username: Same
    custom_id: upper-case
  - username: same
    custom_id: lower-case
---
# sync 1 1 3
# GET /consumers/same {"custom_id": null}
consumers:
  - custom_id: same
  - username: same
