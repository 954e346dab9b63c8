# Alert rules for Prometheus. List this file under `rule_files`; alerts_test.yml has its tests.
#
# `critical`: requests fail, or may fail with the next fault. `warning`: look at it within the working day.
# A node that Prometheus cannot reach has no metrics: add a rule on `up` for the job that reads them.
groups:
  - name: tidegate-configuration
    rules:
      # Each write causes a short lag, so a lag above 0 at every scrape can be normal. Not so a lag that is greater than
      # the number of recent changes. A frozen or cut-off node reports nothing itself, so its peers do.
      - alert: TidegateNodeBehind
        expr: |
          max without (instance) (
            tidegate_cluster_lag_revisions > ignoring (peer, peer_region, region) group_left ()
            clamp_min(tidegate_cluster_revision_number - tidegate_cluster_revision_number offset 1m, 0)
          )
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The node {{ $labels.peer }} lacks changes that are older than a minute"
          description: "It serves an old configuration, or is frozen. Run `tidegate cluster status`."

      - alert: TidegateConfigurationNotLive
        expr: |
          tidegate_revision_number{of="live"} < ignoring (of) tidegate_revision_number{of="known"} offset 1m
          and tidegate_revision_number{of="live"} < ignoring (of) tidegate_revision_number{of="known"}
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not serve its latest configuration"
          description: "The node cannot build it. Read its log."

      - alert: TidegateRolloutAborted
        expr: time() - max without (instance) (tidegate_rollout_last_abort_timestamp_seconds > 0) < 900
        labels: { severity: warning }
        annotations:
          summary: "A rollout was aborted in the last 15 minutes"
          description: "All clients get the old configuration. `tidegate rollout show NAME` has the reason."

      - alert: TidegateConfigurationReplaced
        expr: increase(tidegate_cluster_epochs_adopted_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has adopted the configuration of a restored or replaced database"
          description: "Confirmed changes may be undone. See docs/operate/restore.md."

  - name: tidegate-cluster
    rules:
      - alert: TidegateMembersMissing
        expr: max without (instance) (sum without (state) (tidegate_cluster_members{state=~"suspect|dead"})) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Members of the cluster that do not respond: {{ $value }}"
          description: "`tidegate cluster status` names them. Start them, or remove those that are gone for good."

      # The other codes have rules of their own.
      - alert: TidegateProblem
        expr: tidegate_cluster_problem{code!~"nodes_dead|database_unreachable|memory_low|node_full|volume_low"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports the problem {{ $labels.code }}"
          description: "`tidegate cluster status` on that node names the way out."

      # Each member reports these two problems of all others, so there is one alert for the cluster.
      - alert: TidegateMemoryLow
        expr: max without (instance) (tidegate_cluster_problem{code="memory_low"}) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A node is running out of memory, so new entities will be refused"
          description: "`tidegate cluster status` has the numbers. Give the nodes more memory, or delete entities."

      - alert: TidegateVolumeLow
        expr: max without (instance) (tidegate_cluster_problem{code="volume_low"}) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The volume of a node is running out of space"
          description: "`tidegate cluster status` has the numbers. Extend the volume, or free some space."

      - alert: TidegateConfigurationFull
        expr: max without (instance) (tidegate_configuration_bytes / tidegate_configuration_max_bytes) > 0.98
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The configuration takes {{ $value | humanizePercentage }} of the room on the smallest node"
          description: "At 100%, new consumers and credentials get 507. Give the nodes more memory, or delete entities."

      - alert: TidegateDatabaseUnreachable
        expr: kong_datastore_reachable == 0 and on (job, instance) tidegate_info
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach its database"
          description: "The node serves requests, but changes may fail. Its log has the cause."

      - alert: TidegateAdminApiExposed
        expr: tidegate_admin_exposed == 1
        labels: { severity: critical }
        annotations:
          summary: "Other machines can use the Admin API of {{ $labels.instance }} without a token"
          description: "Set admin_token, or let admin_listen have only loopback addresses."

  # The first two rules need the plugin `prometheus` with `config.status_code_metrics` turned on, globally or on the
  # services to watch. Without it, a node does not count requests by status. The others need no plugin.
  - name: tidegate-services
    rules:
      # The 502, 503 and 504 that the gateway sends itself belong to the next rule. The minimum of five errors keeps
      # single errors of a quiet service from alerting.
      - alert: TidegateRequestsFailing
        expr: |
          (
            sum by (job, service) (
              increase(kong_http_requests_total{source="service", code=~"5.."}[5m])
              or increase(kong_http_requests_total{source!="service", code=~"5..", code!~"502|503|504"}[5m])
            ) >= 5
          ) / sum by (job, service) (increase(kong_http_requests_total[5m])) > 0.05
          and on (job) tidegate_info
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to the service {{ $labels.service }} fail"
          description: "The service or a plugin responds with a 5xx status. See docs/operate/troubleshooting.md."

      # Also fires for a 503 that a plugin sends on purpose, such as a maintenance page.
      - alert: TidegateServiceUnavailable
        expr: |
          (
            sum by (job, service) (increase(kong_http_requests_total{source!="service", code=~"502|503|504"}[5m])) >= 5
          ) / sum by (job, service) (increase(kong_http_requests_total[5m])) > 0.05
          and on (job) tidegate_info
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The service {{ $labels.service }} is unavailable for {{ $value | humanizePercentage }} of its requests"
          description: "The gateway responds with 502, 503 or 504 in its place. See docs/operate/troubleshooting.md."

      # Fires without traffic, too. It covers upstreams with health checks, and Fly.io apps whose service has the tag
      # `locality`. An upstream without any address has no series, so only the rule above notices it.
      - alert: TidegateUpstreamUnavailable
        expr: count by (job, upstream) (max without (address) (tidegate_upstream_address_available) == 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Nodes that have no healthy address for the upstream {{ $labels.upstream }}: {{ $value }}"
          description: "Check that the app runs and passes its health checks. See docs/operate/troubleshooting.md."

      - alert: TidegateRequestsShed
        expr: increase(tidegate_requests_shed_total[2m]) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects requests with 503 at its limit for {{ $labels.limit }}"
          description: "A service is too slow, or the node is too small. See docs/operate/troubleshooting.md."

      # A node that also sheds requests has the alert above.
      - alert: TidegateNodeFull
        expr: |
          tidegate_cluster_problem{code="node_full"} == 1
          unless on (job, instance) increase(tidegate_requests_shed_total[2m]) > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is full, and closes connections or leaves new ones waiting"
          description: "`tidegate cluster status` on that node names the resource. Add nodes, or use larger ones."

  - name: tidegate-traffic
    rules:
      - alert: TidegateLimitsDegraded
        expr: tidegate_limits_degraded == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The rate limits of {{ $labels.instance }} lack the counts of some nodes"
          description: "They use estimates, so clients may get more or less than their limit."

      # Evictions alone are normal: the counts of idle clients are stored. Lost counts cause the problem `counters_full`.
      - alert: TidegateCountersFull
        expr: increase(tidegate_limits_sketched_total[10m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The table of counters of {{ $labels.instance }} is full"
          description: "Give the node more memory. If you have set limit_counters_max, increase it."

      - alert: TidegateCertificateOrdersFail
        expr: max without (instance) (tidegate_acme_failures) > 2
        labels: { severity: warning }
        annotations:
          summary: "Orders of a certificate for {{ $labels.domain }} fail"
          description: "GET /acme/names has the reason."

      - alert: TidegateCertificateExpires
        expr: min without (instance) (tidegate_acme_certificate_expiry_timestamp_seconds > 0) - time() < 86400
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The certificate for {{ $labels.domain }} expires within a day"
          description: "GET /acme/names says why it was not renewed."

      - alert: TidegateLogLinesDropped
        expr: increase(tidegate_admin_log_lines_dropped_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops lines of its logs"
          description: "The reader of a log is too slow."

      - alert: TidegatePluginEntriesDropped
        expr: increase(tidegate_plugin_entries_total{result="dropped"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The plugin {{ $labels.plugin }} on {{ $labels.instance }} drops entries"
          description: "Its receiver is too slow, or does not respond."
