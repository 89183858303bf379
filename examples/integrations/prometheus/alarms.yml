# Alerts on the metrics of `logdrive metrics`, and of sidecars and receivers with `--metrics`.
#
# Test them with: promtool test rules examples/integrations/prometheus/alarms_test.yml
groups:
  - name: logdrive
    rules:
      # increase() needs an earlier sample, which a service's first run and a failed scrape lack.
      # The rules for losses therefore also fire for a counter that appears above its last value.
      - alert: LogRecordsLost
        expr: |
          increase(logdrive_records_dropped_total[5m]) > 0
          or logdrive_records_dropped_total > 0
            unless logdrive_records_dropped_total
              <= last_over_time(logdrive_records_dropped_total[1d] offset 5m)
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} lost records: {{ $labels.reason }}"
      - alert: LogRecordsDamaged
        expr: |
          increase(logdrive_records_damaged_total[5m]) > 0
          or logdrive_records_damaged_total > 0
            unless logdrive_records_damaged_total
              <= last_over_time(logdrive_records_damaged_total[1d] offset 5m)
        annotations:
          summary: "{{ $labels.instance }} lost records to corruption; check its disk"
      - alert: LogRecordsLostFromMemory
        expr: |
          increase(logdrive_records_lost_total{cause=~"lost_at_close|ring_truncated"}[5m]) > 0
          or logdrive_records_lost_total{cause=~"lost_at_close|ring_truncated"} > 0
            unless logdrive_records_lost_total
              <= last_over_time(logdrive_records_lost_total[1d] offset 5m)
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} lost records: {{ $labels.cause }}"
      - alert: LogFileLost
        expr: |
          increase(logdrive_files_lost_total[5m]) > 0
          or logdrive_files_lost_total > 0
            unless logdrive_files_lost_total
              <= last_over_time(logdrive_files_lost_total[1d] offset 5m)
        annotations:
          summary: "{{ $labels.instance }} could not read a log file to its end"
      - alert: LogFilesPossiblyUnread
        expr: |
          increase(logdrive_files_possibly_unread_total[5m]) > 0
          or logdrive_files_possibly_unread_total > 0
            unless logdrive_files_possibly_unread_total
              <= last_over_time(logdrive_files_possibly_unread_total[1d] offset 5m)
        annotations:
          summary: "{{ $labels.instance }} may have missed files while it was away; see its log"
      - alert: LogRecordsRefused
        expr: |
          increase(logdrive_records_refused_total[5m]) > 0
          or logdrive_records_refused_total > 0
            unless logdrive_records_refused_total
              <= last_over_time(logdrive_records_refused_total[1d] offset 5m)
        annotations:
          summary: "{{ $labels.instance }} is refusing records: {{ $labels.reason }}"
      - alert: LogReceiversAway
        expr: sum by (instance, name, destination) (logdrive_receiver_up) == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} reaches no receiver; its records wait in the spool"
      - alert: LogReceiverDown
        expr: max by (address) (logdrive_receiver_up) == 0
        for: 5m
        annotations:
          summary: "no client can deliver to {{ $labels.address }}"
      - alert: LogReceiverNotReady
        expr: logdrive_ready == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot take records; see its /ready"
      - alert: LogDeliveryDegraded
        expr: logdrive_problem{kind="degraded"} == 1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} is degraded; see its status page"
      - alert: LogQueueBlocked
        expr: logdrive_queue_blocked_seconds > 60
        annotations:
          summary: "{{ $labels.instance }} cannot deliver to {{ $labels.topic }}: {{ $labels.cause }}"
      - alert: LogDeliveryStopped
        expr: logdrive_problem{kind=~"silent|offline|errors|stalled"} == 1
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} is in state {{ $labels.kind }}; see its status page"
      - alert: LogSourceDown
        expr: logdrive_source_up == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} cannot collect from {{ $labels.source }}"
      - alert: LogPodsNotWatched
        expr: logdrive_kubernetes_up == 0
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} cannot watch pods, so new ones get no metadata or opt-out"
      - alert: LogRecordsLate
        expr: logdrive_oldest_record_age_seconds > 300
        for: 5m
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} is more than 5 minutes behind"
      - alert: LogRecordsLeft
        expr: logdrive_left_records > 0
        for: 15m
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} exited and left waiting records"
      - alert: LogSpoolNearlyFull
        expr: |
          logdrive_spool_bytes > 0.8 * logdrive_spool_limit_bytes
          or max without (kind) (logdrive_problem{kind="full"}) == 1
        for: 1m
        annotations:
          summary: "{{ $labels.name }} on {{ $labels.instance }} has a spool that is over 80 % full"
      - alert: LogReceiverDiskFull
        expr: logdrive_disk_free_bytes < 0.05 * logdrive_disk_size_bytes
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} has less than 5 % of its disk free"
      - alert: LogSpoolFills
        expr: deriv(logdrive_spool_bytes[10m]) > 0 and logdrive_spool_records > 0
        for: 30m
        annotations:
          summary: "{{ $labels.instance }} has a growing backlog"
      - alert: LogDiskRefused
        expr: logdrive_spool_in_memory == 1 or increase(logdrive_storage_errors_total[5m]) > 0
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"
      - alert: LogFiguresMissing
        expr: up{job="logdrive"} == 0 or up{app_kubernetes_io_name="logdrive"} == 0
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
      - alert: LogIncomplete
        expr: logdrive_verify_lost_records > 0
        for: 5m
        annotations:
          summary: "the log of {{ $labels.name }} lacks records: {{ $labels.reason }}"
      - alert: LogRunSilent
        expr: logdrive_verify_silent_runs > 0 or logdrive_verify_still_silent_runs > 0
        for: 5m
        annotations:
          summary: "a run of {{ $labels.name }} fell silent, so its last records may be lost"
      - alert: LogNotVerified
        expr: time() - logdrive_verify_checked_timestamp_seconds > 1800 or logdrive_verify_damaged_places > 0
        annotations:
          summary: "{{ $labels.instance }} cannot verify the log; see its status page"
      - alert: LogSidecarPaused
        expr: logdrive_verify_pauses > 0
        for: 5m
        annotations:
          summary: "{{ $labels.name }} may not have read all lines; the verifier names the hosts"
      # A process that exits waits for 2 s.
      - alert: LogReceiversWereDown
        expr: logdrive_verify_downtime_seconds > 2
        annotations:
          summary: "all receivers were down, so a job of that time may have left no trace"
      # Longer than a receiver's restart in a rolling upgrade.
      - alert: LogStoreNotRead
        expr: logdrive_verify_source_up == 0
        for: 10m
        annotations:
          summary: "{{ $labels.source }} does not answer the verifier"
      - alert: LogTailsUnknown
        expr: logdrive_verify_unknown_tails > 0
        for: 2h
        annotations:
          summary: "idle and cut-off runs look alike to {{ $labels.instance }}; set watermarks.topic"
      # The last two rules need an earlier series, and ignore `instance`, which changes with a pod.
      - alert: LogVerifierAbsent
        expr: |
          group by (job, namespace) (last_over_time(logdrive_verify_checked_timestamp_seconds[1d]))
          unless group by (job, namespace) (logdrive_verify_checked_timestamp_seconds)
        for: 15m
        annotations:
          summary: "the verifier's metrics have vanished"
      # One name may vanish because its job has ended. For a service that must always run, add a
      # rule such as absent(logdrive_verify_runs{name="shop"}).
      - alert: LogRunsAbsent
        expr: |
          group by (job, namespace) (last_over_time(logdrive_verify_runs[1d]))
          and group by (job, namespace) (logdrive_verify_checked_timestamp_seconds)
          unless group by (job, namespace) (logdrive_verify_runs)
        for: 15m
        annotations:
          summary: "the verifier finds no run at all, so every client may be cut off"
