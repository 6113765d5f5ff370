# Alerts for the replicas of Prime. docs/operate/monitoring.md says of each what it means, where its threshold comes
# from, and
# what to do.
# critical: an operator has to act now. warning: today.
groups:
  - name: prime
    rules:
      - alert: PrimeDown
        expr: up{job="prime"} == 0 or prime_answering == 0 or prime_state{state="crashed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is down or does not answer"
          runbook: docs/operate/monitoring.md#primedown
      - alert: PrimeNoQuorum
        expr: prime_connected_replicas < prime_quorum_replicas
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} is connected to {{ $value }} replicas, itself included, which is
            not enough to order anything
          runbook: docs/operate/monitoring.md#primenoquorum
      - alert: PrimeExcluded
        expr: prime_excluded == 1
        labels: {severity: critical}
        annotations:
          summary: "the others have proof that {{ $labels.instance }} is faulty, and take nothing from it"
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
          summary: "{{ $labels.instance }} is not in order; its /readyz says why"
          runbook: docs/operate/monitoring.md#primenotready
      - alert: PrimeTrouble
        expr: prime_trouble > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} goes on without something of its machine: {{ $labels.trouble }}"
          runbook: docs/operate/monitoring.md#primetrouble
      - alert: PrimeUpdatesSlow
        expr: >-
          rate(prime_update_duration_seconds_sum[10m])
          / rate(prime_update_duration_seconds_count[10m]) > prime_update_bound_seconds
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "updates of clients take {{ $labels.instance }} {{ $value | humanizeDuration }} on average"
          runbook: docs/operate/monitoring.md#primeupdatesslow
      - alert: PrimeBehind
        expr: prime_behind_ordinals > prime_behind_limit_ordinals
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} ordinals behind the others, and does not catch up"
          runbook: docs/operate/monitoring.md#primebehind

      - alert: PrimeLogGrows
        expr: prime_log_size_bytes / prime_log_limit_bytes > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            the log of {{ $labels.instance }} has reached {{ $value | humanizePercentage }} of
            storage.max_bytes
          runbook: docs/operate/monitoring.md#primeloggrows
      - alert: PrimeLogNearlyFull
        expr: prime_log_size_bytes / prime_log_limit_bytes > 0.8
        labels: {severity: critical}
        annotations:
          summary: >-
            the log of {{ $labels.instance }} has reached {{ $value | humanizePercentage }} of
            storage.max_bytes, at which the replica stops
          runbook: docs/operate/monitoring.md#primelognearlyfull
      - alert: PrimeCheckpointOld
        expr: time() - prime_checkpoint_stable_timestamp_seconds > 2.5 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen no checkpoint become stable for {{ $value | humanizeDuration }}"
          runbook: docs/operate/monitoring.md#primecheckpointold
      - alert: PrimeCheckpointsSkipped
        expr: increase(prime_checkpoints_skipped_total[3h]) > increase(prime_checkpoints_made_total[3h])
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has skipped more checkpoints than it made in three hours"
          runbook: docs/operate/monitoring.md#primecheckpointsskipped
      - alert: PrimeDiskSlow
        expr: >-
          rate(prime_log_commit_duration_seconds_sum[10m])
          / rate(prime_log_commit_duration_seconds_count[10m]) > 0.02
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            a commit of the log takes the disk of {{ $labels.instance }} {{ $value |
            humanizeDuration }} on average
          runbook: docs/operate/monitoring.md#primediskslow

      - alert: PrimeLeadersReplaced
        expr: increase(prime_view_changes_total[1h]) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has seen {{ $value | humanize }} leaders replaced within an hour"
          runbook: docs/operate/monitoring.md#primeleadersreplaced
      - alert: PrimeClocksDiffer
        expr: abs(prime_peer_clock_lead_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            the clocks of {{ $labels.instance }} and {{ $labels.peer }} differ by {{ $value |
            humanizeDuration }}
          runbook: docs/operate/monitoring.md#primeclocksdiffer
      - alert: PrimeMemoryHigh
        expr: process_resident_memory_bytes / prime_memory_limit_bytes > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} uses {{ $value | humanizePercentage }} of the memory that the
            system gives it
          runbook: docs/operate/monitoring.md#primememoryhigh

      - alert: PrimeApplicationBehind
        expr: prime_application_backlog_bytes / prime_application_backlog_limit_bytes > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            the application of {{ $labels.instance }} is behind by {{ $value | humanizePercentage }}
            of what may wait for it
          runbook: docs/operate/monitoring.md#primeapplicationbehind
      - alert: PrimeApplicationLost
        expr: prime_state{state=~"application-behind|application-failed"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the application of {{ $labels.instance }} has failed or missed records, and answers nobody"
          runbook: docs/operate/monitoring.md#primeapplicationlost
