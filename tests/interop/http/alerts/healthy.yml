# A tier that is well sets off no alert.
rule_files: ["../../../../dist/prometheus/homing-alerts.yml"]
evaluation_interval: 1m
tests:
  - name: all is well
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="yes"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '0x17 1x2 0x39'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '0x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_connection_ping_seconds{job="homing",instance="d1:8080",director="d2",side="left"}', values: '0.002x60'}
      - {series: 'homing_lookups_timed_out_total{job="homing",instance="d1:8080",reason="ring_not_synced"}', values: '7x60'}
      - {series: 'homing_lookups_refused_total{job="homing",instance="d1:8080",reason="table_full"}', values: '7x60'}
      - {series: 'homing_lookups_misconfigured_total{job="homing",instance="d1:8080"}', values: '7x60'}
      - {series: 'homing_lookup_latency_seconds_bucket{job="homing",instance="d1:8080",socket="login",le="0.001"}', values: '0+60x60'}
      - {series: 'homing_lookup_latency_seconds_bucket{job="homing",instance="d1:8080",socket="login",le="0.2"}', values: '0+60x60'}
      - {series: 'homing_lookup_latency_seconds_bucket{job="homing",instance="d1:8080",socket="login",le="+Inf"}', values: '0+60x60'}
      - {series: 'homing_auth_dial_failures_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_users{job="homing",instance="d1:8080"}', values: '500x60'}
      - {series: 'homing_users_limit{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_backend_up{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '1x60'}
      - {series: 'homing_backend_vhosts{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '100x60'}
      - {series: 'homing_backend_check_up{job="homing",instance="d1:8080",backend="10.0.0.1",tag="",check="imap"}', values: '1x60'}
      - {series: 'homing_backend_check_up{job="homing",instance="d2:8080",backend="10.0.0.1",tag="",check="imap"}', values: '1x60'}
      - {series: 'homing_backend_checks_unknown{job="homing",instance="d1:8080"}', values: '1x5 0x55'}
      - {series: 'homing_backend_down_by_health{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
      - {series: 'homing_ring_certificate_expiry_seconds{job="homing",instance="d1:8080"}', values: '25920000x60'}
      - {series: 'homing_mail_certificate_expiry_seconds{job="homing",instance="d1:8080"}', values: '25920000x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
