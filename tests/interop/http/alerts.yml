# promtool test rules: a tier that is well sets off no alert; then each trouble alone, and what it sets off.
# Paths are from this file.
rule_files: ["../../../dist/prometheus/homing-alerts.yml"]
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
  - name: HomingUserSuspendedTooLong
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_oldest_suspension_age_seconds{job="homing",instance="d1:8080"}', values: '1800+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingUserSuspendedTooLong"}', value: 1}
  - name: HomingUserMapsDiffer
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_user_maps_differ{job="homing",instance="d1:8080"}', values: '0x17 1x43'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingUserMapsDiffer"}', value: 1}
  - name: HomingHomesUnsupported
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_homes_unsupported{job="homing",instance="d1:8080"}', values: '0x15 1x45'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingHomesUnsupported"}', value: 1}
  - name: HomingStateUnwritable
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_state_unwritable{job="homing",instance="d1:8080"}', values: '0x17 1x43'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingStateUnwritable"}', value: 1}
  - name: HomingDown
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingDown"}', value: 1}
  - name: HomingRingCertificateEnds
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_ring_certificate_expiry_seconds{job="homing",instance="d1:8080"}', values: '1728000x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingRingCertificateEnds"}', value: 1}
  - name: HomingMailCertificateEnds
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_mail_certificate_expiry_seconds{job="homing",instance="d1:8080"}', values: '1036800x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingMailCertificateEnds"}', value: 1}
  - name: HomingCrlExpires
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_crl_expiry_seconds{job="homing",instance="d1:8080"}', values: '36000x60'}
      - {series: 'homing_mail_crl_expiry_seconds{job="homing",instance="d2:8080"}', values: '86400x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingCrlExpires"}', value: 1}
  - name: HomingRestarted
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '1x10 2x3 3x3 4x40'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingRestarted"}', value: 1}
  - name: HomingNotHandshaked
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '0x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingNotHandshaked"}', value: 1}
  - name: HomingRingNotSynced
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '0x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingRingNotSynced"}', value: 1}
  - name: HomingAlone
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '1x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingAlone"}', value: 1}
  - name: HomingDoublePlacement
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x15 5x40'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingDoublePlacement"}', value: 1}
  - name: HomingNeighbourSlow
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_connection_ping_seconds{job="homing",instance="d1:8080",director="d2",side="left"}', values: '3x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingNeighbourSlow"}', value: 1}
  - name: HomingLookupsTimeOut
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_connection_ping_seconds{job="homing",instance="d1:8080",director="d2",side="left"}', values: '0.002x60'}
      - {series: 'homing_lookups_timed_out_total{job="homing",instance="d1:8080",reason="ring_not_synced"}', values: '0+60x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingLookupsTimeOut"}', value: 1}
  - name: HomingLookupsRefused
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_connection_ping_seconds{job="homing",instance="d1:8080",director="d2",side="left"}', values: '0.002x60'}
      - {series: 'homing_lookups_timed_out_total{job="homing",instance="d1:8080",reason="ring_not_synced"}', values: '7x60'}
      - {series: 'homing_lookups_refused_total{job="homing",instance="d1:8080",reason="table_full"}', values: '0+60x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingLookupsRefused"}', value: 1}
  - name: HomingLookupsMisconfigured
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_connection_ping_seconds{job="homing",instance="d1:8080",director="d2",side="left"}', values: '0.002x60'}
      - {series: 'homing_lookups_timed_out_total{job="homing",instance="d1:8080",reason="ring_not_synced"}', values: '7x60'}
      - {series: 'homing_lookups_refused_total{job="homing",instance="d1:8080",reason="table_full"}', values: '7x60'}
      - {series: 'homing_lookups_misconfigured_total{job="homing",instance="d1:8080"}', values: '0+60x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingLookupsMisconfigured"}', value: 1}
  - name: HomingLookupsSlow
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
      - {series: 'homing_ring_handshaked{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_synced{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d1:8080"}', values: '3x60'}
      - {series: 'homing_double_placements_total{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_connection_ping_seconds{job="homing",instance="d1:8080",director="d2",side="left"}', values: '0.002x60'}
      - {series: 'homing_lookups_timed_out_total{job="homing",instance="d1:8080",reason="ring_not_synced"}', values: '7x60'}
      - {series: 'homing_lookups_refused_total{job="homing",instance="d1:8080",reason="table_full"}', values: '7x60'}
      - {series: 'homing_lookups_misconfigured_total{job="homing",instance="d1:8080"}', values: '7x60'}
      - {series: 'homing_lookup_latency_seconds_bucket{job="homing",instance="d1:8080",socket="login",le="0.001"}', values: '0x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingLookupsSlow"}', value: 1}
  - name: HomingAuthUnreachable
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_auth_dial_failures_total{job="homing",instance="d1:8080"}', values: '0+60x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingAuthUnreachable"}', value: 1}
  - name: HomingUserTableNearlyFull
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_users{job="homing",instance="d1:8080"}', values: '950x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingUserTableNearlyFull"}', value: 1}
  - name: HomingBackendDown
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_up{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingBackendDown"}', value: 1}
          - {labels: '{alertname="HomingNoBackend"}', value: 1}
  - name: HomingNoBackend
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_vhosts{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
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
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingNoBackend"}', value: 1}
  - name: HomingBackendFailsCheck
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_check_up{job="homing",instance="d1:8080",backend="10.0.0.1",tag="",check="imap"}', values: '0x60'}
      - {series: 'homing_backend_check_up{job="homing",instance="d2:8080",backend="10.0.0.1",tag="",check="imap"}', values: '0x60'}
      - {series: 'homing_backend_checks_unknown{job="homing",instance="d1:8080"}', values: '1x5 0x55'}
      - {series: 'homing_backend_down_by_health{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingBackendFailsCheck"}', value: 1}
  - name: HomingBackendDownByHealth
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_down_by_health{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '1x60'}
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingBackendDownByHealth"}', value: 1}
  - name: HomingBackendKept
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '1x60'}
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingBackendKept"}', value: 1}
  - name: HomingBackendNotAccepting
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_backend_not_accepting{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x10 1 0 1 0 1 0 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="HomingBackendNotAccepting"}', value: 1}
  - name: HomingFenceCommandFails
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_backend_fence_failed{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingFenceCommandFails"}', value: 1}
  - name: HomingBackendSeenDifferently
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_check_up{job="homing",instance="d2:8080",backend="10.0.0.1",tag="",check="imap"}', values: '0x60'}
      - {series: 'homing_backend_checks_unknown{job="homing",instance="d1:8080"}', values: '1x5 0x55'}
      - {series: 'homing_backend_down_by_health{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingBackendSeenDifferently"}', value: 1}
  - name: HomingCheckNotMade
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_backend_checks_unknown{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_backend_down_by_health{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x60'}
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingCheckNotMade"}', value: 1}
  - name: HomingMovesTimeOut
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_move_timeouts_total{job="homing",instance="d1:8080"}', values: '1x15 3x40'}
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingMovesTimeOut"}', value: 1}
  - name: HomingFenced
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_fencing_lease_seconds{job="homing",instance="d1:8080"}', values: '20x15 0x40'}
      - {series: 'homing_fencing_lease_seconds{job="homing",instance="d2:8080"}', values: '19x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing', alertname='HomingFenced'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingFenced"}', value: 1}
  - name: HomingRingSplit
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors_missing{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors_missing{job="homing",instance="d2:8080"}', values: '0x18 1 1'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing', alertname='HomingRingSplit'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingRingSplit"}', value: 1}
  - name: HomingRingRefused
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors_refusing{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors_refusing{job="homing",instance="d2:8080"}', values: '0x18 1 1'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing', alertname='HomingRingRefused'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingRingRefused"}', value: 1}
  - name: HomingFencingVoid
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_fencing_director_unfenced{job="homing",instance="d1:8080",director="10.1.0.4:9090"}', values: '1x60'}
      - {series: 'homing_fencing_director_unfenced{job="homing",instance="d2:8080",director="10.1.0.4:9090"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing', alertname='HomingFencingVoid', director='10.1.0.4:9090'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingFencingVoid"}', value: 1}
  - name: HomingSessionsNotEnded
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_sessions_not_ended_total{job="homing",instance="d1:8080"}', values: '4x15 5x40'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '3x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingSessionsNotEnded"}', value: 1}
  - name: HomingDescriptorsNearlyGone
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '950x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingDescriptorsNearlyGone"}', value: 1}
  - name: HomingMailLoginsFail
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '0+60x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingMailLoginsFail"}', value: 1}
  - name: HomingDeliveriesFail
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_requests_total{job="homing",instance="d1:8080",protocol="lmtp",result="failed"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingDeliveriesFail"}', value: 1}
  - name: HomingSpoolFails
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_lmtp_spool_failures_total{job="homing",instance="d1:8080"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingSpoolFails"}', value: 1}
  - name: HomingUserMapRefused
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_user_map_refused{job="homing",instance="d1:8080"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingUserMapRefused"}', value: 1}
  - name: HomingUserMapFails
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_user_map_failures_total{job="homing",instance="d1:8080"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingUserMapFails"}', value: 1}
  - name: HomingBackendDistrusts
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_mail_backend_trust{job="homing",instance="d1:8080",backend="10.0.0.1",trust="no"}', values: '1x60'}
      - {series: 'process_open_fds{job="homing",instance="d1:8080"}', values: '50x60'}
      - {series: 'process_max_fds{job="homing",instance="d1:8080"}', values: '1000x60'}
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '9x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingBackendDistrusts"}', value: 1}
  - name: HomingHttpGuessed
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="homing",instance="d1:8080"}', values: '5x60'}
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
      - {series: 'homing_http_unauthorized_total{job="homing",instance="d1:8080"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingHttpGuessed"}', value: 1}
  - name: HomingNobodyCanLogIn
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingNobodyCanLogIn"}', value: 1}
  - name: HomingNotEverybodyCanLogIn
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_only_maintenance{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_only_maintenance{job="homing",instance="d2:8080"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingNotEverybodyCanLogIn"}', value: 1}
  - name: HomingMailLoginsSlow
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_login_duration_seconds_bucket{job="homing",instance="d1:8080",protocol="imap",le="2.5"}', values: '0+60x20 1200x40'}
      - {series: 'homing_mail_login_duration_seconds_bucket{job="homing",instance="d1:8080",protocol="imap",le="5.0"}', values: '0+60x60'}
      - {series: 'homing_mail_login_duration_seconds_bucket{job="homing",instance="d1:8080",protocol="imap",le="+Inf"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingMailLoginsSlow"}', value: 1}
  - name: HomingMailClientsTurnedAway
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_turned_away_total{job="homing",instance="d1:8080",reason="evicted"}', values: '0+9x60'}
      - {series: 'homing_mail_turned_away_total{job="homing",instance="d1:8080",reason="limit"}', values: '0x20 1+5x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingMailClientsTurnedAway"}', value: 1}
  - name: HomingLimitNearlyReached
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_limit_usage_ratio{job="homing",instance="d1:8080",limit="conntrack"}', values: '0.79x20 0.8x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 25m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingLimitNearlyReached"}', value: 1}
  - name: HomingAccountUnderAttack
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_accounts_under_attack{job="homing",instance="d1:8080"}', values: '1x10 0x10 2x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingAccountUnderAttack"}', value: 1}
  - name: HomingMailSessionsMisplaced
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_sweep_found_total{job="homing",instance="d1:8080"}', values: '3x20 4x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="HomingMailSessionsMisplaced"}', value: 1}
  - name: HomingTagFailedOver
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_tag_failed_over{job="homing",instance="d1:8080",tag="pair"}', values: '0x20 1x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="HomingTagFailedOver"}', value: 1}
  - name: HomingProxyLeft
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_mail_accepts{job="homing",instance="d1:8080"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingProxyLeft"}', value: 1}
  - name: HomingNoFailoverQuorum
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_health_votes_missing{job="homing",instance="d1:8080"}', values: '0x20 1x40'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="HomingNoFailoverQuorum"}', value: 1}
  - name: a total outage pages once, from its start to its repair
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '0x4 1 0x14 1 0x20'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="partly"}', values: '0x4 1 0x14 1 0x20'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d3:8080",answer="partly"}', values: '0x4 1 0x14 1 0x20'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '0x5 1x14 0x20'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="no"}', values: '0x5 1x14 0x20'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d3:8080",answer="no"}', values: '0x5 1x14 0x20'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '0x4 0+600x15 9000x20'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d2:8080",protocol="imap",result="failed"}', values: '0x4 0+600x15 9000x20'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d3:8080",protocol="imap",result="failed"}', values: '0x4 0+600x15 9000x20'}
      - {series: 'homing_backend_kept{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '0x5 1x14 0x20'}
      - {series: 'homing_backend_kept{job="homing",instance="d2:8080",backend="10.0.0.1",tag=""}', values: '0x5 1x14 0x20'}
      - {series: 'homing_backend_kept{job="homing",instance="d3:8080",backend="10.0.0.1",tag=""}', values: '0x5 1x14 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 27m
        exp_samples:
          - {labels: '{alertname="HomingNobodyCanLogIn"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 27m
        exp_samples: []
  - name: a failing backend pages once, by name
    interval: 1m
    input_series:
      - {series: 'homing_tier_verdict{job="homing",instance="d1:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_tier_verdict{job="homing",instance="d2:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_tier_verdict{job="homing",instance="d3:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_tier_unknown_proxies{job="homing",instance="d1:8080"}', values: '0x60'}
      - {series: 'homing_tier_unknown_proxies{job="homing",instance="d2:8080"}', values: '0x60'}
      - {series: 'homing_tier_unknown_proxies{job="homing",instance="d3:8080"}', values: '0x60'}
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d3:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_tier_fault{job="homing",instance="d1:8080",answer="partly",cause="backend_full",backend="10.0.0.1"}', values: '1x60'}
      - {series: 'homing_tier_fault{job="homing",instance="d2:8080",answer="partly",cause="backend_full",backend="10.0.0.1"}', values: '1x60'}
      - {series: 'homing_tier_fault{job="homing",instance="d3:8080",answer="partly",cause="backend_full",backend="10.0.0.1"}', values: '1x60'}
      - {series: 'homing_backend_not_accepting{job="homing",instance="d1:8080",backend="10.0.0.1",tag=""}', values: '1x60'}
      - {series: 'homing_backend_not_accepting{job="homing",instance="d2:8080",backend="10.0.0.1",tag=""}', values: '1x60'}
      - {series: 'homing_backend_not_accepting{job="homing",instance="d3:8080",backend="10.0.0.1",tag=""}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingNotEverybodyCanLogIn"}', value: 1}
    alert_rule_test:
      - alertname: HomingNotEverybodyCanLogIn
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: homing, severity: critical}
            exp_annotations:
              summary: Some users cannot log in, or get no mail
              description: backend_full at backend 10.0.0.1. homing status has the details, and the next command.
  - name: an outage that alternates between partly and no pages
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '1 0 1 0 1 0'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '0 1 0 1 0 1'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="HomingNotEverybodyCanLogIn"}', value: 1}
  - name: an outage that grows, pauses and returns pages once
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x20'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '1x3 0x5 1 0x9'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '0x3 1x2 0x13'}
    promql_expr_test:
      - expr: sum by (alertname) (count_over_time(ALERTS{alertstate='firing',severity='critical'}[20m]))
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="HomingNotEverybodyCanLogIn"}', value: 10}
      - expr: count by (alertname) (ALERTS{severity='critical'})
        eval_time: 16m
        exp_samples: []
  - name: a fenced proxy does not speak for the tier
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '0x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d3:8080",answer="no"}', values: '0x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="no"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="yes"}', values: '0x60'}
      - {series: 'homing_fencing_lease_seconds{job="homing",instance="d2:8080"}', values: '0x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d2:8080"}', values: '3x60'}
      - {series: 'homing_tier_unknown_proxies{job="homing",instance="d2:8080"}', values: '2x60'}
      - {series: 'homing_tier_unknown_proxies{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'homing_tier_unknown_proxies{job="homing",instance="d3:8080"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples: []
  - name: proxies that reject each other page once
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors_refusing{job="homing",instance="d1:8080"}', values: '2x60'}
      - {series: 'homing_ring_directors_refusing{job="homing",instance="d2:8080"}', values: '2x60'}
      - {series: 'homing_ring_directors_refusing{job="homing",instance="d3:8080"}', values: '2x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingTierPartitioned"}', value: 1}
  - name: a certificate is announced once, and a short-lived one only when it is due
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_certificate_renew_by_seconds{job="homing",instance="d1:8080",purpose="backend",impact="logins"}', values: '900x60'}
      - {series: 'homing_certificate_renew_by_seconds{job="homing",instance="d2:8080",purpose="backend",impact="logins"}', values: '900x60'}
      - {series: 'homing_certificate_renew_by_seconds{job="homing",instance="d3:8080",purpose="backend",impact="logins"}', values: '900x60'}
      - {series: 'homing_certificate_renew_by_seconds{job="homing",instance="d1:8080",purpose="mail",impact="logins"}', values: '300000x60'}
      - {series: 'homing_mail_certificate_expiry_seconds{job="homing",instance="d1:8080"}', values: '430000x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingCertificateExpires"}', value: 1}
  - name: one mailbox or a flood pages nobody
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_mail_logins_total{job="homing",instance="d1:8080",protocol="imap",result="failed"}', values: '0+600x60'}
      - {series: 'homing_mail_turned_away_total{job="homing",instance="d1:8080",reason="limit"}', values: '0+600x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples: []
  - name: one dead proxy is a risk
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '0x60'}
      - {series: 'homing_tier_verdict{job="homing",instance="d1:8080",answer="at_risk"}', values: '1x60'}
      - {series: 'homing_tier_verdict{job="homing",instance="d3:8080",answer="at_risk"}', values: '1x60'}
      - {series: 'homing_tier_fault{job="homing",instance="d1:8080",answer="at_risk",cause="proxy_silent",proxy="d2:9090"}', values: '1x60'}
      - {series: 'homing_tier_fault{job="homing",instance="d3:8080",answer="at_risk",cause="proxy_silent",proxy="d2:9090"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingDown"}', value: 1}
          - {labels: '{alertname="HomingTierAtRisk"}', value: 1}
    alert_rule_test:
      - alertname: HomingTierAtRisk
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: homing, severity: warning}
            exp_annotations:
              summary: Everybody can log in, but the tier is at risk
              description: proxy_silent at proxy d2:9090. homing status has the details, and the next command.
  - name: all proxies are down
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x5 0x55'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x5 0x55'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x5 0x55'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
  - name: all pods have vanished
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080",namespace="mail"}', values: '1x5 stale'}
      - {series: 'up{job="homing",instance="d2:8080",namespace="mail"}', values: '1x5 stale'}
      - {series: 'up{job="homing",instance="d3:8080",namespace="mail"}', values: '1x5 stale'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
  - name: all pods of one of two tiers have vanished
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080",namespace="mail"}', values: '1x5 stale'}
      - {series: 'up{job="homing",instance="d1:8080",namespace="staging"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
  - name: no proxy was ever scraped
    interval: 1m
    input_series:
      - {series: 'up{job="node"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingAllProxiesGone"}', value: 1}
  - name: deferrals by a backend count, and those for a quota do not
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_mail_deliveries_deferred_total{job="homing",instance="d1:8080",cause="backend"}', values: '0+60x60'}
      - {series: 'homing_mail_deliveries_deferred_total{job="homing",instance="d2:8080",cause="quota"}', values: '0+60x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate='firing'})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="HomingDeliveriesFail"}', value: 1}
  - name: a recovery in steps does not page again
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="no"}', values: '1x5 0x30'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '0x5 1x9 0x20'}
      - {series: 'homing_tier_verdict{job="homing",instance="d1:8080",answer="partly"}', values: '0x5 1x9 0x20'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 21m
        exp_samples:
          - {labels: '{alertname="HomingNobodyCanLogIn"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="HomingNobodyCanLogIn"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate='firing',severity='critical'})
        eval_time: 21m
        exp_samples: []
  - name: a proxy without a verdict does not overrule one with a verdict
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d2:8080",answer="partly"}', values: '1x60'}
      - {series: 'homing_everybody_can_log_in{job="homing",instance="d1:8080",answer="partly"}', values: '0x60'}
      - {series: 'homing_tier_verdict{job="homing",instance="d1:8080",answer="partly"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples: []
  - name: a proxy that is alone pages if the others run
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d3:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d2:8080"}', values: '3x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingTierPartitioned"}', value: 1}
