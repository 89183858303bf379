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
          - exp_labels: {instance: web5, kind: degraded}
            exp_annotations:
              summary: "web5 is degraded; see its status page"
      - eval_time: 14m
        alertname: LogReceiverDown
        exp_alerts:
          - exp_labels: {address: "r2:9092"}
            exp_annotations:
              summary: "no client can deliver to r2:9092"
      - eval_time: 20m
        alertname: LogReceiverNotReady
        exp_alerts:
          - exp_labels: {instance: relay1}
            exp_annotations:
              summary: "relay1 cannot take records; see its /ready"
      - eval_time: 30m
        alertname: LogDeliveryStopped
        exp_alerts:
          - exp_labels: {instance: relay1, kind: offline}
            exp_annotations:
              summary: "relay1 is in state offline; see its status page"
          - exp_labels: {instance: web4, kind: stalled}
            exp_annotations:
              summary: "web4 is in state stalled; see its status page"
      - eval_time: 2m
        alertname: LogQueueBlocked
        exp_alerts:
          - exp_labels: {instance: web3, topic: audit, cause: no leader}
            exp_annotations:
              summary: "web3 cannot deliver to audit: no leader"
      - eval_time: 11m
        alertname: LogDeliveryStopped
        exp_alerts:
          - exp_labels: {instance: web4, kind: stalled}
            exp_annotations:
              summary: "web4 is in state stalled; see its status page"
      - eval_time: 10m
        alertname: LogRecordsLate
      - eval_time: 16m
        alertname: LogRecordsLate
        exp_alerts:
          - exp_labels: {instance: web1, name: shop}
            exp_annotations:
              summary: "shop on web1 is more than 5 minutes behind"
      - eval_time: 20m
        alertname: LogRecordsLate
      - eval_time: 8m
        alertname: LogSpoolNearlyFull
        exp_alerts:
          - exp_labels: {instance: web1, name: shop}
            exp_annotations:
              summary: "shop on web1 has a spool that is over 80 % full"
      - eval_time: 15m
        alertname: LogSpoolNearlyFull
      - eval_time: 17m
        alertname: LogRecordsLeft
        exp_alerts:
          - exp_labels: {instance: web1, name: batch}
            exp_annotations:
              summary: "batch on web1 exited and left waiting records"
      - eval_time: 25m
        alertname: LogRecordsLeft
      - eval_time: 15m
        alertname: LogReceiverDiskFull
      - eval_time: 25m
        alertname: LogReceiverDiskFull
        exp_alerts:
          - exp_labels: {instance: logs1}
            exp_annotations:
              summary: "logs1 has less than 5 % of its disk free"
      - eval_time: 5m
        alertname: LogReceiversAway
      - eval_time: 8m
        alertname: LogReceiversAway
        exp_alerts:
          - exp_labels: {instance: web1, name: shop}
            exp_annotations:
              summary: "web1 reaches no receiver; its records wait in the spool"
      - eval_time: 20m
        alertname: LogReceiversAway
      - eval_time: 12m
        alertname: LogRecordsLost
        exp_alerts:
          - exp_labels: {instance: web1, name: shop, reason: quota}
            exp_annotations:
              summary: "shop on web1 lost records: quota"
      - eval_time: 12m
        alertname: LogRecordsDamaged
        exp_alerts:
          - exp_labels: {instance: web1, name: shop}
            exp_annotations:
              summary: "web1 lost records to corruption; check its disk"
      - eval_time: 30m
        alertname: LogRecordsLost
      - eval_time: 30m
        alertname: LogDiskRefused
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
          - exp_labels: {instance: logs1, name: shop, reason: missing}
            exp_annotations:
              summary: "the log of shop lacks records: missing"
      - eval_time: 10m
        alertname: LogRunSilent
        exp_alerts:
          - exp_labels: {instance: logs1, name: shop}
            exp_annotations:
              summary: "a run of shop fell silent, so its last records may be lost"
      - eval_time: 20m
        alertname: LogRunSilent
      - eval_time: 30m
        alertname: LogNotVerified
      - eval_time: 40m
        alertname: LogNotVerified
        exp_alerts:
          - exp_labels: {instance: logs1}
            exp_annotations:
              summary: "logs1 cannot verify the log; see its status page"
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
          - exp_labels: {instance: web1, name: job, reason: quota}
            exp_annotations:
              summary: "job on web1 lost records: quota"
      - eval_time: 33m
        alertname: LogRecordsLost
      - eval_time: 11m
        alertname: LogRecordsDamaged
        exp_alerts:
          - exp_labels: {instance: web1, name: job}
            exp_annotations:
              summary: "web1 lost records to corruption; check its disk"
      - eval_time: 33m
        alertname: LogRecordsDamaged
      - eval_time: 11m
        alertname: LogRecordsLostFromMemory
        exp_alerts:
          - exp_labels: {instance: web1, name: job, cause: lost_at_close}
            exp_annotations:
              summary: "job on web1 lost records: lost_at_close"
      - eval_time: 33m
        alertname: LogRecordsLostFromMemory
      - eval_time: 11m
        alertname: LogRecordsRefused
        exp_alerts:
          - exp_labels: {instance: web1, name: job, reason: spool_full}
            exp_annotations:
              summary: "web1 is refusing records: spool_full"
      - eval_time: 33m
        alertname: LogRecordsRefused
      - eval_time: 11m
        alertname: LogFileLost
        exp_alerts:
          - exp_labels: {instance: web1, name: job}
            exp_annotations:
              summary: "web1 could not read a log file to its end"
      - eval_time: 33m
        alertname: LogFileLost
