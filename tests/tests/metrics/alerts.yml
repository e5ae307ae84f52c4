# For `promtool test rules`: each alert fires when it should, clears, and is quiet on a healthy cluster.
rule_files: [../../../docker/prometheus/rules/*.yml]
evaluation_interval: 1m

tests:
  - name: a healthy cluster alerts nobody
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x600}
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x600}
      - {series: 'millrace_cluster_offline_partitions{instance="a"}', values: 0x600}
      - {series: 'millrace_cluster_fenced_brokers{instance="a"}', values: 0x600}
      - {series: 'millrace_under_replicated_partitions{instance="a"}', values: 0x600}
      - {series: 'millrace_under_min_isr_partitions{instance="a"}', values: 0x600}
      - {series: 'millrace_offline_log_dirs{instance="a"}', values: 0x600}
      - {series: 'millrace_disk_full{instance="a", dir="/d"}', values: 0x600}
      - {series: 'millrace_disk_bytes{instance="a", dir="/d"}', values: 1000x600}
      - {series: 'millrace_disk_free_bytes{instance="a", dir="/d"}', values: 500x600}
      - {series: 'millrace_cpus{instance="a"}', values: 4x600}
      - {series: 'process_cpu_seconds_total{instance="a"}', values: 0+60x600}
      - {series: 'millrace_worker_idle_ratio{instance="a"}', values: 0.75x600}
      - {series: 'millrace_memory_allocated_bytes{instance="a"}', values: 400000000x600}
      - {series: 'millrace_memory_limit_bytes{instance="a"}', values: 268435456x600}
      - {series: 'millrace_connections_turned_away_total{instance="a"}', values: 7x600}
      - {series: 'millrace_connections_accepted_total{instance="a"}', values: 0+30x600}
      - {series: 'millrace_connections_panicked_total{instance="a"}', values: 0x600}
      - {series: 'millrace_failed_authentications_total{instance="a"}', values: 0+1x600}
      - {series: 'millrace_tls_certificate_expiry_timestamp_seconds{instance="a", listener="SSL"}', values: 9000000x600}
      # Far behind, and on the way back.
      - {series: 'millrace_group_lag{instance="a", group="g", topic="t"}', values: 100000-10x600}
      - {series: 'millrace_group_max_lag_seconds{instance="a", group="g", topic="t"}', values: 90000-60x600}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 10h, exp_samples: []}
      - expr: instance:millrace_cpu:ratio5m
        eval_time: 1h
        exp_samples: [{labels: 'instance:millrace_cpu:ratio5m{instance="a"}', value: 0.25}]

  - name: the cluster has lost a broker, and then its controllers
    interval: 1m
    input_series:
      - {series: 'up{job="millrace", instance="a"}', values: 1x60}
      - {series: 'up{job="millrace", instance="b"}', values: 1x9 0x30 1x20}
      # It ends with the node that tells of it.
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x40 stale}
      - {series: 'millrace_cluster_offline_partitions{instance="a"}', values: 0x9 3x30 0x20}
      - {series: 'millrace_cluster_fenced_brokers{instance="a"}', values: 0x9 1x30 0x20}
      - {series: 'millrace_under_replicated_partitions{instance="a"}', values: 0x9 5x30 0x20}
      - {series: 'millrace_under_min_isr_partitions{instance="a"}', values: 0x9 2x30 0x20}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="MillraceFencedBrokers"}', value: 1}
          - {labels: '{alertname="MillraceNodeDown"}', value: 1}
          - {labels: '{alertname="MillraceOfflinePartitions"}', value: 1}
          - {labels: '{alertname="MillraceUnderMinIsr"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 55m
        exp_samples: [{labels: '{alertname="MillraceNoActiveController"}', value: 1}]
    alert_rule_test:
      - {alertname: MillraceUnderReplicated, eval_time: 20m, exp_alerts: []}
      - alertname: MillraceUnderReplicated
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: 5 partitions led by a are under-replicated
              description: A broker is down or lagging. Check `millrace_replica_max_lag`, and the followers' disks and CPUs.

  - name: a retired node is still a voter
    interval: 1m
    input_series:
      - {series: 'millrace_cluster_lagging_controllers{instance="a"}', values: 0x9 1x10 0x10}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="MillraceControllerLagging", alertstate="firing"}', eval_time: 12m, exp_samples: []}
      - expr: count(ALERTS{alertname="MillraceControllerLagging", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{}', value: 1}]
      - {expr: 'ALERTS{alertname="MillraceControllerLagging"}', eval_time: 25m, exp_samples: []}

  - name: partitions stay offline when the last controller fails
    interval: 1m
    input_series:
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x10 stale}
      - {series: 'millrace_cluster_offline_partitions{instance="a"}', values: 3x10 stale}
      - {series: 'millrace_active_controllers{instance="b"}', values: _x30 1x10}
      - {series: 'millrace_cluster_offline_partitions{instance="b"}', values: _x30 0x10}
    promql_expr_test:
      - expr: count(ALERTS{alertname="MillraceOfflinePartitions", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{}', value: 1}]
      - {expr: 'ALERTS{alertname="MillraceOfflinePartitions"}', eval_time: 35m, exp_samples: []}

  - name: a broker runs out of everything
    interval: 1m
    input_series:
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x500}
      - {series: 'millrace_offline_log_dirs{instance="a"}', values: 1x500}
      - {series: 'millrace_offline_replicas{instance="a"}', values: 1x500}
      - {series: 'millrace_storage_fault{instance="a", kind="damaged"}', values: 1x500}
      - {series: 'millrace_storage_fault{instance="a", kind="set_aside"}', values: 1x500}
      - {series: 'millrace_storage_repaired_batches_total{instance="a"}', values: 0+1x500}
      - {series: 'millrace_cleaner_failing_partitions{instance="a"}', values: 1x500}
      - {series: 'millrace_transaction_oldest_open_seconds{instance="a"}', values: 700x500}
      - {series: 'millrace_disk_full{instance="a", dir="/d"}', values: 1x500}
      - {series: 'millrace_disk_bytes{instance="a", dir="/d"}', values: 1000x500}
      - {series: 'millrace_disk_free_bytes{instance="a", dir="/d"}', values: 500-1x500}
      - {series: 'millrace_cpus{instance="a"}', values: 4x500}
      - {series: 'process_cpu_seconds_total{instance="a"}', values: 0+150x500}
      - {series: 'millrace_worker_idle_ratio{instance="a"}', values: 0.2x500}
      - {series: 'millrace_memory_allocated_bytes{instance="a"}', values: 600000000x500}
      - {series: 'millrace_memory_limit_bytes{instance="a"}', values: 268435456x500}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 450m
        exp_samples:
          - {labels: '{alertname="MillraceCompactionFailing"}', value: 1}
          - {labels: '{alertname="MillraceCpuBusy"}', value: 1}
          - {labels: '{alertname="MillraceTransactionOpenTooLong"}', value: 1}
          - {labels: '{alertname="MillraceDiskFilling"}', value: 1}
          - {labels: '{alertname="MillraceDiskFull"}', value: 1}
          - {labels: '{alertname="MillraceDiskFullWithinADay"}', value: 1}
          - {labels: '{alertname="MillraceMemoryHigh"}', value: 1}
          - {labels: '{alertname="MillraceOfflineLogDirs"}', value: 1}
          - {labels: '{alertname="MillraceOfflineReplicas"}', value: 1}
          - {labels: '{alertname="MillraceStorageDamaged"}', value: 1}
          - {labels: '{alertname="MillraceStorageRepaired"}', value: 1}
          - {labels: '{alertname="MillraceStorageSetAside"}', value: 1}
          - {labels: '{alertname="MillraceWorkersBusy"}', value: 1}

  - name: uploads fail on one broker and fall behind on another, and recover
    interval: 1m
    input_series:
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x60}
      - {series: 'millrace_bucket_failures{instance="a", activity="upload"}', values: 1x30 0x30}
      - {series: 'millrace_bucket_failures{instance="a", activity="sweep"}', values: 1x30 0x30}
      - {series: 'millrace_tiered_upload_lag_seconds{instance="b"}', values: 0+60x30 30x30}
      - {series: 'millrace_tiered_upload_lag_seconds{instance="c"}', values: 30x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="MillraceBucketFailing"}', value: 1}
          - {labels: '{alertname="MillraceUploadsStalled"}', value: 2}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: one link has failing partitions and another has a problem, and they recover
    interval: 1m
    input_series:
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x60}
      - {series: 'millrace_link_failing_partitions{instance="a", link="old", topic="orders"}', values: 3x20 0x40}
      - {series: 'millrace_link_problems{instance="a", link="old"}', values: 0x60}
      - {series: 'millrace_link_problems{instance="a", link="standby"}', values: 1x20 0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="MillraceLinkFailing"}', value: 2}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: []

  - name: clients cause trouble or have it
    interval: 1m
    input_series:
      - {series: 'millrace_active_controllers{instance="a"}', values: 1x60}
      - {series: 'millrace_connections_turned_away_total{instance="a"}', values: 0+1x60}
      - {series: 'millrace_connections_accepted_total{instance="a"}', values: 0+100x60}
      - {series: 'millrace_connections_panicked_total{instance="a"}', values: 0x10 1x50}
      - {series: 'millrace_failed_authentications_total{instance="a"}', values: 0+20x60}
      - {series: 'millrace_tls_certificate_expiry_timestamp_seconds{instance="a", listener="SSL"}', values: 1000000x60}
      - {series: 'millrace_unclean_elections_total{instance="a"}', values: 0x10 1x50}
      - {series: 'millrace_scrape_left_out_series{instance="a"}', values: 5x60}
      # Stuck: nobody writes any more, and nobody reads what is there.
      - {series: 'millrace_group_lag{instance="a", group="g", topic="t"}', values: 10x60}
      - {series: 'millrace_group_max_lag_seconds{instance="a", group="g", topic="t"}', values: 0+60x60}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="MillraceCertificateExpires"}', value: 1}
          - {labels: '{alertname="MillraceConnectionsTurnedAway"}', value: 1}
          - {labels: '{alertname="MillraceFailedLogIns"}', value: 1}
          - {labels: '{alertname="MillraceGroupFallsBehind"}', value: 1}
          - {labels: '{alertname="MillraceManyNewConnections"}', value: 1}
          - {labels: '{alertname="MillracePanics"}', value: 1}
          - {labels: '{alertname="MillraceSeriesLeftOut"}', value: 1}
          - {labels: '{alertname="MillraceUncleanElection"}', value: 1}
