# The alarms that Amazon recommends for MSK, with its thresholds, and other urgent conditions. `critical`: clients fail or
# soon will. `warning`: a resource is nearly exhausted, or redundancy is reduced. `info`: worth investigating.
groups:
  - name: millrace-cluster
    rules:
      - alert: MillraceNoActiveController
        expr: absent(millrace_active_controllers)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No controller is active
          description: >-
            Topics, leaders and configs cannot change, and the partitions of a failed broker get no new leader. A majority of
            the controllers must be running and able to reach each other.
      - alert: MillraceControllerLagging
        expr: millrace_cluster_lagging_controllers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} controllers are down or lagging'
          description: >-
            The quorum tolerates fewer failures. `millrace cluster status` names them. Start them, or remove a retired one
            with `millrace cluster remove-controller`.
      - alert: MillraceOfflinePartitions
        # Only the active controller exports this series. Without one, its last value stands.
        expr: >-
          millrace_cluster_offline_partitions > 0
          or (last_over_time(millrace_cluster_offline_partitions[1h]) > 0 and on () absent(millrace_active_controllers))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions have no leader'
          description: >-
            They are unavailable until a broker with an in-sync replica returns. `millrace doctor` lists them and the brokers
            to start.
      - alert: MillraceUncleanElection
        expr: increase(millrace_unclean_elections_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $value | humanize }} partitions had an unclean leader election'
          description: >-
            Records that only the former leaders had are lost. Either `unclean.leader.election.enable` is set, or an operator
            requested the election.
      - alert: MillraceFencedBrokers
        expr: millrace_cluster_fenced_brokers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} brokers are fenced'
          description: >-
            They are down or cannot reach the controllers. Unregister a decommissioned broker with `millrace broker remove`.
      - alert: MillraceNodeDown
        expr: up{job="millrace"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} does not respond'
          description: The node is down, or Prometheus cannot reach its `http.listeners`.

  - name: millrace-replicas
    rules:
      - alert: MillraceUnderMinIsr
        expr: millrace_under_min_isr_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions led by {{ $labels.instance }} reject writes with acks=all'
          description: The ISR is smaller than `min.insync.replicas`. Restart the brokers that host the other replicas.
      - alert: MillraceUnderReplicated
        expr: millrace_under_replicated_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} partitions led by {{ $labels.instance }} are under-replicated'
          description: A broker is down or lagging. Check `millrace_replica_max_lag`, and the followers' disks and CPUs.
      - alert: MillraceOfflineReplicas
        expr: millrace_offline_replicas > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} replicas assigned to {{ $labels.instance }} are offline'
          description: A data directory failed, or a replica's data in it cannot be read. The broker's log says which.
      - alert: MillraceOfflineLogDirs
        expr: millrace_offline_log_dirs > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} data directories of {{ $labels.instance }} failed'
          description: >-
            The broker's log has the first error. Replace the disk and restart the broker; it replicates the missing data.
      - alert: MillraceStorageDamaged
        expr: millrace_storage_fault{kind=~"damaged|diverged"} > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.file }} of {{ $labels.instance }} lacks offsets {{ $labels.offsets }} of {{ $labels.replica }}'
          description: The broker copies them from another replica if one has them. Otherwise `millrace doctor` names the remedy; see docs/recovery.md.
      - alert: MillraceStorageRepaired
        expr: increase(millrace_storage_repaired_batches_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} repaired damaged records from another replica'
          description: Nothing was lost. The broker's log names the file. Check the disk.
      - alert: MillraceStorageSetAside
        expr: millrace_storage_fault{kind=~"set_aside|unknown_log"} > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} keeps data in {{ $labels.file }} that it does not serve'
          description: It is damaged, or unknown to the metadata. `millrace doctor` says how to delete it; see docs/recovery.md.
      - alert: MillraceCompactionFailing
        expr: millrace_cleaner_failing_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot compact {{ $value }} partitions'
          description: They keep growing. The broker's log names each partition and the cause.
      - alert: MillraceUploadsStalled
        expr: >-
          max by (instance) (millrace_tiered_upload_lag_seconds) > 600
          or max by (instance) (millrace_bucket_failures{activity="upload"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot upload to the bucket, or is over ten minutes behind'
          description: Its disks fill meanwhile. `millrace doctor` names the cause.
      - alert: MillraceBucketFailing
        expr: millrace_bucket_failures{activity!="upload"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} fails at work with the bucket: {{ $labels.activity }}'
          description: '`millrace doctor` names the partitions and the cause.'
      - alert: MillraceLinkFailing
        expr: sum by (link) (millrace_link_failing_partitions or millrace_link_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The link {{ $labels.link }} does not copy everything'
          description: '`millrace link status` names the cause.'
      - alert: MillraceLinkLagging
        expr: max by (link) (millrace_link_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The link {{ $labels.link }} is {{ $value | humanizeDuration }} behind its source'
          description: A forced promotion could lose the writes of that period. `millrace link status` shows which topics lag.
      - alert: MillraceLinkStale
        expr: >-
          max by (link) (
            millrace_link_fetch_age_seconds > 300 or millrace_link_comparison_age_seconds > 300 or millrace_link_paused > 0
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The link {{ $labels.link }} is paused, or gets no response from its source'
          description: Its lag in offsets and its problems are out of date. `millrace link status` names the cause.
      - alert: MillraceTransactionOpenTooLong
        expr: millrace_transaction_oldest_open_seconds > 600
        labels: {severity: warning}
        annotations:
          summary: 'A transaction on {{ $labels.instance }} has been open for {{ $value | humanizeDuration }}'
          description: read_committed consumers of its partitions are blocked. `millrace doctor` names the producer.

  - name: millrace-resources
    rules:
      - alert: MillraceDiskFull
        expr: millrace_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.dir }} of {{ $labels.instance }} is full and rejects writes'
          description: Shorten retention, delete topics or enlarge the disk. Writes resume once there is free space.
      - alert: MillraceDiskFilling
        expr: instance_dir:millrace_disk_used:ratio > 0.85
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.dir }} of {{ $labels.instance }} is {{ $value | humanizePercentage }} full'
          description: Shorten retention, delete topics, move partitions to other brokers or enlarge the disk.
      - alert: MillraceDiskFullWithinADay
        expr: >-
          predict_linear(millrace_disk_free_bytes[6h], 86400) < 0
          and instance_dir:millrace_disk_used:ratio > 0.5
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.dir }} of {{ $labels.instance }} will be full within a day'
          description: The forecast uses the growth of the last six hours. Check that the retention settings fit the disk.
      - alert: MillraceCpuBusy
        expr: instance:millrace_cpu:ratio5m > 0.6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its CPUs'
          description: There is no headroom to take over from a failed broker. Move leaders away or add brokers.
      - alert: MillraceWorkersBusy
        expr: millrace_worker_idle_ratio < 0.3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Request handlers of {{ $labels.instance }} are idle only {{ $value | humanizePercentage }} of the time
          description: Requests are starting to queue. Move leaders away or add brokers.
      - alert: MillraceMemoryHigh
        # 256 MiB for what `memory.limit` does not count.
        expr: millrace_memory_allocated_bytes > millrace_memory_limit_bytes + 268435456
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanize1024 }}B of memory'
          description: That exceeds what `memory.limit` accounts for. Many partitions or connections use additional memory.

  - name: millrace-clients
    rules:
      - alert: MillraceConnectionsTurnedAway
        expr: rate(millrace_connections_turned_away_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} rejects connections'
          description: Clients exceed `max.connections.per.ip` or another connection limit.
      - alert: MillraceManyNewConnections
        expr: rate(millrace_connections_accepted_total[5m]) * 60 >= 80
        for: 15m
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} gets {{ $value | humanize }} new connections a minute'
          description: A client connects for each message, or keeps failing and retrying. Each connection costs a handshake.
      - alert: MillraceFailedLogIns
        expr: rate(millrace_failed_authentications_total[5m]) * 60 > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has {{ $value | humanize }} failed authentications a minute'
          description: A client has the wrong password, or someone is guessing passwords.
      - alert: MillraceCertificateExpires
        expr: millrace_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: Replace the certificate in the same file; the node reloads it without a restart.
      - alert: MillraceGroupFallsBehind
        expr: millrace_group_max_lag_seconds > 600 and deriv(millrace_group_lag[10m]) >= 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in topic {{ $labels.topic }}
          description: The consumer lag is not decreasing. The consumers are down, stuck or too few.
      - alert: MillraceSeriesLeftOut
        expr: millrace_scrape_left_out_series > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} omits {{ $value }} series'
          description: Raise `metrics.max.series`, lower `metrics.level`, or name topics in `metrics.exclude.topics`.
      - alert: MillracePanics
        expr: increase(millrace_panics_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A task or thread of {{ $labels.instance }} panicked
          description: Please report it, and include the node's log.
