# Prometheus alerts for replicas, proxies and etcd frontends. docs/operate/monitoring.md says how to respond to each.
# Severity critical needs immediate action; warning needs action within a day.
groups:
  - name: prime
    rules:
      - alert: PrimeDown
        expr: up{job="prime"} == 0 or prime_answering == 0 or prime_state{state="crashed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or not responding"
          runbook: docs/operate/monitoring.md#primedown
      - alert: PrimeNoQuorum
        expr: prime_connected_replicas < prime_quorum_replicas unless on(instance) prime_state{state="waiting"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum: it is connected to {{ $value }} replicas, including itself"
          runbook: docs/operate/monitoring.md#primenoquorum
      - alert: PrimeUnhealthy
        expr: prime_health{condition="unhealthy"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a local fault; /readyz names it"
          runbook: docs/operate/monitoring.md#primeunhealthy
      - alert: PrimeStalled
        expr: prime_health{condition="stalled"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no local fault, but cannot get updates ordered"
          runbook: docs/operate/monitoring.md#primestalled
      - alert: PrimeExcluded
        expr: prime_excluded == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is excluded: the other replicas refuse to order its updates"
          runbook: docs/operate/monitoring.md#primeexcluded
      - alert: PrimePeerConvicted
        expr: prime_peer_convicted == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has proof that {{ $labels.peer }} is faulty"
          runbook: docs/operate/monitoring.md#primepeerconvicted
      - alert: PrimePeerDisconnected
        expr: prime_peer_connected == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not connected to {{ $labels.peer }}"
          runbook: docs/operate/monitoring.md#primepeerdisconnected
      - alert: PrimeNotReady
        expr: prime_ready == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready; /readyz lists the reasons"
          runbook: docs/operate/monitoring.md#primenotready
      - alert: PrimeStatesDiffer
        expr: prime_states_differ > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees different application states; the groups that agree: {{ $labels.groups }}"
          runbook: docs/operate/monitoring.md#primestatesdiffer
      - alert: PrimeDatabaseFailed
        expr: prime_trouble{trouble=~"database-migration|database-advance"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs without a migration or its scheduled work: {{ $labels.trouble }}"
          runbook: docs/operate/monitoring.md#primedatabasefailed
      - alert: PrimeTrouble
        expr: prime_trouble{trouble!~"overloaded|states-differ|database-migration|database-advance"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports the health warning {{ $labels.trouble }}"
          runbook: docs/operate/monitoring.md#primetrouble
      - alert: PrimeUpdatesSlow
        expr: >-
          rate(prime_call_duration_seconds_sum[10m])
          / rate(prime_call_duration_seconds_count[10m]) > 1.1 * prime_update_bound_seconds
          or prime_admission_wait_seconds > 1.1 * prime_update_bound_seconds
          or rate(prime_update_duration_seconds_sum[10m])
          / rate(prime_update_duration_seconds_count[10m]) > prime_update_bound_seconds
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            update latency at {{ $labels.instance }} is {{ $value | humanizeDuration }}, above the latency
            bound
          runbook: docs/operate/monitoring.md#primeupdatesslow
      - alert: PrimeBehind
        expr: prime_behind_ordinals > prime_behind_limit_ordinals
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} ordinals behind and is not catching up"
          runbook: docs/operate/monitoring.md#primebehind

      - alert: PrimeLogGrows
        expr: prime_log_size_bytes / prime_log_limit_bytes > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            the write-ahead log of {{ $labels.instance }} has reached {{ $value | humanizePercentage }} of
            storage.max_bytes
          runbook: docs/operate/monitoring.md#primeloggrows
      - alert: PrimeLogNearlyFull
        expr: prime_log_size_bytes / prime_log_limit_bytes > 0.8
        labels: {severity: critical}
        annotations:
          summary: >-
            the write-ahead log of {{ $labels.instance }} has reached {{ $value | humanizePercentage }} of
            storage.max_bytes; the replica stops when it is full
          runbook: docs/operate/monitoring.md#primelognearlyfull
      - alert: PrimeCheckpointOld
        expr: time() - prime_checkpoint_stable_timestamp_seconds > 2.5 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the last stable checkpoint of {{ $labels.instance }} is {{ $value | humanizeDuration }} old"
          runbook: docs/operate/monitoring.md#primecheckpointold
      - alert: PrimeCheckpointsSkipped
        expr: increase(prime_checkpoints_skipped_total[3h]) > increase(prime_checkpoints_made_total[3h])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} skipped more checkpoints than it created in the last three hours"
          runbook: docs/operate/monitoring.md#primecheckpointsskipped
      - alert: PrimeDiskSlow
        expr: >-
          rate(prime_log_commit_duration_seconds_sum[10m])
          / rate(prime_log_commit_duration_seconds_count[10m]) > 0.02
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "write-ahead log commits at {{ $labels.instance }} take {{ $value | humanizeDuration }} on average"
          runbook: docs/operate/monitoring.md#primediskslow

      - alert: PrimeLeadersReplaced
        expr: increase(prime_view_changes_total[1h]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} view changes in the last hour"
          runbook: docs/operate/monitoring.md#primeleadersreplaced
      - alert: PrimeClocksDiffer
        expr: abs(prime_peer_clock_lead_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            the clocks of {{ $labels.instance }} and {{ $labels.peer }} differ by {{ $value | humanizeDuration }}
          runbook: docs/operate/monitoring.md#primeclocksdiffer
      - alert: PrimeMemoryHigh
        # Releases up to 1.5 export only the resident memory, which includes mapped files.
        expr: (prime_memory_used_bytes or process_resident_memory_bytes) / prime_memory_limit_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          runbook: docs/operate/monitoring.md#primememoryhigh
      - alert: PrimeConnectionsHigh
        expr: >-
          prime_connections / prime_connections_limit > 0.8
          or increase(prime_connections_refused_total[3m]) > 0
          or prime_etcd_connections / prime_etcd_connections_limit > 0.8
          or prime_proxy_connections / prime_proxy_connections_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections, or is near its limit {{ $labels.kind }}"
          runbook: docs/operate/monitoring.md#primeconnectionshigh

      - alert: PrimeOverloaded
        expr: max without (bottleneck) (prime_admission_bottleneck) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "updates keep waiting for admission at {{ $labels.instance }}"
          # The bottleneck is no label of the alert, because each change would restart its five minutes.
          description: >-
            {{ range printf "prime_admission_wait_seconds{instance=%q}" $labels.instance | query -}}
            The oldest has waited {{ .Value | humanizeDuration }}.{{ end }}
            {{ range printf "prime_admission_bottleneck{instance=%q}" $labels.instance | query -}}
            Bottleneck: {{ .Labels.bottleneck }}.{{ end }}
          runbook: docs/operate/monitoring.md#primeoverloaded
      - alert: PrimeApplicationSlow
        # This counts slow calls, because many fast ones would hide them in a mean. A running call is in no bucket yet.
        expr: >-
          sum without (call) (rate(prime_application_call_seconds_count{call=~"deliver|query"}[5m]) - ignoring (le)
          rate(prime_application_call_seconds_bucket{le="1.073741824"}[5m])) > 0
          or max without (work) (prime_unfinished_work_seconds{work="call"}) > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "calls of the application at {{ $labels.instance }} keep taking more than a second"
          runbook: docs/operate/monitoring.md#primeapplicationslow
      - alert: PrimeApplicationBehind
        expr: prime_application_backlog_bytes / prime_application_backlog_limit_bytes > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            the application backlog of {{ $labels.instance }} has reached {{ $value | humanizePercentage }} of
            queues.deliver_bytes
          runbook: docs/operate/monitoring.md#primeapplicationbehind
      - alert: PrimeApplicationLost
        expr: prime_state{state=~"application-behind|application-failed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the application of {{ $labels.instance }} has failed or missed records, and returns no results"
          runbook: docs/operate/monitoring.md#primeapplicationlost

  - name: prime-etcd
    rules:
      - alert: PrimeEtcdFrontendDown
        expr: up{job="prime-etcd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "frontend {{ $labels.instance }} is down or not responding"
          runbook: docs/operate/monitoring.md#primeetcdfrontenddown
      - alert: PrimeEtcdNoQuorum
        expr: etcd_server_has_leader{job="prime-etcd"} == 0 and prime_etcd_serving == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "frontend {{ $labels.instance }} does not reach a quorum of replicas"
          runbook: docs/operate/monitoring.md#primeetcdnoquorum
      - alert: PrimeEtcdFrontendBehind
        expr: prime_etcd_serving == 0 or prime_etcd_known_ordinal - prime_etcd_applied_ordinal > 128
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "frontend {{ $labels.instance }} has not caught up with the replicas"
          runbook: docs/operate/monitoring.md#primeetcdfrontendbehind
      - alert: PrimeEtcdRequestsFailing
        expr: >-
          sum by (job, instance) (rate(grpc_server_handled_total{job="prime-etcd", grpc_type="unary",
          grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{job="prime-etcd", grpc_type="unary"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to frontend {{ $labels.instance }} fail"
          runbook: docs/operate/monitoring.md#primeetcdrequestsfailing
      - alert: PrimeEtcdQuotaHigh
        expr: prime_etcd_stored_bytes / etcd_server_quota_backend_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the store at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota"
          runbook: docs/operate/monitoring.md#primeetcdquotahigh
      - alert: PrimeEtcdAlarm
        expr: etcd_debugging_server_alarms{job="prime-etcd"} == 1
        labels: {severity: critical}
        annotations:
          summary: "the store at {{ $labels.instance }} has the alarm {{ $labels.alarm_type }}, and refuses writes"
          runbook: docs/operate/monitoring.md#primeetcdalarm
      - alert: PrimeEtcdByzantineReplica
        expr: prime_etcd_liar == 1
        labels: {severity: critical}
        annotations:
          summary: "replica {{ $labels.replica }} sent false records to frontend {{ $labels.instance }}"
          runbook: docs/operate/monitoring.md#primeetcdbyzantinereplica
      - alert: PrimeEtcdCertificateExpiring
        expr: prime_etcd_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the TLS certificate of frontend {{ $labels.instance }} has less than 14 days left"
          runbook: docs/operate/monitoring.md#primeetcdcertificateexpiring
  - name: prime-classic
    rules:
      - alert: PrimeClassicApplicationDown
        expr: prime_classic_application_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the application at {{ $labels.instance }} is not running, or has no state"
          runbook: docs/operate/monitoring.md#primeclassicapplicationdown
      - alert: PrimeClassicSystemReset
        # After a restart of everything, the counter can be back at its old value before the next scrape.
        expr: >-
          increase(prime_classic_resets_total[10m]) > 0
          or (prime_classic_resets_total > 0 and time() - process_start_time_seconds < 600)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that all applications were reset"
          runbook: docs/operate/monitoring.md#primeclassicsystemreset
      - alert: PrimeClassicUpdatesDropped
        expr: rate(prime_classic_dropped_total{reason!~"old|ordered"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps dropping updates: {{ $labels.reason }}"
          runbook: docs/operate/monitoring.md#primeclassicupdatesdropped
  - name: prime-proxy
    rules:
      - alert: PrimeProxyDown
        expr: up{job="prime-proxy"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "proxy {{ $labels.instance }} is down or not responding"
          runbook: docs/operate/monitoring.md#primeproxydown
      - alert: PrimeProxyNotReady
        expr: prime_proxy_ready == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "proxy {{ $labels.instance }} cannot get results from the cluster; /readyz names the cause"
          runbook: docs/operate/monitoring.md#primeproxynotready
