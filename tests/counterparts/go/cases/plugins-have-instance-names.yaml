# sync 1 0 0
# GET /plugins/my-plugin {"id": "efead952-0a1d-43ec-9794-0ac6abdc7f55"}
plugins:
  - name: request-termination
    id: efead952-0a1d-43ec-9794-0ac6abdc7f55
    instance_name: my-plugin
---
# sync 0 1 0
# GET /plugins {"data": [{"id": "efead952-0a1d-43ec-9794-0ac6abdc7f55", "instance_name": null}]}
plugins:
  - name: request-termination
    id: efead952-0a1d-43ec-9794-0ac6abdc7f55
