# An outage pages once for the tier, and nothing else pages.
rule_files: ["../../../../dist/prometheus/homing-alerts.yml"]
evaluation_interval: 1m
tests:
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
      - {series: 'homing_tier_fault{job="homing",instance="d1:8080",answer="at_risk",code="proxy_unresponsive",cause="proxy_silent",proxy="d2:9090"}', values: '1x60'}
      - {series: 'homing_tier_fault{job="homing",instance="d3:8080",answer="at_risk",code="proxy_unresponsive",cause="proxy_silent",proxy="d2:9090"}', values: '1x60'}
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
              description: proxy_unresponsive at proxy d2:9090. homing status has the details, and the next command.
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
  - name: two halves warn, and page nobody
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'homing_ring_alone{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'homing_ring_directors{job="homing",instance="d2:8080"}', values: '2x60'}
      - {series: 'homing_fencing_lease_seconds{job="homing",instance="d2:8080"}', values: '20x60'}
      - {series: 'homing_fencing_half{job="homing",instance="d2:8080"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingHalf"}', value: 1}
  - name: a mutual removal pages once
    interval: 1m
    input_series:
      - {series: 'up{job="homing",instance="d1:8080"}', values: '1x60'}
      - {series: 'up{job="homing",instance="d2:8080"}', values: '1x60'}
      - {series: 'homing_ring_mutual_removal{job="homing",instance="d1:8080"}', values: '0x10 1x50'}
      - {series: 'homing_ring_mutual_removal{job="homing",instance="d2:8080"}', values: '0x10 1x50'}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate='firing',severity='critical'}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HomingMutualRemoval"}', value: 1}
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
