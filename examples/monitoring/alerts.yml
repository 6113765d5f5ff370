# Prometheus alerts for Prime replicas. docs/operate/monitoring.md explains each alert and how to respond.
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
        expr: prime_connected_replicas < prime_quorum_replicas
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no quorum: it is connected to {{ $value }} replicas, including itself"
          runbook: docs/operate/monitoring.md#primenoquorum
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
      - alert: PrimeTrouble
        expr: prime_trouble > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports the health warning {{ $labels.trouble }}"
          runbook: docs/operate/monitoring.md#primetrouble
      - alert: PrimeUpdatesSlow
        expr: >-
          rate(prime_update_duration_seconds_sum[10m])
          / rate(prime_update_duration_seconds_count[10m]) > prime_update_bound_seconds
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            mean update latency at {{ $labels.instance }} is {{ $value | humanizeDuration }}, above the latency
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
        expr: process_resident_memory_bytes / prime_memory_limit_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          runbook: docs/operate/monitoring.md#primememoryhigh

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
