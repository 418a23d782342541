# Alert rules for Prometheus. Scrape each cluster as one job, with "synod" in its name.
groups:
  - name: synod
    rules:
      - alert: SynodNodeDown
        expr: up{job=~".*synod.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          description: Start the node. Its cluster tolerates one failure less until then.

      - alert: SynodClusterDown
        expr: max by (job) (up{job=~".*synod.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} responds"
          description: Start a majority of the nodes.

      # With service discovery, a node that is gone has no target, and so is never down.
      - alert: SynodNodeMissing
        expr: |
          max_over_time(count by (job) (up{job=~".*synod.*"})[6h:1m])
            > (count by (job) (up) or 0 * count by (job) (count_over_time(up{job=~".*synod.*"}[6h])))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has fewer nodes than it had in the last six hours"
          description: Look for pods that cannot be scheduled. After scaling down, silence this alert.

      - alert: SynodNoLeader
        expr: synod_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader"
          description: It cannot reach a majority, and rejects writes. Run synod doctor.

      - alert: SynodPartitionsUnavailable
        expr: max by (job) (synod_partitions_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions of {{ $labels.job }} are unavailable"
          description: Some rows, Redis keys or topics cannot be used. synod doctor lists them.

      - alert: SynodRecordsExpiredOnArrival
        expr: sum by (job) (increase(synod_kafka_expired_on_arrival_records_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} receives records that are older than their retention"
          description: They may be deleted within seconds. synod doctor names the topics.

      - alert: SynodFrequentLeaderChanges
        expr: max by (job) (increase(synod_leader_changes_total[15m])) > 8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} keeps changing"
          description: Look for slow disks, CPU limits and packet loss.

      - alert: SynodDiskAlmostFull
        expr: synod_disk_free_bytes / synod_disk_size_bytes < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than 15% of its disk free"
          description: Enlarge the disk, delete data, or compact the key history.

      - alert: SynodDiskFull
        expr: synod_disk_full == 1 or synod_disk_bulk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: Writes fail once no majority has space. Enlarge the disk or delete data.

      - alert: SynodQuotaAlmostUsed
        expr: etcd_mvcc_db_total_size_in_bytes / etcd_server_quota_backend_bytes > 0.9 and synod_has_leader
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used 90% of its quota"
          description: Raise --quota-bytes, delete data, or compact the key history.

      - alert: SynodSlowNode
        expr: synod_node_slow == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.part }} of {{ $labels.instance }} is much slower than those of its peers"
          description: Its own clients wait, and so will all others if another node fails. Repair or replace it.

      - alert: SynodSlowDisk
        expr: histogram_quantile(0.99, rate(synod_log_write_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "WAL writes on {{ $labels.instance }} are slow"
          description: Use a faster disk, or give the WAL its own with --wal-dir.

      - alert: SynodManyErrors
        expr: |
          sum by (job, api) (rate(synod_api_errors_total[5m]))
            / (sum by (job, api) (rate(synod_api_requests_total[5m])) > 1) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 5% of the {{ $labels.api }} requests to {{ $labels.job }} fail"
          description: Run synod doctor, and check the clients' logs for invalid requests.

      - alert: SynodSlowRequests
        expr: histogram_quantile(0.99, sum by (job, api, le) (rate(synod_api_request_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Over 1% of the {{ $labels.api }} requests to {{ $labels.job }} take more than a second"
          description: The console's charts show which nodes are slow.

      - alert: SynodClockDisagrees
        expr: synod_clock_disagrees > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other members'"
          description: Check NTP. synod doctor shows the difference.

      - alert: SynodDataDamaged
        expr: synod_storage_damaged > 0 or synod_replicas_differ > 0 or synod_member_lost_data > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports corrupt, differing or lost data"
          description: No automatic repair has fixed it. Run synod doctor.

      - alert: SynodReplicaQuarantined
        expr: synod_replicas_quarantined > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has replicas with missing or corrupt data"
          description: They have not been repaired from another replica. Run synod doctor.
      - alert: SynodBackupPartial
        expr: max by (job) (synod_backup_partial) > 0
        labels: {severity: warning}
        annotations:
          summary: "The newest backup of {{ $labels.job }} is partial"
          description: Partitions were unavailable or damaged. Run synod doctor.
      - alert: SynodBackupOverdue
        expr: min by (job) (synod_backup_age_seconds) > 2 * max by (job) (synod_backup_interval_seconds > 0)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has missed two scheduled backups"
          description: The nodes' logs say why the backups fail.
      - alert: SynodContinuousBackupStalled
        expr: min by (job) (synod_backup_cut_age_seconds) > 120
        labels: {severity: warning}
        annotations:
          summary: "The continuous backup of {{ $labels.job }} has no recent moment to restore"
          description: Later writes would be lost with the cluster. Run synod doctor.
      - alert: SynodDeliveryStalled
        expr: synod_outbox_max_lag_seconds > 30 or synod_outbox_max_backlog_bytes > 32 * 2 ^ 20
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind with a feed, or with the events or tasks of transactions"
          description: A table partition refuses writes at a backlog of 64 MiB. Run synod doctor.
      - alert: SynodDeadTasks
        expr: max by (job, queue) (synod_tasks_dead) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has dead tasks"
          description: See their errors with synod tasks list --state dead, and retry or cancel them.
      - alert: SynodTaskBacklog
        expr: max by (job, queue) (synod_tasks_age_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A task in queue {{ $labels.queue }} has been due for over 15 minutes"
          description: Run synod tasks status, which shows whether the queue has workers.
      - alert: SynodWorkflowsFailed
        expr: max by (job, queue) (synod_workflows_failed) > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} has failed runs"
          description: See their errors with synod workflows list --state failed, and retry or cancel them.
      - alert: SynodBackgroundTaskFailing
        expr: synod_background_failing > 0 unless on (job, instance) etcd_server_has_leader == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The background task {{ $labels.task }} keeps failing on {{ $labels.instance }}"
          description: Run synod doctor, which shows the last error.
      - alert: SynodCertificateProblem
        expr: synod_certificate_status{status!="valid"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.certificate }} of {{ $labels.instance }} is {{ $labels.status }}"
          description: New connections fail after its expiry. Run synod doctor, which shows the date.
      - alert: SynodUnauthenticatedPort
        expr: synod_port_unauthenticated == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.port }} port of {{ $labels.instance }} admits anyone who can reach it"
          description: Create users and run synod auth enable. The peer port needs --peer-ca.
