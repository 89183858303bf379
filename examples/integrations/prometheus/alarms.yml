# Alerts on the metrics of `logdrive metrics`, and of sidecars and receivers with `--metrics`.
#
# Begin with the five that are marked "start here". They need only `logdrive metrics`.
#
# Page for the severity `critical`. Each `runbook_url` is a path in the manual, which is installed in
# PREFIX/share/doc/logdrive. Put the address of your copy before it.
#
# Test them with: promtool test rules examples/integrations/prometheus/alarms_test.yml
groups:
  - name: logdrive
    rules:
      # increase() needs an earlier sample, which a service's first run and a failed scrape lack.
      # The rules for losses therefore also fire for a counter that appears above its last value.
      - alert: LogRecordsLost  # start here
        expr: |
          increase(logdrive_records_dropped_total[5m]) > 0
          or logdrive_records_dropped_total > 0
            unless logdrive_records_dropped_total
              <= last_over_time(logdrive_records_dropped_total[1d] offset 5m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} lost records: {{ $labels.reason }}"
          runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - alert: LogRecordsDamaged
        expr: |
          increase(logdrive_records_damaged_total[5m]) > 0
          or logdrive_records_damaged_total > 0
            unless logdrive_records_damaged_total
              <= last_over_time(logdrive_records_damaged_total[1d] offset 5m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lost records to corruption; check its disk"
          runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - alert: LogRecordsLostFromMemory
        expr: |
          increase(logdrive_records_lost_total{cause=~"lost_at_close|ring_truncated"}[5m]) > 0
          or logdrive_records_lost_total{cause=~"lost_at_close|ring_truncated"} > 0
            unless logdrive_records_lost_total
              <= last_over_time(logdrive_records_lost_total[1d] offset 5m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} lost records: {{ $labels.cause }}"
          runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - alert: LogFileLost
        expr: |
          increase(logdrive_files_lost_total[5m]) > 0
          or logdrive_files_lost_total > 0
            unless logdrive_files_lost_total
              <= last_over_time(logdrive_files_lost_total[1d] offset 5m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} could not read a log file to its end"
          runbook_url: docs/sidecar.md#lines-that-the-sidecar-can-miss
      - alert: LogFilesPossiblyUnread
        expr: |
          increase(logdrive_files_possibly_unread_total[5m]) > 0
          or logdrive_files_possibly_unread_total > 0
            unless logdrive_files_possibly_unread_total
              <= last_over_time(logdrive_files_possibly_unread_total[1d] offset 5m)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may have missed files while it was away; see its log"
          runbook_url: docs/sidecar.md#while-the-sidecar-is-stopped
      - alert: LogRecordsRefused  # start here
        expr: |
          increase(logdrive_records_refused_total[5m]) > 0
          or logdrive_records_refused_total > 0
            unless logdrive_records_refused_total
              <= last_over_time(logdrive_records_refused_total[1d] offset 5m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is refusing records: {{ $labels.reason }}"
          runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - alert: LogReceiversAway
        expr: sum by (instance, name, destination) (logdrive_receiver_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches no receiver; its records wait in the spool"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogReceiverDown
        expr: max by (address) (logdrive_receiver_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "no client can deliver to {{ $labels.address }}"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogReceiverNotReady
        expr: logdrive_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot take records; see its /ready"
          runbook_url: docs/monitoring.md#health-checks
      - alert: LogDeliveryDegraded
        expr: logdrive_problem{kind="degraded"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is degraded; see its status page"
          runbook_url: docs/monitoring.md#problems
      - alert: LogQueueBlocked
        expr: logdrive_queue_blocked_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot deliver to {{ $labels.topic }}: {{ $labels.cause }}"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogDeliveryStopped  # start here
        expr: logdrive_problem{kind=~"silent|offline|errors|stalled"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is in state {{ $labels.kind }}; see its status page"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogSourceDown
        expr: logdrive_source_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot collect from {{ $labels.source }}"
          runbook_url: docs/monitoring.md#health-checks
      - alert: LogPodsNotWatched
        expr: logdrive_kubernetes_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot watch pods, so the logs of new ones wait"
          runbook_url: docs/sidecar.md#pod-metadata
      - alert: LogRecordsLate
        expr: logdrive_oldest_record_age_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} is more than 5 minutes behind"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogRecordsLeft
        expr: logdrive_left_records > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} exited and left waiting records"
          runbook_url: docs/troubleshooting.md#a-service-has-died
      - alert: LogSpoolNearlyFull  # start here
        expr: |
          logdrive_spool_bytes > 0.8 * logdrive_spool_limit_bytes
          or max without (kind) (logdrive_problem{kind="full"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} has a spool that is over 80 % full"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogReceiverDiskFull
        expr: logdrive_disk_free_bytes < 0.05 * logdrive_disk_size_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has less than 5 % of its disk free"
          runbook_url: docs/receivers.md#retention-and-compression
      - alert: LogSpoolFills
        expr: deriv(logdrive_spool_bytes[10m]) > 0 and logdrive_spool_records > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a growing backlog"
          runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - alert: LogDiskRefused
        expr: |
          logdrive_spool_in_memory == 1
          or increase(logdrive_storage_errors_total[5m]) > 0
          or max without (kind) (logdrive_problem{kind="unsafe"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"
          runbook_url: docs/guarantees.md#storage-failures
      - alert: LogFiguresMissing  # start here
        expr: up{job="logdrive"} == 0 or up{app_kubernetes_io_name="logdrive"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          runbook_url: docs/monitoring.md#prometheus-and-the-status-page
      - alert: LogIncomplete
        expr: logdrive_verify_lost_records > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the log of {{ $labels.name }} lacks records: {{ $labels.reason }}"
          runbook_url: docs/troubleshooting.md#with-receivers
      - alert: LogRunSilent
        expr: logdrive_verify_silent_runs > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "a run of {{ $labels.name }} fell silent, so its last records may be lost"
          runbook_url: docs/monitoring.md#a-run-is-silent
      - alert: LogRunStillSilent
        expr: logdrive_verify_still_silent_runs > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a run of {{ $labels.name }} that fell silent earlier has not returned"
          runbook_url: docs/monitoring.md#a-run-is-silent
      - alert: LogNotVerified
        expr: time() - logdrive_verify_checked_timestamp_seconds > 1800 or logdrive_verify_damaged_places > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot verify the log; see its status page"
          runbook_url: docs/monitoring.md#is-the-log-complete
      - alert: LogSidecarPaused
        expr: logdrive_verify_pauses > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.name }} may not have read all lines; the verifier names the hosts"
          runbook_url: docs/sidecar.md#while-the-sidecar-is-stopped
      # A process that exits waits for 2 s.
      - alert: LogReceiversWereDown
        expr: logdrive_verify_downtime_seconds > 2
        labels: {severity: warning}
        annotations:
          summary: "no client was heard for a while, so a job of that time may have left no trace"
          runbook_url: docs/monitoring.md#there-was-an-outage
      # Longer than a receiver's restart in a rolling upgrade.
      - alert: LogStoreNotRead
        expr: logdrive_verify_source_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.source }} does not answer the verifier"
          runbook_url: docs/monitoring.md#is-the-log-complete
      - alert: LogTailsUnknown
        expr: logdrive_verify_unknown_tails > 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "idle and cut-off runs look alike to {{ $labels.instance }}; set watermarks.topic"
          runbook_url: docs/kafka.md#watermarks
      - alert: LogWatermarksExpired
        expr: logdrive_verify_watermarks_expired == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may overlook a hung run; keep watermarks.topic longer"
          runbook_url: docs/kafka.md#retention
      # The last three rules need an earlier series, and ignore `instance`, which changes with a pod.
      - alert: LogVerifierAbsent
        expr: |
          group by (job, namespace) (last_over_time(logdrive_verify_checked_timestamp_seconds[1d]))
          unless group by (job, namespace) (logdrive_verify_checked_timestamp_seconds)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the verifier's metrics have vanished"
          runbook_url: docs/monitoring.md#is-the-log-complete
      # Replace `shop|checkout` with the services that must always run. Leave out jobs.
      - alert: LogServiceNotRunning
        expr: |
          group by (job, namespace, name)
            (last_over_time(logdrive_verify_live_runs{name=~"shop|checkout"}[7d]))
          and on (job, namespace) logdrive_verify_checked_timestamp_seconds
          unless on (job, namespace, name) logdrive_verify_live_runs > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} has no live run; it is stopped or cannot deliver"
          runbook_url: docs/monitoring.md#a-service-has-no-run
      # A job that has ended keeps its series of live runs for a day, and so raises no alarm.
      - alert: LogRunsAbsent
        expr: |
          group by (job, namespace) (last_over_time(logdrive_verify_runs[20h]))
          and group by (job, namespace) (logdrive_verify_checked_timestamp_seconds)
          unless group by (job, namespace) (logdrive_verify_runs or logdrive_verify_live_runs)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the verifier finds no run at all, so every client may be cut off"
          runbook_url: docs/monitoring.md#a-service-has-no-run
