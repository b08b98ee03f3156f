# Each lasting trouble alone, and the alerts that it sets off. A case that depends on the minute goes into delays.yml.
rule_files: ["../../../../dist/prometheus/homing-alerts.yml"]
evaluation_interval: 10m
tests:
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
