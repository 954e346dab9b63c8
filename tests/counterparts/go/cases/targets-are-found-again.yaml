# sync 5 0 0
# GET /upstreams/an-upstream/targets/[2001:0db8:0000:0000:0000:0000:0000:0001]:80 {"weight": 100}
# GET /upstreams/an-upstream/targets/192.0.2.1:80 {"weight": 0}
upstreams:
  - name: an-upstream
    targets:
      - target: "[2001:db8::1]:80"
      - target: 192.0.2.1:80
        weight: 0
      - target: 192.0.2.2:80
        weight: 10
      - target: 192.0.2.3:80
---
# sync 0 1 1
# GET /upstreams/an-upstream/targets/192.0.2.2:80 {"weight": 20}
# GET /upstreams/an-upstream/targets {"data": {"$len": 3}}
upstreams:
  - name: an-upstream
    targets:
      - target: "[2001:db8::1]:80"
      - target: 192.0.2.1:80
        weight: 0
      - target: 192.0.2.2:80
        weight: 20
