# For `promtool test rules`: every rule fires for a broken cluster, and none for a healthy one.
rule_files: [../monitoring/prometheus-alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="synod-gone"}', values: '1x10'}
      - {series: 'up{job="synod-broken",instance="gone"}', values: '1x10'}
      - {series: 'up{job="synod-healthy"}', values: '1x70'}
      - {series: 'up{job="synod-broken"}', values: '0x70'}
      - {series: 'synod_has_leader{job="synod-healthy"}', values: '1x70'}
      - {series: 'synod_has_leader{job="synod-broken"}', values: '0x70'}
      - {series: 'synod_partitions_unavailable{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_partitions_unavailable{job="synod-broken"}', values: '2x70'}
      - {series: 'synod_kafka_expired_on_arrival_records_total{job="synod-healthy"}', values: '5x70'}
      - {series: 'synod_kafka_expired_on_arrival_records_total{job="synod-broken"}', values: '0+1x70'}
      - {series: 'synod_leader_changes_total{job="synod-healthy"}', values: '30x70'}
      - {series: 'synod_leader_changes_total{job="synod-broken"}', values: '0+1x70'}
      - {series: 'synod_disk_free_bytes{job="synod-healthy"}', values: '20x70'}
      - {series: 'synod_disk_free_bytes{job="synod-broken"}', values: '10x70'}
      - {series: 'synod_disk_size_bytes{job="synod-healthy"}', values: '100x70'}
      - {series: 'synod_disk_size_bytes{job="synod-broken"}', values: '100x70'}
      - {series: 'synod_disk_full{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_disk_full{job="synod-broken"}', values: '1x70'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="synod-healthy"}', values: '80x70'}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="synod-broken"}', values: '95x70'}
      - {series: 'etcd_server_quota_backend_bytes{job="synod-healthy"}', values: '100x70'}
      - {series: 'etcd_server_quota_backend_bytes{job="synod-broken"}', values: '100x70'}
      - {series: 'synod_log_write_seconds_bucket{job="synod-healthy",le="0.25"}', values: '0+100x70'}
      - {series: 'synod_log_write_seconds_bucket{job="synod-broken",le="0.25"}', values: '0+90x70'}
      - {series: 'synod_log_write_seconds_bucket{job="synod-healthy",le="1.0"}', values: '0+100x70'}
      - {series: 'synod_log_write_seconds_bucket{job="synod-broken",le="1.0"}', values: '0+100x70'}
      - {series: 'synod_log_write_seconds_bucket{job="synod-healthy",le="+Inf"}', values: '0+100x70'}
      - {series: 'synod_log_write_seconds_bucket{job="synod-broken",le="+Inf"}', values: '0+100x70'}
      - {series: 'synod_api_requests_total{job="synod-healthy"}', values: '0+100x70'}
      - {series: 'synod_api_requests_total{job="synod-broken"}', values: '0+100x70'}
      - {series: 'synod_api_errors_total{job="synod-healthy"}', values: '0+4x70'}
      - {series: 'synod_api_errors_total{job="synod-broken"}', values: '0+6x70'}
      - {series: 'synod_api_request_seconds_bucket{job="synod-healthy",le="0.512"}', values: '0+100x70'}
      - {series: 'synod_api_request_seconds_bucket{job="synod-broken",le="0.512"}', values: '0+90x70'}
      - {series: 'synod_api_request_seconds_bucket{job="synod-healthy",le="2.048"}', values: '0+100x70'}
      - {series: 'synod_api_request_seconds_bucket{job="synod-broken",le="2.048"}', values: '0+100x70'}
      - {series: 'synod_api_request_seconds_bucket{job="synod-healthy",le="+Inf"}', values: '0+100x70'}
      - {series: 'synod_api_request_seconds_bucket{job="synod-broken",le="+Inf"}', values: '0+100x70'}
      - {series: 'synod_clock_disagrees{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_clock_disagrees{job="synod-broken"}', values: '1x70'}
      - {series: 'synod_storage_damaged{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_storage_damaged{job="synod-broken"}', values: '1x70'}
      - {series: 'synod_replicas_quarantined{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_replicas_quarantined{job="synod-broken"}', values: '1x70'}
      - {series: 'synod_backup_partial{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_backup_partial{job="synod-broken"}', values: '1x70'}
      - {series: 'synod_backup_age_seconds{job="synod-healthy"}', values: '900x70'}
      - {series: 'synod_backup_age_seconds{job="synod-broken"}', values: '900x70'}
      - {series: 'synod_backup_interval_seconds{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_backup_interval_seconds{job="synod-broken"}', values: '400x70'}
      - {series: 'synod_outbox_max_lag_seconds{job="synod-healthy"}', values: '0x70'}
      - {series: 'synod_outbox_max_lag_seconds{job="synod-broken"}', values: '60x70'}
      - {series: 'synod_background_failing{job="synod-healthy",instance="n9"}', values: '0x70'}
      - {series: 'synod_background_failing{job="synod-broken",instance="n9"}', values: '1x70'}
      - {series: 'synod_tasks_dead{job="synod-healthy",queue="q"}', values: '0x70'}
      - {series: 'synod_tasks_dead{job="synod-broken",queue="q"}', values: '1x70'}
      - {series: 'synod_tasks_age_seconds{job="synod-healthy",queue="q"}', values: '5x70'}
      - {series: 'synod_tasks_age_seconds{job="synod-broken",queue="q"}', values: '1000x70'}
    promql_expr_test:
      - expr: count by (job, alertstate) (ALERTS)
        eval_time: 65m
        exp_samples:
          - {labels: '{job="synod-broken",alertstate="firing"}', value: 22}
          - {labels: '{job="synod-gone",alertstate="firing"}', value: 1}
