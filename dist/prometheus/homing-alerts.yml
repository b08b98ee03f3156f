# Alerts for Homing. Prometheus loads this file by rule_files; the job that scrapes /metrics is called
# homing. docs/operate/monitoring.md says how to set that up.
#
# Page on severity critical: an outage raises one such alert for the tier. The warnings have its details.
# Of the first two alerts, the one that fires first lasts until the tier has been well for 5 minutes, and silences the
# other. They read ALERTS for that, since a Prometheus before 2.42 rejects a file with keep_firing_for.
# A tier is a job, and in Kubernetes a namespace.
groups:
  - name: homing
    rules:
      - alert: HomingNobodyCanLogIn
        # A proxy that is cut off knows only its own users, so all must agree.
        expr: >-
          min by (job, namespace) (homing_everybody_can_log_in{answer="no"}) == 1
          unless on (job, namespace) ALERTS{alertname="HomingNotEverybodyCanLogIn", alertstate="firing"}
          or max by (job, namespace) (ALERTS{alertname="HomingNobodyCanLogIn", alertstate="firing"})
          and on (job, namespace) (
            homing_tier_verdict{answer="partly"} == 1
            or min by (job, namespace) (max without (answer) (max_over_time(homing_everybody_can_log_in{answer=~"partly|no"}[5m]))) == 1
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Nobody can log in"
          description: >-
            {{ range printf "topk(5, max by (code, cause, backend, proxy) (homing_tier_fault{job=%q,namespace=%q,answer=~'partly|no'}))" $labels.job $labels.namespace | query -}}
            {{ or .Labels.code .Labels.cause }}{{ with .Labels.backend }} at backend {{ . }}{{ end }}{{ with .Labels.proxy }} at proxy {{ . }}{{ end }}.
            {{ end }}homing status has the details, and the next command.
      - alert: HomingNotEverybodyCanLogIn
        # Both answers count, or an outage that alternates between them would never page. Only the proxies
        # that reach the most others count, and one without a verdict only if none has one.
        expr: >-
          max by (job, namespace) (
            homing_everybody_can_log_in{answer=~"partly|no"}
            unless ignoring (answer) homing_only_maintenance == 1
            unless ignoring (answer) homing_tier_unknown_proxies
              > on (job, namespace) group_left () min by (job, namespace) (homing_tier_unknown_proxies)
            unless ignoring (answer) (
              homing_everybody_can_log_in unless homing_tier_verdict and on (job, namespace) homing_tier_verdict
            )
          ) == 1
          unless on (job, namespace) ALERTS{alertname="HomingNobodyCanLogIn", alertstate="firing"}
          or max by (job, namespace) (ALERTS{alertname="HomingNotEverybodyCanLogIn", alertstate="firing"})
          and min by (job, namespace) (max without (answer) (max_over_time(homing_everybody_can_log_in{answer=~"partly|no"}[5m]))) == 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Some users cannot log in, or get no mail"
          description: >-
            {{ range printf "topk(5, max by (code, cause, backend, proxy) (homing_tier_fault{job=%q,namespace=%q,answer=~'partly|no'}))" $labels.job $labels.namespace | query -}}
            {{ or .Labels.code .Labels.cause }}{{ with .Labels.backend }} at backend {{ . }}{{ end }}{{ with .Labels.proxy }} at proxy {{ . }}{{ end }}.
            {{ end }}homing status has the details, and the next command.
      - alert: HomingAllProxiesGone
        # Pods without an address vanish from service discovery. Only the past shows which namespace had some.
        expr: >-
          (max by (job, namespace) (max_over_time(up{job="homing"}[1d])) unless on (job, namespace) up{job="homing"} == 1)
          or on (job) absent(up{job="homing"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No proxy responds"
          description: "All proxies are down, or Prometheus cannot scrape them in a job named homing. Try a login, and homing status at a proxy. For a tier that was removed, silence this for a day."
      - alert: HomingTierPartitioned
        expr: >-
          count by (job, namespace) (
            (homing_ring_alone == 1 and homing_ring_directors > 1 unless homing_fencing_lease_seconds)
            or homing_ring_directors_refusing > 0
          )
          and on (job, namespace) count by (job, namespace) (up{job="homing"} == 1) > 1
          unless on (job, namespace) homing_everybody_can_log_in{answer="yes"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Proxies serve without reaching the others"
          description: "Logins work, but a user can be on two backends. homing proxy list shows the sides. Repair the network or the ring's certificates, or stop the smaller side."
      - alert: HomingMutualRemoval
        expr: max by (job, namespace) (homing_ring_mutual_removal) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Two proxies have removed each other"
          description: "Users may have been on two backends, so check their mailboxes. The lower address stays: run homing proxy add there for the other one."
      - alert: HomingTierAtRisk
        expr: max by (job, namespace) (homing_tier_verdict{answer="at_risk"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Everybody can log in, but the tier is at risk"
          description: >-
            {{ range printf "topk(5, max by (code, cause, backend, proxy) (homing_tier_fault{job=%q,namespace=%q,answer=~'at_risk'}))" $labels.job $labels.namespace | query -}}
            {{ or .Labels.code .Labels.cause }}{{ with .Labels.backend }} at backend {{ . }}{{ end }}{{ with .Labels.proxy }} at proxy {{ . }}{{ end }}.
            {{ end }}homing status has the details, and the next command.
      - alert: HomingDown
        expr: up{job="homing"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} does not respond"
          description: "Its metrics could not be read for a minute. It serves no clients, and login processes beside it get no responses."
      - alert: HomingUserSuspendedTooLong
        expr: max by (job) (homing_oldest_suspension_age_seconds) > 3600
        labels: {severity: warning}
        annotations:
          summary: "A user has been suspended for {{ $value | humanizeDuration }}"
          description: "The user cannot log in, and mail bounces when the MTA gives up. homing user suspend lists the suspensions with their reasons, and homing user resume lifts one."
      - alert: HomingUserMapsDiffer
        expr: homing_user_maps_differ == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the proxies have different user maps"
          description: "Users whose home has changed fail temporarily. homing status names the proxy: give all the same file, and reload them."
      - alert: HomingHomesUnsupported
        expr: homing_homes_unsupported == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the ring cannot change the home of a user"
          description: "A proxy has no state_path, or is Dovecot's director. Suspensions, migrations and standbys do not work. homing status names the proxy."
      - alert: HomingStateUnwritable
        expr: homing_state_unwritable == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot save its state"
          description: "The disk of state_path is full or read-only: homing status has the error. Suspensions and failovers cannot complete, and a restart of all proxies loses changes."
      - alert: HomingRestarted
        expr: changes(process_start_time_seconds{job="homing"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} was started {{ $value }} times in 15 minutes"
          description: "Its log says why it ended."
      - alert: HomingNotHandshaked
        expr: homing_ring_handshaked == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} has not joined the ring"
          description: "All logins there wait and fail. Can it reach the other proxies of its configuration?"
      - alert: HomingRingNotSynced
        expr: homing_ring_synced == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }}: the ring is not synced"
          description: "New users wait until the proxies agree. /api/v1/ring shows which connection is stalled."
      - alert: HomingAlone
        expr: homing_ring_alone == 1 and homing_ring_directors > 1 unless homing_fencing_lease_seconds
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} reaches none of the others"
          description: "Users that log in on both sides may get sessions on two backends."
      - alert: HomingRingSplit
        expr: homing_ring_directors_missing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} does not reach {{ $value }} proxies of its list"
          description: "They are down, or serve in a ring of their own. homing status names them."
      - alert: HomingRingRefused
        expr: homing_ring_directors_refusing > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} and {{ $value }} others reject each other"
          description: "homing status names them. Check the ring's secret or certificates, the list of proxies, and their releases."
      - alert: HomingDoublePlacement
        expr: increase(homing_double_placements_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} users were on two backends ({{ $labels.instance }})"
          description: "Two proxies had placed them differently, and one side was kicked: after a partition, or with clocks that differ."
      - alert: HomingNeighbourSlow
        expr: homing_ring_connection_ping_seconds{side=~"left|right"} > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: proxy {{ $labels.director }} responds after {{ $value }} s"
          description: "Changes and new users go round the ring that much later."
      - alert: HomingLookupsTimeOut
        expr: sum by (instance, reason) (rate(homing_lookups_timed_out_total[5m])) > 0.05
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Logins fail at {{ $labels.instance }}: {{ $labels.reason }}"
          description: "{{ $value }} a second waited for a backend until their deadline."
      - alert: HomingLookupsRefused
        expr: sum by (instance, reason) (rate(homing_lookups_refused_total[5m])) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "New users are rejected at {{ $labels.instance }}: {{ $labels.reason }}"
          description: "table_full: user_table_limit; too_many_new_users: new_user_rate; no_such_tag: the log names the tag that no backend has; rules_differ: homing status names the setting."
      - alert: HomingLookupsMisconfigured
        expr: rate(homing_lookups_misconfigured_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The passdb gives {{ $labels.instance }} responses that it cannot use"
          description: "The log says which user and why."
      - alert: HomingLookupsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(homing_lookup_latency_seconds_bucket[5m]))) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "One of 100 lookups at {{ $labels.instance }} takes {{ $value }} s"
          description: "Lookups that did not wait for the ring: the machine is overloaded."
      - alert: HomingAuthUnreachable
        expr: rate(homing_auth_dial_failures_total[5m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot connect to Dovecot's auth"
          description: "Does auth run, is its client_limit reached, may Homing's user open its socket?"
      - alert: HomingUserTableNearlyFull
        expr: homing_users / homing_users_limit > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows {{ $value | humanizePercentage }} of the users that it may"
          description: "Beyond user_table_limit new users are rejected."
      - alert: HomingRingCertificateEnds
        expr: homing_ring_certificate_expiry_seconds - time() < 21 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The ring certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Then the other proxies reject it. homing proxy certificates DIR makes a new one, and a reload reads it."
      - alert: HomingMailCertificateEnds
        # A certificate that is valid for a few days is not due all its life.
        expr: >-
          homing_mail_certificate_expiry_seconds - time() < 14 * 86400
          unless min without (purpose, impact) (homing_certificate_renew_by_seconds{purpose="mail",impact!="none"}) > time()
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate for mail clients at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Then clients reject it. Does certbot renew it? Homing reads changed files by itself."
      - alert: HomingCertificateExpires
        expr: min by (job, namespace, purpose) (homing_certificate_renew_by_seconds{purpose!~"mail|ring",impact!="none"}) < time()
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate is due for renewal: {{ $labels.purpose }}"
          description: "homing proxy certificates names it, with its expiry. docs/guides/tls.md says how to renew it."
      - alert: HomingCrlExpires
        expr: homing_mail_crl_expiry_seconds - time() < 12 * 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A CRL for client certificates at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Then Homing rejects all certificates of its CA. Install the current CRL; Homing reads changed files by itself."
      - alert: HomingBackendDown
        expr: max by (backend, tag) (homing_backend_up == bool 0) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} has been down for 15 minutes"
          description: "It gets no new users. homing backend enable {{ $labels.backend }} ends that."
      - alert: HomingNoBackend
        expr: sum by (instance, tag) (homing_backend_up * homing_backend_vhosts) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no backend of the tag '{{ $labels.tag }}' accepts users"
          description: "All are down or have no weight: new users of that tag wait and fail."
      - alert: HomingTagFailedOver
        expr: max by (tag) (homing_tag_failed_over) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Tag {{ $labels.tag }} has failed over to its standby"
          description: "It has no reserve now. Bring the primary's copy up to date, then run homing failback {{ $labels.tag }}."
      - alert: HomingBackendFailsCheck
        expr: max by (backend, tag, check) (homing_backend_check_up) == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} fails check {{ $labels.check }}"
          description: "All proxies that check it say so. homing backend health has the error, and what was decided."
      - alert: HomingBackendDownByHealth
        expr: max by (backend, tag) (homing_backend_down_by_health) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} was taken down by health"
          description: "Its users are moved away. It comes back by itself when it passes its checks."
      - alert: HomingBackendKept
        expr: max by (backend, tag) (homing_backend_kept) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} fails, and stays in service"
          description: "Too few others of its tag would be left, or too few proxies agree: homing backend health has the reason."
      - alert: HomingBackendNotAccepting
        expr: max by (backend, tag) (max_over_time(homing_backend_not_accepting[2m])) == 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} serves its sessions, but greets no new client"
          description: "New logins of its users fail temporarily. Dovecot's log names the process limit to raise."
      - alert: HomingFenceCommandFails
        expr: max by (backend, tag) (homing_backend_fence_failed) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} has failed, and the fence command does not succeed"
          description: "Its users fail temporarily. homing backend health has the reason. Stop the backend by hand, then run homing backend health overrule {{ $labels.backend }}."
      - alert: HomingBackendSeenDifferently
        expr: max by (backend, tag, check) (homing_backend_check_up) > min by (backend, tag, check) (homing_backend_check_up)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} passes check {{ $labels.check }} at some proxies only"
          description: "Does a proxy not reach it, or is its certificate or password another one?"
      - alert: HomingCheckNotMade
        expr: homing_backend_checks_unknown > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} health checks say nothing"
          description: "They cannot be made: a password file that cannot be read, no descriptors. homing backend health has the reason."
      - alert: HomingFenced
        expr: homing_fencing_lease_seconds == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is fenced, and rejects all logins"
          description: "It reaches no majority of the proxies. homing status names those that are missing, and the way out."
      - alert: HomingHalf
        expr: homing_fencing_half == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves without the other proxy, and moves nobody"
          description: "Failovers, drains and changes of backends do not work. Start or reconnect the other proxy. If it is switched off, run homing proxy remove --force."
      - alert: HomingFencingVoid
        expr: max by (director) (homing_fencing_director_unfenced) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The promise of fencing is void: {{ $labels.director }} serves unfenced"
          description: "A partition can put a user on two backends. Upgrade that proxy and set director_fencing = true, or remove it from the ring."
      - alert: HomingMovesTimeOut
        expr: increase(homing_move_timeouts_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} moves took too long ({{ $labels.instance }})"
          description: "Flush scripts or kicks do not end: see the log."
      - alert: HomingSessionsNotEnded
        expr: increase(homing_sessions_not_ended_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "Sessions go on that {{ $labels.instance }} was to end"
          description: "Users who were moved or kicked may have their mailbox open on two backends. The log has the reason."
      - alert: HomingMailLoginsFail
        expr: sum by (instance, protocol) (rate(homing_mail_logins_total{result="failed"}[5m])) > 0.05
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Mail clients cannot log in at {{ $labels.instance }} ({{ $labels.protocol }})"
          description: "{{ $value }} logins a second fail though nobody has rejected the password. The log names the backend."
      - alert: HomingMailLoginsSlow
        expr: histogram_quantile(0.9, sum by (instance, protocol, le) (rate(homing_mail_login_duration_seconds_bucket[5m]))) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One of 10 logins at {{ $labels.instance }} ({{ $labels.protocol }}) takes {{ $value }} s"
          description: "From the password to the backend's OK. homing backend health shows the login times of each backend."
      - alert: HomingMailClientsTurnedAway
        expr: sum by (instance, reason) (rate(homing_mail_turned_away_total{reason!="evicted"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room for new clients: {{ $labels.reason }}"
          description: "limit: too many connections; memory: the buffer budget is used up; wait: the CPU is overloaded."
      - alert: HomingLimitNearlyReached
        expr: homing_mail_limit_usage_ratio >= 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has nearly reached a limit: {{ $labels.limit }}"
          description: "homing status names the remedy. homing check --clients prints the lines to change."
      - alert: HomingAccountUnderAttack
        expr: max by (job) (homing_mail_accounts_under_attack) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Accounts under a brute force attack: {{ $value }}"
          description: "homing user failures --attacks lists them. brute_force = slow limits the guesses, and homing ban keeps an address out."
      - alert: HomingMailSessionsMisplaced
        expr: increase(homing_mail_sweep_found_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found sessions at a wrong backend late"
          description: "Only the periodic sweep found and closed them. Until then their users may have been on two backends."
      - alert: HomingProxyLeft
        expr: homing_mail_accepts == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Proxy {{ $labels.instance }} has rejected all clients for 30 minutes"
          description: "It has left the tier by homing proxy drain. Run homing proxy resume there when the maintenance is over. Or its settings differ from those of the others, which homing status shows."
      - alert: HomingNoFailoverQuorum
        expr: homing_health_votes_missing > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no quorum for failover"
          description: "A failed backend would stay in service. Check the other proxies, their health listeners and health_quorum."
      - alert: HomingDeliveriesFail
        expr: sum by (instance) (rate(homing_mail_requests_total{protocol="lmtp",result=~"failed|in_doubt"}[5m]) or rate(homing_mail_deliveries_deferred_total{cause="backend"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Deliveries are deferred at {{ $labels.instance }}"
          description: "{{ $value }} recipients a second get a temporary failure. The log names the backend and the cause."
      - alert: HomingSpoolFails
        expr: increase(homing_lmtp_spool_failures_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The LMTP spool of {{ $labels.instance }} cannot hold messages"
          description: "They get 452. Check the free space in lmtp_spool_dir, and lmtp_spool_limit."
      - alert: HomingUserMapRefused
        expr: homing_user_map_refused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rejected a new user map"
          description: "The old map is in force, so new users may have no home. homing user-map says why, and what to do."
      - alert: HomingUserMapFails
        expr: rate(homing_user_map_failures_total[2m]) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "The socketmap of user_map fails at {{ $labels.instance }}"
          description: "Logins fail temporarily, and deliveries are deferred. The log names the cause."
      - alert: HomingBackendDistrusts
        expr: homing_mail_backend_trust{trust="no"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Backend {{ $labels.backend }} does not trust {{ $labels.instance }}"
          description: "All clients share one address there, so brute force by one delays everybody. The log has the line to add."
      - alert: HomingDescriptorsNearlyGone
        expr: process_open_fds{job="homing"} / process_max_fds{job="homing"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its descriptors open"
          description: "Each mail session and each connection of a login process needs two: client_limit and LimitNOFILE."
      - alert: HomingHttpGuessed
        expr: rate(homing_http_unauthorized_total[5m]) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets HTTP requests with wrong tokens"
          description: "It may be brute force. The log has the source address."
