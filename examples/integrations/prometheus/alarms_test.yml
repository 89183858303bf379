# An outage of ten minutes that costs records, and a quiet program beside it.
rule_files: [alarms.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - series: 'logdrive_receiver_up{instance="web1", name="shop", address="r1:9092"}'
        values: "1x5 0x10 1x20"
      - series: 'logdrive_records_dropped_total{instance="web1", name="shop", reason="quota"}'
        values: "0x10 7x25"
      - series: 'logdrive_records_damaged_total{instance="web1", name="shop"}'
        values: "0x10 2x25"
      - series: 'logdrive_receiver_up{instance="web2", name="shop", address="r1:9092"}'
        values: "1x35"
      - series: 'logdrive_spool_in_memory{instance="web2", name="shop"}'
        values: "0x35"
      - series: 'logdrive_oldest_record_age_seconds{instance="web1", name="shop"}'
        values: "0x5 60+60x10 0x20"
      - series: 'logdrive_spool_bytes{instance="web1", name="shop"}'
        values: "0x5 90x5 10x25"
      - series: 'logdrive_spool_limit_bytes{instance="web1", name="shop"}'
        values: "100x35"
      - series: 'logdrive_left_records{instance="web1", name="batch"}'
        values: "3x20 0x15"
      - series: 'logdrive_disk_free_bytes{instance="logs1"}'
        values: "10x20 4x15"
      - series: 'logdrive_disk_size_bytes{instance="logs1"}'
        values: "100x35"
      - series: 'logdrive_queue_blocked_seconds{instance="web3", topic="audit", cause="no leader"}'
        values: "10+60x35"
      - series: 'logdrive_problem{instance="web4", kind="stalled"}'
        values: "1x35"
      - series: 'logdrive_problem{instance="web5", kind="degraded"}'
        values: "1x35"
      - series: 'logdrive_receiver_up{instance="web2", name="shop", address="r2:9092"}'
        values: "0x35"
      - series: 'logdrive_problem{instance="relay1", kind="offline"}'
        values: "0x15 1x20"
      - series: 'logdrive_ready{instance="relay1"}'
        values: "1x15 0x20"
    alert_rule_test:
      - eval_time: 11m
        alertname: LogDeliveryDegraded
        exp_alerts:
          - exp_labels: {instance: web5, kind: degraded, severity: warning}
            exp_annotations:
              summary: "web5 is degraded; see its status page"
              runbook_url: docs/monitoring.md#problems
      - eval_time: 14m
        alertname: LogReceiverDown
        exp_alerts:
          - exp_labels: {address: "r2:9092", severity: warning}
            exp_annotations:
              summary: "no client can deliver to r2:9092"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 20m
        alertname: LogReceiverNotReady
        exp_alerts:
          - exp_labels: {instance: relay1, severity: warning}
            exp_annotations:
              summary: "relay1 cannot take records; see its /ready"
              runbook_url: docs/monitoring.md#health-checks
      - eval_time: 30m
        alertname: LogDeliveryStopped
        exp_alerts:
          - exp_labels: {instance: relay1, kind: offline, severity: critical}
            exp_annotations:
              summary: "relay1 is in state offline; see its status page"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
          - exp_labels: {instance: web4, kind: stalled, severity: critical}
            exp_annotations:
              summary: "web4 is in state stalled; see its status page"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 2m
        alertname: LogQueueBlocked
        exp_alerts:
          - exp_labels: {instance: web3, topic: audit, cause: no leader, severity: warning}
            exp_annotations:
              summary: "web3 cannot deliver to audit: no leader"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 11m
        alertname: LogDeliveryStopped
        exp_alerts:
          - exp_labels: {instance: web4, kind: stalled, severity: critical}
            exp_annotations:
              summary: "web4 is in state stalled; see its status page"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 10m
        alertname: LogRecordsLate
      - eval_time: 16m
        alertname: LogRecordsLate
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, severity: warning}
            exp_annotations:
              summary: "shop on web1 is more than 5 minutes behind"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 20m
        alertname: LogRecordsLate
      - eval_time: 8m
        alertname: LogSpoolNearlyFull
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, severity: critical}
            exp_annotations:
              summary: "shop on web1 has a spool that is over 80 % full"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 15m
        alertname: LogSpoolNearlyFull
      - eval_time: 17m
        alertname: LogRecordsLeft
        exp_alerts:
          - exp_labels: {instance: web1, name: batch, severity: warning}
            exp_annotations:
              summary: "batch on web1 exited and left waiting records"
              runbook_url: docs/troubleshooting.md#a-service-has-died
      - eval_time: 25m
        alertname: LogRecordsLeft
      - eval_time: 15m
        alertname: LogReceiverDiskFull
      - eval_time: 25m
        alertname: LogReceiverDiskFull
        exp_alerts:
          - exp_labels: {instance: logs1, severity: critical}
            exp_annotations:
              summary: "logs1 has less than 5 % of its disk free"
              runbook_url: docs/receivers.md#retention-and-compression
      - eval_time: 5m
        alertname: LogReceiversAway
      - eval_time: 8m
        alertname: LogReceiversAway
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, severity: warning}
            exp_annotations:
              summary: "web1 reaches no receiver; its records wait in the spool"
              runbook_url: docs/troubleshooting.md#records-are-not-arriving
      - eval_time: 20m
        alertname: LogReceiversAway
      - eval_time: 12m
        alertname: LogRecordsLost
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, reason: quota, severity: critical}
            exp_annotations:
              summary: "shop on web1 lost records: quota"
              runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - eval_time: 12m
        alertname: LogRecordsDamaged
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, severity: critical}
            exp_annotations:
              summary: "web1 lost records to corruption; check its disk"
              runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - eval_time: 30m
        alertname: LogRecordsLost
      - eval_time: 30m
        alertname: LogDiskRefused
  - interval: 1m
    input_series:
      - series: 'logdrive_spool_in_memory{instance="web1", name="shop"}'
        values: "0x5"
      - series: 'logdrive_problem{instance="web1", name="shop", kind="unsafe"}'
        values: "1x5"
    alert_rule_test:
      - eval_time: 2m
        alertname: LogDiskRefused
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, severity: critical}
            exp_annotations:
              summary: "web1 cannot write to its disk"
              runbook_url: docs/guarantees.md#storage-failures
  - interval: 1m
    input_series:
      - series: 'logdrive_verify_lost_records{instance="logs1", name="shop", reason="missing"}'
        values: "0 7 0 0 399x10 0x30"
      - series: 'logdrive_verify_silent_runs{instance="logs1", name="shop"}'
        values: "0x3 1x10 0x30"
      - series: 'logdrive_verify_checked_timestamp_seconds{instance="logs1"}'
        values: "0+60x5 300x40"
    alert_rule_test:
      - eval_time: 1m
        alertname: LogIncomplete
      - eval_time: 10m
        alertname: LogIncomplete
        exp_alerts:
          - exp_labels: {instance: logs1, name: shop, reason: missing, severity: critical}
            exp_annotations:
              summary: "the log of shop lacks records: missing"
              runbook_url: docs/troubleshooting.md#with-receivers
      - eval_time: 10m
        alertname: LogRunSilent
        exp_alerts:
          - exp_labels: {instance: logs1, name: shop, severity: critical}
            exp_annotations:
              summary: "a run of shop fell silent, so its last records may be lost"
              runbook_url: docs/monitoring.md#a-run-is-silent
      - eval_time: 20m
        alertname: LogRunSilent
      - eval_time: 30m
        alertname: LogNotVerified
      - eval_time: 40m
        alertname: LogNotVerified
        exp_alerts:
          - exp_labels: {instance: logs1, severity: warning}
            exp_annotations:
              summary: "logs1 cannot verify the log; see its status page"
              runbook_url: docs/monitoring.md#is-the-log-complete
  # A job loses records before its first scrape. Later, the scrapes fail for ten minutes.
  - interval: 1m
    input_series:
      - series: 'logdrive_records_dropped_total{instance="web1", name="job", reason="quota"}'
        values: "_x10 7x10 stale _x9 7x10"
      - series: 'logdrive_records_damaged_total{instance="web1", name="job"}'
        values: "_x10 7x10 stale _x9 7x10"
      - series: 'logdrive_records_lost_total{instance="web1", name="job", cause="lost_at_close"}'
        values: "_x10 7x10 stale _x9 7x10"
      - series: 'logdrive_records_refused_total{instance="web1", name="job", reason="spool_full"}'
        values: "_x10 7x10 stale _x9 7x10"
      - series: 'logdrive_files_lost_total{instance="web1", name="job"}'
        values: "_x10 7x10 stale _x9 7x10"
    alert_rule_test:
      - eval_time: 11m
        alertname: LogRecordsLost
        exp_alerts:
          - exp_labels: {instance: web1, name: job, reason: quota, severity: critical}
            exp_annotations:
              summary: "job on web1 lost records: quota"
              runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - eval_time: 33m
        alertname: LogRecordsLost
      - eval_time: 11m
        alertname: LogRecordsDamaged
        exp_alerts:
          - exp_labels: {instance: web1, name: job, severity: critical}
            exp_annotations:
              summary: "web1 lost records to corruption; check its disk"
              runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - eval_time: 33m
        alertname: LogRecordsDamaged
      - eval_time: 11m
        alertname: LogRecordsLostFromMemory
        exp_alerts:
          - exp_labels: {instance: web1, name: job, cause: lost_at_close, severity: critical}
            exp_annotations:
              summary: "job on web1 lost records: lost_at_close"
              runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - eval_time: 33m
        alertname: LogRecordsLostFromMemory
      - eval_time: 11m
        alertname: LogRecordsRefused
        exp_alerts:
          - exp_labels: {instance: web1, name: job, reason: spool_full, severity: critical}
            exp_annotations:
              summary: "web1 is refusing records: spool_full"
              runbook_url: docs/troubleshooting.md#records-are-refused-or-dropped
      - eval_time: 33m
        alertname: LogRecordsRefused
      - eval_time: 11m
        alertname: LogFileLost
        exp_alerts:
          - exp_labels: {instance: web1, name: job, severity: critical}
            exp_annotations:
              summary: "web1 could not read a log file to its end"
              runbook_url: docs/sidecar.md#lines-that-the-sidecar-can-miss
      - eval_time: 33m
        alertname: LogFileLost
  # A rolling upgrade, with a new verifier pod, and a job that ends.
  - interval: 1m
    input_series:
      - series: 'logdrive_verify_checked_timestamp_seconds{job="logdrive", instance="old"}'
        values: "0+60x10 stale"
      - series: 'logdrive_verify_checked_timestamp_seconds{job="logdrive", instance="new"}'
        values: "_x13 780+60x50"
      - series: 'logdrive_verify_runs{job="logdrive", instance="old", name="job"}'
        values: "1x10 stale"
      - series: 'logdrive_verify_runs{job="logdrive", instance="new", name="sidecar"}'
        values: "_x13 3x50"
      - series: 'logdrive_verify_live_runs{job="logdrive", instance="new", name="job"}'
        values: "_x13 0x50"
      - series: 'logdrive_verify_live_runs{job="logdrive", instance="old", name="shop"}'
        values: "1x10 stale"
      - series: 'logdrive_verify_live_runs{job="logdrive", instance="new", name="shop"}'
        values: "_x13 1 0 1x48"
      - series: 'logdrive_verify_source_up{instance="new", source="r1"}'
        values: "_x13 0x6 1x40"
      - series: 'logdrive_verify_pauses{instance="new", name="sidecar"}'
        values: "_x13 1 1 0x40"
      - series: 'logdrive_verify_downtime_seconds{instance="new"}'
        values: "_x13 2x50"
      - series: 'logdrive_kubernetes_up{instance="node1"}'
        values: "1x10 0 0 1x50"
      - series: 'logdrive_files_possibly_unread_total{instance="node1"}'
        values: "_x12 0x50"
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 1h
  - interval: 1m
    input_series:
      - series: 'logdrive_verify_silent_runs{instance="logs1", name="shop"}'
        values: "1x60 0x70"
      - series: 'logdrive_verify_still_silent_runs{instance="logs1", name="shop"}'
        values: "0x60 1x70"
      - series: 'logdrive_verify_pauses{instance="logs1", name="sidecar"}'
        values: "1x20"
      - series: 'logdrive_verify_downtime_seconds{instance="logs1"}'
        values: "40x20"
      - series: 'logdrive_verify_source_up{instance="logs1", source="r1"}'
        values: "0x20"
      - series: 'logdrive_verify_unknown_tails{instance="logs1"}'
        values: "3x130"
      - series: 'logdrive_kubernetes_up{instance="node1"}'
        values: "0x20"
      - series: 'logdrive_files_possibly_unread_total{instance="node1"}'
        values: "_x10 1x20"
      - series: 'up{instance="node2", app_kubernetes_io_name="logdrive"}'
        values: "0x20"
    alert_rule_test:
      - eval_time: 62m
        alertname: LogRunSilent
      - eval_time: 70m
        alertname: LogRunStillSilent
        exp_alerts:
          - exp_labels: {instance: logs1, name: shop, severity: warning}
            exp_annotations:
              summary: "a run of shop that fell silent earlier has not returned"
              runbook_url: docs/monitoring.md#a-run-is-silent
      - eval_time: 11m
        alertname: LogSidecarPaused
        exp_alerts:
          - exp_labels: {instance: logs1, name: sidecar, severity: warning}
            exp_annotations:
              summary: "sidecar may not have read all lines; the verifier names the hosts"
              runbook_url: docs/sidecar.md#while-the-sidecar-is-stopped
      - eval_time: 11m
        alertname: LogReceiversWereDown
        exp_alerts:
          - exp_labels: {instance: logs1, severity: warning}
            exp_annotations:
              summary: "no client was heard for a while, so a job of that time may have left no trace"
              runbook_url: docs/monitoring.md#there-was-an-outage
      - eval_time: 11m
        alertname: LogStoreNotRead
        exp_alerts:
          - exp_labels: {instance: logs1, source: r1, severity: warning}
            exp_annotations:
              summary: "r1 does not answer the verifier"
              runbook_url: docs/monitoring.md#is-the-log-complete
      - eval_time: 121m
        alertname: LogTailsUnknown
        exp_alerts:
          - exp_labels: {instance: logs1, severity: warning}
            exp_annotations:
              summary: "idle and cut-off runs look alike to logs1; set watermarks.topic"
              runbook_url: docs/kafka.md#watermarks
      - eval_time: 11m
        alertname: LogPodsNotWatched
        exp_alerts:
          - exp_labels: {instance: node1, severity: warning}
            exp_annotations:
              summary: "node1 cannot watch pods, so the logs of new ones wait"
              runbook_url: docs/sidecar.md#pod-metadata
      - eval_time: 11m
        alertname: LogFilesPossiblyUnread
        exp_alerts:
          - exp_labels: {instance: node1, severity: warning}
            exp_annotations:
              summary: "node1 may have missed files while it was away; see its log"
              runbook_url: docs/sidecar.md#while-the-sidecar-is-stopped
      - eval_time: 11m
        alertname: LogFiguresMissing
        exp_alerts:
          - exp_labels: {instance: node2, app_kubernetes_io_name: logdrive, severity: warning}
            exp_annotations:
              summary: "node2 cannot be scraped"
              runbook_url: docs/monitoring.md#prometheus-and-the-status-page
  # All runs vanish, and later the verifier.
  - interval: 1m
    input_series:
      - series: 'logdrive_verify_runs{job="logdrive", name="shop"}'
        values: "3x10 stale"
      - series: 'logdrive_verify_checked_timestamp_seconds{job="logdrive"}'
        values: "0+60x40 stale"
    alert_rule_test:
      - eval_time: 30m
        alertname: LogRunsAbsent
        exp_alerts:
          - exp_labels: {job: logdrive, severity: warning}
            exp_annotations:
              summary: "the verifier finds no run at all, so every client may be cut off"
              runbook_url: docs/monitoring.md#a-service-has-no-run
      - eval_time: 30m
        alertname: LogVerifierAbsent
      - eval_time: 60m
        alertname: LogVerifierAbsent
        exp_alerts:
          - exp_labels: {job: logdrive, severity: warning}
            exp_annotations:
              summary: "the verifier's metrics have vanished"
              runbook_url: docs/monitoring.md#is-the-log-complete
  # A deploy never connects, and its series vanishes later. Watermarks have expired too.
  - interval: 1m
    input_series:
      - series: 'logdrive_verify_live_runs{job="logdrive", name="shop"}'
        values: "1x10 0x2 stale"
      - series: 'logdrive_verify_checked_timestamp_seconds{job="logdrive"}'
        values: "0+60x40"
      - series: 'logdrive_verify_watermarks_expired{instance="logs1"}'
        values: "1x40"
    alert_rule_test:
      - eval_time: 16m
        alertname: LogServiceNotRunning
        exp_alerts:
          - exp_labels: {job: logdrive, name: shop, severity: critical}
            exp_annotations:
              summary: "shop has no live run; it is stopped or cannot deliver"
              runbook_url: docs/monitoring.md#a-service-has-no-run
      - eval_time: 16m
        alertname: LogWatermarksExpired
        exp_alerts:
          - exp_labels: {instance: logs1, severity: warning}
            exp_annotations:
              summary: "logs1 may overlook a hung run; keep watermarks.topic longer"
              runbook_url: docs/kafka.md#retention
  # The only client is a job, which ends.
  - interval: 1m
    input_series:
      - series: 'logdrive_verify_runs{job="logdrive", name="backup"}'
        values: "1x60 stale"
      - series: 'logdrive_verify_live_runs{job="logdrive", name="backup"}'
        values: "1 0x1440 stale"
      - series: 'logdrive_verify_checked_timestamp_seconds{job="logdrive"}'
        values: "0+60x1560"
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[26h])
        eval_time: 26h
