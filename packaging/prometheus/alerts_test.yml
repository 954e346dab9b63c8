# Tests of alerts.yml: promtool test rules alerts_test.yml. Each series has one value a minute.
rule_files: [alerts.yml]

tests:
  - name: a frozen peer lacks one change, before any problem is reported
    interval: 1m
    input_series:
      - { series: 'tidegate_cluster_revision_number{instance="a"}', values: 7 7 8x8 }
      - { series: 'tidegate_cluster_revision_number{instance="b"}', values: 7 7 8x8 }
      - { series: 'tidegate_cluster_lag_revisions{instance="a",peer="c",peer_region="syd",region="syd"}', values: 0 0 1x5 0x2 }
      - { series: 'tidegate_cluster_lag_revisions{instance="b",peer="c",peer_region="syd",region="syd"}', values: 0 0 1x5 0x2 }
      - { series: 'tidegate_cluster_lag_revisions{instance="a",peer="b",peer_region="iad",region="iad"}', values: 0x10 }
    alert_rule_test:
      - { alertname: TidegateNodeBehind, eval_time: 3m }
      - alertname: TidegateNodeBehind
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, peer: c, peer_region: syd, region: syd }
            exp_annotations:
              summary: The node c lacks changes that are older than a minute
              description: It serves an old configuration, or is frozen. Run `tidegate cluster status`.
      - { alertname: TidegateNodeBehind, eval_time: 9m }

  - name: under constant writes, only the nodes that stand still are behind
    interval: 1m
    input_series:
      - { series: 'tidegate_cluster_revision_number{instance="a"}', values: 0+600x10 }
      - { series: 'tidegate_cluster_lag_revisions{instance="a",peer="far"}', values: 20x10 }
      - { series: 'tidegate_cluster_lag_revisions{instance="a",peer="frozen"}', values: 0+600x10 }
      - { series: 'tidegate_revision_number{instance="a",of="known"}', values: 5+600x10 }
      - { series: 'tidegate_revision_number{instance="a",of="live"}', values: 0+600x10 }
      - { series: 'tidegate_revision_number{instance="stuck",of="known"}', values: 5+600x10 }
      - { series: 'tidegate_revision_number{instance="stuck",of="live"}', values: 5x10 }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS)
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="TidegateNodeBehind",peer="frozen"}', value: 1 }
          - { labels: '{alertname="TidegateConfigurationNotLive",instance="stuck"}', value: 1 }

  - name: an aborted rollout has one alert for a while
    interval: 1m
    input_series:
      - { series: 'tidegate_rollout_last_abort_timestamp_seconds{instance="a"}', values: 0 0 100x20 }
      - { series: 'tidegate_rollout_last_abort_timestamp_seconds{instance="b"}', values: 0 0 100x20 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 1m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="TidegateRolloutAborted"}', value: 1 }]
      - { expr: ALERTS, eval_time: 20m, exp_samples: [] }

  - name: a restart, a node that has left, and Kong beside the cluster cause no alert
    interval: 1m
    input_series:
      - { series: 'tidegate_cluster_members{instance="a",state="dead"}', values: 0 1 0x8 }
      - { series: 'tidegate_cluster_members{instance="a",state="left"}', values: 1x10 }
      - { series: 'tidegate_cluster_problem{instance="a",code="seeds_unreachable"}', values: 1 1 stale }
      - { series: 'tidegate_admin_log_lines_dropped_total{instance="a"}', values: 9 9 0x8 }
      - { series: 'tidegate_acme_certificate_expiry_timestamp_seconds{instance="a",domain="new.test"}', values: 0x10 }
      - { series: 'kong_datastore_reachable{instance="kong"}', values: 0x10 }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[10m])', eval_time: 10m, exp_samples: [] }

  - name: a service that responds with errors has one alert for all nodes, until the errors end
    interval: 1m
    input_series:
      - { series: 'tidegate_info{job="gateway",instance="a"}', values: 1x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="shop",code="200",source="service"}', values: 0+80x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="shop",code="503",source="service"}', values: 0+15x10 150x9 }
      - { series: 'kong_http_requests_total{job="gateway",instance="b",service="shop",code="500",source="kong"}', values: 0+5x10 50x9 }
    alert_rule_test:
      - { alertname: TidegateRequestsFailing, eval_time: 2m }
      - alertname: TidegateRequestsFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: gateway, service: shop }
            exp_annotations:
              summary: 20% of the requests to the service shop fail
              description: The service or a plugin responds with a 5xx status. See docs/operate/troubleshooting.md.
      - { alertname: TidegateServiceUnavailable, eval_time: 10m }
      - { alertname: TidegateRequestsFailing, eval_time: 16m }

  - name: a service that does not respond is unavailable, also if none of its requests has ever succeeded
    interval: 1m
    input_series:
      - { series: 'tidegate_info{job="gateway",instance="a"}', values: 1x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="shop",code="502",source="kong"}', values: 0+1x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="b",service="shop",code="504",source="kong"}', values: 0+1x20 }
    alert_rule_test:
      - alertname: TidegateServiceUnavailable
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: gateway, service: shop }
            exp_annotations:
              summary: The service shop is unavailable for 100% of its requests
              description: The gateway responds with 502, 503 or 504 in its place. See docs/operate/troubleshooting.md.
      - { alertname: TidegateRequestsFailing, eval_time: 10m }

  - name: rejected clients, rare errors, a short overload and the errors of a Kong cause no alert
    interval: 1m
    input_series:
      - { series: 'tidegate_info{job="gateway",instance="a"}', values: 1x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="guarded",code="401",source="kong"}', values: 0+50x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="guarded",code="429",source="kong"}', values: 0+50x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="busy",code="200",source="service"}', values: 0+1000x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="busy",code="500",source="service"}', values: 0+30x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="busy",code="502",source="kong"}', values: 0+30x20 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="quiet",code="500",source="service"}', values: 0x5 2x14 }
      - { series: 'kong_http_requests_total{job="gateway",instance="a",service="quiet",code="502",source="kong"}', values: 0x5 2x14 }
      - { series: 'kong_http_requests_total{job="kong",instance="k",service="old",code="500",source="service"}', values: 0+50x20 }
      - { series: 'kong_http_requests_total{job="kong",instance="k",service="old",code="502",source="kong"}', values: 0+50x20 }
      - { series: 'tidegate_requests_shed_total{instance="a",limit="memory"}', values: 0x5 90x14 }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[20m])', eval_time: 20m, exp_samples: [] }

  - name: an upstream is unavailable when a node has no healthy address for it
    interval: 1m
    input_series:
      - { series: 'tidegate_upstream_address_available{instance="a",upstream="shop",address="x"}', values: 0x10 }
      - { series: 'tidegate_upstream_address_available{instance="a",upstream="shop",address="y"}', values: 1x3 0x3 1x2 }
      - { series: 'tidegate_upstream_address_available{instance="b",upstream="shop",address="x"}', values: 0x10 }
      - { series: 'tidegate_upstream_address_available{instance="b",upstream="shop",address="y"}', values: 1x10 }
    alert_rule_test:
      - { alertname: TidegateUpstreamUnavailable, eval_time: 4m }
      - alertname: TidegateUpstreamUnavailable
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: critical, upstream: shop }
            exp_annotations:
              summary: "Nodes that have no healthy address for the upstream shop: 1"
              description: Check that the app runs and passes its health checks. See docs/operate/troubleshooting.md.
      - { alertname: TidegateUpstreamUnavailable, eval_time: 8m }

  - name: each other fault has one alert
    interval: 1m
    input_series:
      - { series: 'tidegate_info{instance="a"}', values: 1x20 }
      - { series: 'tidegate_cluster_members{instance="a",state="dead"}', values: 1x20 }
      - { series: 'tidegate_cluster_members{instance="b",state="suspect"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="a",code="nodes_dead"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="a",code="database_unreachable"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="a",code="clock_skew"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="a",code="memory_low"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="b",code="memory_low"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="a",code="node_full"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="b",code="node_full"}', values: 1x20 }
      - { series: 'tidegate_cluster_problem{instance="a",code="volume_low"}', values: 1x20 }
      - { series: 'tidegate_configuration_bytes{instance="a"}', values: 99x20 }
      - { series: 'tidegate_configuration_max_bytes{instance="a"}', values: 100x20 }
      - { series: 'kong_datastore_reachable{instance="a"}', values: 0x20 }
      - { series: 'tidegate_cluster_epochs_adopted_total{instance="a"}', values: 0x15 1x4 }
      - { series: 'tidegate_admin_exposed{instance="a"}', values: 1x20 }
      - { series: 'tidegate_requests_shed_total{instance="a",limit="memory"}', values: 0+5x20 }
      - { series: 'tidegate_limits_degraded{instance="a"}', values: 1x20 }
      - { series: 'tidegate_limits_evicted_total{instance="a"}', values: 0+5x20 }
      - { series: 'tidegate_limits_sketched_total{instance="a"}', values: 0+5x20 }
      - { series: 'tidegate_acme_failures{instance="a",domain="a.test"}', values: 3x20 }
      - { series: 'tidegate_acme_certificate_expiry_timestamp_seconds{instance="a",domain="a.test"}', values: 80000x20 }
      - { series: 'tidegate_admin_log_lines_dropped_total{instance="a"}', values: 0+5x20 }
      - { series: 'tidegate_plugin_entries_total{instance="a",plugin="http-log",result="dropped"}', values: 0+5x20 }
      - { series: 'tidegate_plugin_entries_total{instance="a",plugin="http-log",result="delivered"}', values: 0+5x20 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="TidegateAdminApiExposed"}', value: 1 }
          - { labels: '{alertname="TidegateCertificateExpires"}', value: 1 }
          - { labels: '{alertname="TidegateCertificateOrdersFail"}', value: 1 }
          - { labels: '{alertname="TidegateConfigurationFull"}', value: 1 }
          - { labels: '{alertname="TidegateConfigurationReplaced"}', value: 1 }
          - { labels: '{alertname="TidegateCountersFull"}', value: 1 }
          - { labels: '{alertname="TidegateDatabaseUnreachable"}', value: 1 }
          - { labels: '{alertname="TidegateLimitsDegraded"}', value: 1 }
          - { labels: '{alertname="TidegateLogLinesDropped"}', value: 1 }
          - { labels: '{alertname="TidegateMembersMissing"}', value: 1 }
          - { labels: '{alertname="TidegateMemoryLow"}', value: 1 }
          - { labels: '{alertname="TidegateNodeFull"}', value: 1 }
          - { labels: '{alertname="TidegatePluginEntriesDropped"}', value: 1 }
          - { labels: '{alertname="TidegateProblem"}', value: 1 }
          - { labels: '{alertname="TidegateRequestsShed"}', value: 1 }
          - { labels: '{alertname="TidegateVolumeLow"}', value: 1 }
