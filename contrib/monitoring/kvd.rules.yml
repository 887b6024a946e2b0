# Prometheus alerts for members and gateways that are scraped by a job named kvd. Each runbook_url is a path in
# the kv repository; docs/operate/alerts.md shows how to make them absolute.

groups:
  - name: kvd
    rules:
      - alert: KvdDown
        expr: up{job="kvd"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "kvd is down"
          description: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: "docs/operate/alerts.md#kvddown"

      - alert: KvdRestarts
        # The one-hour window catches a member that is OOM-killed every few minutes and returns before KvdDown fires.
        expr: changes(process_start_time_seconds{job="kvd"}[1h]) > 3
        labels: { severity: warning }
        annotations:
          summary: "kvd is restarting repeatedly"
          description: "{{ $labels.instance }} restarted {{ $value }} times in the last hour."
          runbook_url: "docs/operate/alerts.md#kvdrestarts"

      - alert: KvdNoLeader
        expr: etcd_server_has_leader{job="kvd"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Member has no leader"
          description: "{{ $labels.instance }} has no leader and cannot accept writes."
          runbook_url: "docs/operate/alerts.md#kvdnoleader"

      - alert: KvdWritesFail
        expr: increase(etcd_server_proposals_failed_total{job="kvd"}[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Writes are failing"
          description: "Writes on {{ $labels.instance }} failed or timed out in the last 5 minutes."
          runbook_url: "docs/operate/alerts.md#kvdwritesfail"

      - alert: KvdMemberUnreachable
        # Ignores etcd 3 members, which report a removed peer as inactive until they restart.
        expr: etcd_network_active_peers{job="kvd"} == 0 and on (job, instance) kv_build_info{job="kvd"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Peer is unreachable"
          description: "{{ $labels.instance }} cannot reach member {{ $labels.Remote }}."
          runbook_url: "docs/operate/alerts.md#kvdmemberunreachable"

      - alert: KvdLeaderChanges
        # Subtracts restarts, which can each cause a leader change, so that a rolling upgrade does not fire the alert.
        expr: >
          increase(etcd_server_leader_changes_seen_total{job="kvd"}[15m])
          - scalar(sum(changes(process_start_time_seconds{job="kvd"}[15m])) or vector(0)) > 3
        labels: { severity: warning }
        annotations:
          summary: "Leader changes are frequent"
          description: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes, not counting restarts."
          runbook_url: "docs/operate/alerts.md#kvdleaderchanges"

      - alert: KvdSlowDisk
        # A hung fsync does not appear in the histogram until it returns.
        expr: >
          histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="kvd"}[5m])) > 0.1
          or kv_log_disk_wait_seconds{job="kvd"} > 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "WAL fsyncs are slow"
          description: "WAL fsyncs on {{ $labels.instance }} take up to {{ $value | humanizeDuration }}."
          runbook_url: "docs/operate/alerts.md#kvdslowdisk"

      - alert: KvdApplyBehind
        expr: >
          etcd_server_proposals_committed_total{job="kvd"} - etcd_server_proposals_applied_total{job="kvd"} > 5000
          or kv_peer_entries_behind{job="kvd"} > 5000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Member is lagging"
          description: "{{ with $labels.To }}Member {{ . }}{{ else }}{{ $labels.instance }}{{ end }} is {{ $value | humanize }} entries behind."
          runbook_url: "docs/operate/alerts.md#kvdapplybehind"

      - alert: KvdDiskFull
        expr: kv_disk_free_bytes{job="kvd"} < 500e6 + kv_snapshots_size_bytes{job="kvd"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Disk is nearly full"
          description: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free for its WAL or snapshots, and exits if the disk fills up."
          runbook_url: "docs/operate/alerts.md#kvddiskfull"

      - alert: KvdMemoryBudget
        # The history and the raft log stay within their limits by themselves. Only keys can fill up.
        expr: kv_memory_used_bytes{job="kvd",area="keys"} / kv_memory_budget_bytes{job="kvd",area="keys"} > 0.8
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Memory budget is nearly used up"
          description: "Keys use {{ $value | humanizePercentage }} of the memory budget on {{ $labels.instance }}. Writes are rejected at 100%."
          runbook_url: "docs/operate/alerts.md#kvdmemorybudget"

      - alert: KvdWritesRejected
        # A large value can be rejected while the keys use far less than the budget.
        expr: increase(kv_memory_rejected_writes_total{job="kvd"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Writes exceed the memory budget"
          description: "{{ $labels.instance }} rejected writes in the last 10 minutes because they exceed the memory budget."
          runbook_url: "docs/operate/alerts.md#kvdwritesrejected"

      - alert: KvdLeaseLimit
        expr: max without (instance) (kv_leases{job="kvd"} / kv_leases_limit{job="kvd"}) >= 0.8
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Lease limit is nearly reached"
          description: "{{ $value | humanizePercentage }} of the cluster's leases are in use. Grants are rejected at 100%."
          runbook_url: "docs/operate/alerts.md#kvdleaselimit"

      - alert: KvdQuota
        # The second term covers lease quotas, whose users the metrics do not name. The third covers 1.1.0, which
        # names nothing and reports the bytes in use as the ratio of a quota of 0.
        expr: >
          max without (instance) (kv_quota_used_ratio{job="kvd"}) >= 0.8
          or max without (instance) (kv_quota_leases_max_used_ratio{job="kvd"}) >= 0.8
          or (
            clamp_max(max without (instance) (kv_quota_max_used_ratio{job="kvd"}), 1) >= 0.8
            unless ignoring (directory) max without (instance) (kv_quota_used_ratio{job="kvd"}) >= 0.8
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A quota is nearly used up"
          description: >-
            {{ $value | humanizePercentage }} of
            {{ with $labels.directory }}the quota of {{ printf "%q" . }} is in use.{{ else }}a quota is in use. kvctl quota list names it.{{ end }}
          runbook_url: "docs/operate/alerts.md#kvdquota"

      - alert: KvdRequestsFail
        # Omits 501, with which clients detect features, and health checks, which have their own alerts.
        expr: >
          sum without (code) (rate(kv_http_requests_total{job="kvd", code=~"50[03]", route!~"/health|probe"}[5m]))
          / sum without (code) (rate(kv_http_requests_total{job="kvd"}[5m])) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Requests are failing"
          description: "{{ $value | humanizePercentage }} of the requests to {{ $labels.route }} on {{ $labels.instance }} fail."
          runbook_url: "docs/operate/alerts.md#kvdrequestsfail"

      - alert: KvdHeapFull
        # Covers gateways, older members, and memory outside the budget, such as connections.
        # Older members report only the heap limit, which includes the young generation.
        expr: >
          nodejs_heap_size_used_bytes{job="kvd"}
          / (kv_heap_room_bytes{job="kvd"} or kv_heap_limit_bytes{job="kvd"} - 96 * 1024 * 1024) > 0.8
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Heap is nearly full"
          description: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its heap, and aborts if the heap fills up."
          runbook_url: "docs/operate/alerts.md#kvdheapfull"

      - alert: KvdFileDescriptors
        # With a small heap, the connection limit is lower than the file descriptor limit.
        expr: >
          process_open_fds{job="kvd"} / process_max_fds{job="kvd"} > 0.8
          or kv_client_connections{job="kvd"} / kv_client_connections_max{job="kvd"} > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Connection limit is nearly reached"
          description: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors or client connections."
          runbook_url: "docs/operate/alerts.md#kvdfiledescriptors"

      - alert: KvdClocksDiffer
        expr: abs(kv_peer_clock_difference_seconds{job="kvd"}) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Clock skew between members"
          description: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ by {{ $value | humanizeDuration }}."
          runbook_url: "docs/operate/alerts.md#kvdclocksdiffer"

      - alert: KvdCertificateExpires
        # Scrapes fail once the certificate expires, so last_over_time keeps the alert firing for a day.
        expr: last_over_time(kv_certificate_expiry_timestamp_seconds{job="kvd"}[1d]) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "Certificate expires soon"
          description: "The {{ $labels.kind }} certificate of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}."
          runbook_url: "docs/operate/alerts.md#kvdcertificateexpires"

      - alert: KvdBackupStale
        # The time is replicated, so every member reports it. 0 means that the cluster has never had a backup over HTTP.
        expr: time() - max without (instance) (kv_backup_last_success_timestamp_seconds{job="kvd"}) > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Backup is stale"
          description: "No backup has succeeded in the last 26 hours."
          runbook_url: "docs/operate/alerts.md#kvdbackupstale"

      - alert: KvdIndexFell
        # Only the leader counts, because a replaced member starts at 0. The offset allows for uneven scrape times.
        expr: >
          max without (instance) (etcd_server_proposals_committed_total{job="kvd"} and etcd_server_is_leader{job="kvd"} == 1)
          < max without (instance) (max_over_time(etcd_server_proposals_committed_total{job="kvd"}[1d] offset 2m))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Cluster has lost data"
          description: "The leader's commit index fell to {{ $value | humanize }}, so the cluster started empty or from older data."
          runbook_url: "docs/operate/alerts.md#kvdindexfell"

      - alert: KvdAuthDisabled
        expr: >
          max without (instance) (kv_auth_enabled{job="kvd"} and etcd_server_is_leader{job="kvd"} == 1)
          < max without (instance) (max_over_time(kv_auth_enabled{job="kvd"}[1d]))
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Authentication was turned off"
          description: "Authentication was on within the last day, and now every client has full access."
          runbook_url: "docs/operate/alerts.md#kvdauthdisabled"

      - alert: KvdStateMismatch
        expr: max without (instance) (kv_state_mismatch{job="kvd"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "Members have different state"
          description: "The members' state hashes differ at the same raft index."
          runbook_url: "docs/operate/alerts.md#kvdstatemismatch"

      - alert: KvdAuditRecordsDropped
        expr: increase(kv_audit_records_dropped_total{job="kvd"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "Audit log is incomplete"
          description: "{{ $labels.instance }} dropped audit records in the last 10 minutes."
          runbook_url: "docs/operate/alerts.md#kvdauditrecordsdropped"

      - alert: KvdGatewayUnhealthy
        expr: kv_gateway_healthy{job="kvd"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Gateway is unhealthy"
          description: "Gateway {{ $labels.instance }} has no working connection to etcd."
          runbook_url: "docs/operate/alerts.md#kvdgatewayunhealthy"

      - alert: KvdGatewayRefuses
        # The gateway stays healthy if etcd is over its quota or denies writes, so this checks the failure rate.
        expr: >
          sum without (method, code) (rate(etcd_http_failed_total{job="kvd", method=~"PUT|POST|DELETE", code=~"5.."}[5m]))
          / sum without (method, code) (rate(etcd_http_received_total{job="kvd", method=~"PUT|POST|DELETE"}[5m])) > 0.1
          and kv_gateway_healthy{job="kvd"} == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Writes through the gateway are failing"
          description: "{{ $value | humanizePercentage }} of the writes through gateway {{ $labels.instance }} fail."
          runbook_url: "docs/operate/alerts.md#kvdgatewayrefuses"
