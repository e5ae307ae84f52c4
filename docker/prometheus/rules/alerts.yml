# What an operator wants to be told of: the alarms that Amazon recommends for MSK, with its thresholds, and what else cannot
# wait. `critical`: clients fail or soon will. `warning`: something is used up or no longer safe. `info`: worth a look.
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
            Topics, leaders and settings cannot change, and a failed broker's partitions find no new leader. More than half of
            the controllers must run and reach each other.
      - alert: MillraceOfflinePartitions
        expr: millrace_cluster_offline_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions have no leader'
          description: >-
            Nobody can write or read them until a broker with an in-sync replica is back. `millrace doctor` names them, and the
            brokers to start.
      - alert: MillraceUncleanElection
        expr: increase(millrace_unclean_elections_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $value | humanize }} partitions got a leader that was not in sync'
          description: >-
            Records that only the former leaders had are lost. `unclean.leader.election.enable` allows it, or somebody asked for it.
      - alert: MillraceFencedBrokers
        expr: millrace_cluster_fenced_brokers > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} brokers are known to the cluster and do not take part'
          description: >-
            They are down, or do not reach the controllers. One that is gone for good is forgotten with `millrace broker remove`.
      - alert: MillraceNodeDown
        expr: up{job="millrace"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} does not answer'
          description: The node is down, or Prometheus does not reach its `http.listeners`.

  - name: millrace-replicas
    rules:
      - alert: MillraceUnderMinIsr
        expr: millrace_under_min_isr_partitions > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} partitions led by {{ $labels.instance }} refuse writes with acks=all'
          description: Fewer replicas are in sync than `min.insync.replicas` asks for. Bring the brokers with the others back.
      - alert: MillraceUnderReplicated
        expr: millrace_under_replicated_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} partitions led by {{ $labels.instance }} have replicas that are not in sync'
          description: >-
            A broker is down, or does not keep up: look at `millrace_replica_max_lag`, and at disk and processors of the brokers
            that follow.
      - alert: MillraceOfflineReplicas
        expr: millrace_offline_replicas > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} replicas that belong on {{ $labels.instance }} are not online'
          description: A data directory failed, or what a replica needs of it cannot be read. The broker's log says which.
      - alert: MillraceOfflineLogDirs
        expr: millrace_offline_log_dirs > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} data directories of {{ $labels.instance }} failed'
          description: The broker's log has the first error. Replace the disk and start the broker again; it copies what it lacks.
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

  - name: millrace-resources
    rules:
      - alert: MillraceDiskFull
        expr: millrace_disk_full > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.dir }} of {{ $labels.instance }} takes no more writes'
          description: Shorten retention, delete topics or enlarge the disk. Writing goes on by itself once there is room.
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
          description: It fills as fast as in the last six hours. Retention may not be what the disk was bought for.
      - alert: MillraceCpuBusy
        expr: instance:millrace_cpu:ratio5m > 0.6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its processors'
          description: Nothing is left for the work of a broker that fails. Move leaders away or add brokers.
      - alert: MillraceWorkersBusy
        expr: millrace_worker_idle_ratio < 0.3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Threads of {{ $labels.instance }} that serve clients are idle only {{ $value | humanizePercentage }} of the time
          description: Requests begin to wait. Move leaders away or add brokers.
      - alert: MillraceMemoryHigh
        # 256 MiB for what `memory.limit` does not count.
        expr: millrace_memory_allocated_bytes > millrace_memory_limit_bytes + 268435456
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses {{ $value | humanize1024 }}B of memory'
          description: That is more than `memory.limit` explains. Many partitions or connections take memory besides.

  - name: millrace-clients
    rules:
      - alert: MillraceConnectionsTurnedAway
        expr: rate(millrace_connections_turned_away_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} turns connections away'
          description: Clients have more than `max.connections.per.ip` and the like allow.
      - alert: MillraceManyNewConnections
        expr: rate(millrace_connections_accepted_total[5m]) * 60 >= 80
        for: 15m
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} gets {{ $value | humanize }} new connections a minute'
          description: Some client connects for each message, or fails and tries again. Each connection costs a handshake.
      - alert: MillraceFailedLogIns
        expr: rate(millrace_failed_authentications_total[5m]) * 60 > 10
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} turns away {{ $value | humanize }} log-ins a minute'
          description: A client has the wrong password, or somebody tries many.
      - alert: MillraceCertificateExpires
        expr: millrace_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} ends in {{ $value | humanizeDuration }}
          description: Put a new one into the same file; the node takes it over while it runs.
      - alert: MillraceGroupFallsBehind
        expr: millrace_group_max_lag_seconds > 600 and deriv(millrace_group_lag[10m]) >= 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind in topic {{ $labels.topic }}
          description: And it does not catch up. Its consumers are down, stuck or too few.
      - alert: MillraceSeriesLeftOut
        expr: millrace_scrape_left_out_series > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: '{{ $labels.instance }} leaves {{ $value }} series out'
          description: Raise `metrics.max.series`, lower `metrics.level`, or name topics in `metrics.exclude.topics`.
      - alert: MillracePanics
        expr: increase(millrace_connections_panicked_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: An error in {{ $labels.instance }} itself ended a connection
          description: Please report it, with what the node's log says of it.
