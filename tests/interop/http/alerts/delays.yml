# Alerts that must not fire too early, or for a short trouble.
rule_files: ["../../../../dist/prometheus/homing-alerts.yml"]
evaluation_interval: 1m
tests:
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
