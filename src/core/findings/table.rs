//! The declarations of all findings. `docs/reference/findings.md` is generated from them.
//!
//! | part of a row | what it is |
//! |---|---|
//! | doc comment | what the finding means, and what to do. The manual prints it |
//! | `code(values)` | the name in JSON and metrics, and the values that `text` and `next` use |
//! | cause, severity | a [`Cause`], and the worst [`Answer`] that the finding gives the verdict |
//! | `own` | the worst answer that it gives a proxy's own report. Default: `Yes` |
//! | `listed` | see [`Listed`]. Default: `Always` |
//! | `heading` | the verdict's first words, with `{}` for the culprits. Default: only those |
//! | `text` | the words after the heading |
//! | `next`, `see` | the next command, and the place in the manual |

use super::{Answer, Cause, Declaration, Listed, Statement, findings};

findings! {
    // Real logins and deliveries.

    /// Check the backend's certificate, its name, and `ssl_client_ca_file`. `homing backend trust` pins a key.
    backend_tls(): BackendTls, No,
        heading: "TLS with {} fails",
        next: "homing proxy certificates", see: "docs/guides/backend-tls.md";
    /// Other proxies have no such failure. Check this proxy's `ssl_client_ca_file` and `homing.pins`.
    proxy_backend_tls(): BackendTls, No,
        heading: "TLS with backends fails at {}",
        next: "homing proxy certificates", see: "docs/guides/backend-tls.md";
    /// The backend accepts no connections, hangs up, or does not respond.
    backend_unreachable(backend): BackendUnreachable, No,
        heading: "connections to {} fail or hang",
        next: "homing backend show {backend}", see: "docs/operate/troubleshooting.md#a-backend-is-dead";
    /// Other proxies reach them. Check this proxy's routes and firewall.
    proxy_backends_unreachable(): BackendUnreachable, No,
        heading: "backends cannot be reached from {}",
        next: "homing backend health", see: "docs/guides/load-balancers.md#a-proxy-that-reaches-no-backend";
    /// Anybody could log in there. The log names the account. Homing tries again each minute.
    wrong_password_accepted(backends): BackendOpen, Partly, own: Partly,
        text: "a wrong password is accepted at {backends}, so no client may log in there: remove nopassword from the \
               passdb, or set mail_auth",
        next: "homing user failures", see: "docs/guides/password-test.md#a-backend-that-accepts-it";
    /// The backend's passdb, userdb or storage has failed. For submission, check its relay.
    logins_fail(backend): LoginsFail, No,
        heading: "logins fail with a temporary error at {}",
        next: "homing backend show {backend}", see: "docs/operate/troubleshooting.md#a-backend-is-up-and-fails-logins";
    /// Repair that backend's passdb and userdb, or disable the backend. Meanwhile mail may bounce.
    logins_rejected(backend): LoginsRejected, No,
        heading: "known users are rejected, and nobody is served, at {}",
        text: "check the passdb and the userdb",
        next: "homing backend show {backend}", see: "docs/reference/metrics.md#which-failures-page";
    /// Processes that hang at a mount count against the limit. Repair the mount, or disable the backend.
    session_limit(backend): SessionLimit, No,
        heading: "known users are at their session limit, and nobody is served, at {}",
        text: "check whether its mount hangs, before you raise mail_max_userip_connections",
        next: "homing backend show {backend}", see: "docs/guides/health-checks.md#when-a-backend-loses-its-mount";
    /// The command shows the backend's responses. Check the backend's log, and its disks.
    deliveries_deferred(backend): DeliveriesDeferred, Partly,
        heading: "mail is deferred by {}",
        next: "homing backend show {backend}", see: "docs/operate/troubleshooting.md#a-disk-is-full";
    /// Find the bottleneck.
    logins_slow(backend): LoginsSlow, Partly,
        heading: "logins take over 5 s at {}",
        next: "homing backend show {backend}", see: "docs/operate/troubleshooting.md#logins-are-slow";
    /// Start that service. The command has its error.
    auth_fails(): AuthFails, No,
        heading: "the auth service fails at {}",
        next: "homing user failures", see: "docs/guides/authentication.md";
    /// Repair the map or its server, or give all proxies the same map and aliases. The command has the error.
    user_map_fails(): AuthFails, No,
        heading: "user_map or the aliases fail users at {}",
        next: "homing user failures", see: "docs/guides/local-disks.md";
    /// Enable a backend of the users' tag, or give it a weight.
    users_without_backend(): NoBackend, No,
        heading: "no backend takes the users of {}",
        next: "homing backend list", see: "docs/guides/backends.md#tags";
    /// The ring does not decide on their backends.
    ring_stalled(): RingStalled, No,
        heading: "users wait for the ring at {}",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#the-proxies-disagree";
    /// The ring is sound. Check the load of their old backend, which is slow to close sessions, and any flush script.
    moves_stalled(): RingStalled, No,
        heading: "users who are being moved wait at {}",
        text: "their old sessions or a flush script have not ended",
        next: "homing backend list", see: "docs/reference/flush-scripts.md";
    /// Raise the limit, or add a proxy. If it is the source ports, another finding names them.
    proxy_full(): ProxyFull, No,
        heading: "a limit turns clients away at {}",
        next: "homing proxy list", see: "tuning.md#check-the-limits";
    /// Make room in `lmtp_spool_dir`, or raise `lmtp_spool_limit`.
    spool_fails(): SpoolFails, Partly,
        heading: "mail is deferred because the spool is full or broken at {}",
        next: "homing user failures", see: "docs/operate/troubleshooting.md#a-disk-is-full";
    /// A proxy of a later release reports a kind of failure that this one does not know. Ask that proxy.
    unknown_failures(): LoginsFail, No,
        heading: "users fail at {}, for a reason that only its release knows",
        next: "homing user failures", see: "docs/operate/upgrades.md#what-stays-compatible";

    // Listeners.

    /// Restore the load balancer's `send-proxy-v2`.
    proxy_headers_stopped(balancer, listener): HeadersStopped, Partly,
        text: "load balancer {balancer} has stopped sending PROXY headers, and listener {listener} serves nobody: \
               switch them on again (HAProxy: send-proxy-v2)",
        next: "homing config show", see: "docs/guides/load-balancers.md#client-addresses";
    /// These are often the load balancer's health checks.
    proxy_headers_missing(balancer, listener): HeadersMissing, Yes,
        text: "connections of load balancer {balancer} to listener {listener} were closed for lack of a PROXY \
               header (HAProxy: send-proxy-v2, check-send-proxy)",
        next: "homing config show", see: "docs/guides/load-balancers.md#client-addresses";
    /// Any stranger can cause this. It matters if users complain.
    certificate_rejected(client, listener): CertificateRejected, Yes,
        text: "client {client} has rejected the certificate of listener {listener}: check its names and its chain",
        next: "homing proxy certificates", see: "docs/guides/tls.md#which-certificate-a-client-gets";
    /// If the client is your MTA, its mail is being deferred.
    not_allowed(client, listener): NotAllowed, Yes,
        text: "client {client} is not in allow of listener {listener}: add it if it is one of your servers",
        next: "homing config show", see: "docs/reference/configuration.md#who-may-connect";
    /// The brute force limits of a shared address delay logins with correct passwords.
    address_delayed(users, seconds, address, minutes): AddressDelayed, Yes,
        text: "right passwords of {users} users have waited up to {seconds} s behind other logins from {address} in \
               the last {minutes} minutes: let a webmail name its clients (login_trusted_networks), or add a NAT \
               that you trust to mail_unlimited_networks",
        next: "homing user failures", see: "docs/guides/webmail.md#wrong-passwords";

    // Backends and their checks.

    /// Repair the backend, or disable it.
    checks_fail(error): ChecksFail, No,
        heading: "health checks fail at {}",
        text: "{error}",
        next: "homing backend health", see: "docs/operate/troubleshooting.md#the-storage-check-fails";
    /// Its users log in elsewhere. Repair the backend.
    backend_failed_over(error): ChecksFail, AtRisk,
        heading: "health checks have taken {} out of service",
        text: "{error}",
        next: "homing backend health", see: "docs/operate/troubleshooting.md#a-backend-is-dead";
    /// Homing has run the fence command because of this error.
    backend_fenced(error): ChecksFail, No,
        heading: "Homing has fenced and taken {} out of service",
        text: "{error}",
        next: "homing backend health", see: "docs/guides/nfs.md#a-fenced-backend-comes-back";
    /// If that happens at 100 sessions, set Dovecot's `service_count`.
    backend_full(): BackendFull, No,
        heading: "new logins get no greeting or no session from {}",
        text: "raise process_limit of the service that Dovecot's log names, unless the mount hangs",
        next: "homing backend health", see: "docs/guides/health-checks.md#a-full-backend";
    /// Enable a backend of that tag, or give it a weight.
    no_backend(tags): NoBackend, No,
        heading: "no backend accepts new users",
        text: "{tags}",
        next: "homing backend list", see: "docs/guides/backends.md#tags";
    /// The setting `backends` has it.
    backend_missing(backends, backend): BackendMissing, AtRisk,
        heading: "the ring lacks a configured backend",
        text: "{backends}; add it, or take it out of the configuration file and reload",
        next: "homing backend add {backend}", see: "docs/operate/maintenance.md#adding-and-removing-a-backend";
    /// After a correction of `backends`, reload.
    backend_retagged(arguments): BackendMissing, AtRisk,
        heading: "a backend has another tag in the ring than in the configuration",
        text: "correct the configuration, or drain and remove it, and run `homing backend add {arguments}`",
        next: "homing backend list", see: "docs/operate/maintenance.md#adding-and-removing-a-backend";
    /// No proxy has it in `backends`.
    backend_unlisted(backends, backend): BackendUnlisted, AtRisk,
        heading: "the ring has a backend that is not configured",
        text: "{backends}; add it to the configuration, or drain and remove it",
        next: "homing backend show {backend}", see: "docs/operate/maintenance.md#adding-and-removing-a-backend";
    /// An operator has held the backend up. That does not end by itself.
    backend_held_up(backend): ManualOverride, Yes,
        heading: "a manual override keeps {} in service, even if it fails",
        next: "homing backend health release {backend}", see: "docs/guides/failover.md#manual-override";
    /// An operator has disabled the backend. That does not end by itself.
    backend_held_down(backend): ManualOverride, Yes,
        heading: "a manual override keeps {} out of service",
        next: "homing backend enable {backend}", see: "docs/guides/failover.md#manual-override";
    /// The backend's users have nowhere to go.
    no_substitute(): NoFailover, Yes,
        heading: "no other backend of the tag can replace {}: repair it, or add or enable another",
        next: "homing backend health", see: "docs/guides/failover.md#when-users-do-not-move";
    /// The other side may lack mail.
    pair_does_not_switch(): NoFailover, Yes,
        heading: "the other side of the pair does not replace {} by itself: repair it. Before `homing failover` or \
                  `homing failback`, make sure that the other copy has all mail",
        next: "homing backend health", see: "docs/guides/failover.md#when-users-do-not-move";
    /// Too few backends would be left.
    health_floor(): NoFailover, Yes,
        heading: "health_floor keeps {} in service: repair a backend, or run `homing backend disable` for one that \
                  cannot write any more",
        next: "homing backend health", see: "docs/guides/failover.md#when-users-do-not-move";
    /// The backend passes the checks of some proxies.
    split_vote(): NoFailover, Yes,
        heading: "the proxies disagree on {}, and no quorum sees a failure: check the routes and firewalls of those \
                  whose checks fail",
        next: "homing backend health", see: "docs/guides/failover.md#when-users-do-not-move";
    /// Most backends fail at once, so Homing moves nobody.
    shared_failure(): NoFailover, Yes,
        heading: "a shared failure keeps {} in service: check storage and authentication, or run `homing backend \
                  disable` for those that are dead",
        next: "homing backend health", see: "docs/operate/troubleshooting.md#most-backends-fail-at-once";
    /// The backend's failover or return needs a quorum.
    too_few_votes(): NoFailover, Yes,
        heading: "too few proxies vote to change the state of {}: start the missing ones, each with a health \
                  listener, or run `homing backend disable` or `enable`",
        next: "homing proxy list", see: "docs/guides/failover.md#who-decides";
    /// The checks only report.
    checks_passive(): NoFailover, Yes,
        heading: "health_act is off, or no check votes on {}: run `homing backend disable` or `enable`",
        next: "homing backend health", see: "docs/guides/failover.md#when-users-do-not-move";
    /// Such checks alert, and move nobody.
    checks_alert_only(): NoFailover, Yes,
        heading: "only checks with failover = false fail at {}: repair that service, or run `homing backend disable`",
        next: "homing backend health", see: "docs/guides/failover.md#when-users-do-not-move";
    /// A standby has no other finding, and its pair would not fail over.
    check_rejected(): NoFailover, AtRisk,
        heading: "a check's password or the certificate is rejected at {}, which will neither return to service \
                  nor take over a pair by itself: repair its passdb or certificate, or run `homing backend trust`",
        next: "homing backend health", see: "docs/guides/health-checks.md#a-rejected-password-or-certificate";
    /// Write a check, or remove the listener.
    health_listener_without_check(): NoFailover, AtRisk,
        heading: "there is a health listener but no health check at {}, so a dead backend goes unnoticed there: add \
                  a [[health_check]] table",
        next: "homing backend health", see: "docs/guides/health-checks.md#behind-dovecots-login-processes";
    /// Behind Dovecot's login processes there are no default checks.
    backends_unchecked(): Note, Yes,
        heading: "the backends have no health check, so Homing does not notice a dead one: keep poolmon, or add a \
                  [[health_check]] table",
        next: "homing backend health", see: "docs/guides/health-checks.md#behind-dovecots-login-processes";
    /// Check its password and TLS files.
    check_unusable(check, error): ProxyWarning, AtRisk,
        text: "health check {check} is {error}; repair that, and reload",
        next: "homing backend health", see: "docs/guides/health-checks.md#a-check-that-cannot-be-made";
    /// Too few proxies exchange votes.
    no_quorum(votes, needed): ProxyWarning, AtRisk, own: Partly,
        text: "no quorum for failover: {votes} of {needed} votes; this proxy takes no failed backend down. Check \
               the health listeners, their firewalls and health_quorum",
        next: "homing backend health", see: "docs/guides/failover.md#who-decides";
    /// Their votes are refused.
    voters_too_old(proxies): ProxyWarning, AtRisk,
        text: "{proxies} cannot vote on backends with Homing 1.3 or earlier: upgrade to 1.4.0 first",
        next: "homing backend health", see: "docs/guides/ring.md#a-proxy-that-is-too-old";
    /// The fence command has not succeeded yet.
    backend_unfenced(backend, status): ProxyWarning, AtRisk, own: Partly,
        text: "the users of backend {backend} fail temporarily until it is fenced: {status}",
        next: "homing backend health", see: "docs/guides/nfs.md#when-the-command-fails";
    /// Switch the backend off, or repair it. With `health_fence_command` Homing does the first by itself. At a
    /// disabled backend that works, `homing backend enable` lets these users log in again.
    failover_held(backend, users, why): ProxyWarning, No, own: Partly,
        text: "{users} cannot leave backend {backend}, which is down: {why}. After a failure health_fence_command \
               ends such a wait unattended",
        next: "homing backend show {backend}", see: "docs/guides/nfs.md#when-a-user-may-move";
    /// The users are served at that backend meanwhile, and the drain tries again.
    drain_held(backend, users, why): ProxyWarning, AtRisk,
        text: "the drain of backend {backend} waits for {users}: {why}",
        next: "homing backend show {backend}", see: "docs/guides/nfs.md#when-a-user-may-move";
    /// The lost proxy may have placed users whom no other knows. So new users get the backends of that time.
    hash_ring_held(backend, why): Note, Yes,
        text: "changes of backends and weights do not apply to new users yet. At backend {backend}, {why}",
        next: "homing backend show {backend}", see: "docs/guides/nfs.md#when-a-user-may-move";
    /// Other proxies have the command.
    fence_command_missing(proxies): ProxyWarning, AtRisk,
        text: "health_fence_command is missing at {proxies}: set it at all proxies",
        next: "homing backend health", see: "docs/guides/nfs.md#the-fence-command";
    /// Users are served, but a process that outlives its connection cannot be ended before its user moves.
    doveadm_fails(ports, why): ProxyWarning, AtRisk,
        text: "kicks by doveadm would fail at {ports}: {why}",
        next: "homing config show", see: "docs/guides/doveadm.md#kicks-at-backends";
    /// The load balancer takes the proxy out of service.
    proxy_isolated(): ProxyWarning, AtRisk, own: Partly,
        text: "this proxy reaches no backend, while most others do, so its /readyz fails. Check its routes and firewall",
        next: "homing backend health", see: "docs/guides/load-balancers.md#a-proxy-that-reaches-no-backend";
    /// A proxy cannot dial named backends, as Dovecot's director cannot.
    named_backends_unsupported(why): ProxyWarning, AtRisk, own: Partly,
        text: "named backends: {why}",
        next: "homing proxy list", see: "docs/guides/named-backends.md";
    /// The names do not resolve.
    backend_address_unknown(backends): ProxyWarning, AtRisk, own: Partly,
        text: "named backends: no address is known for {backends}: logins there fail. Check DNS",
        next: "homing backend list", see: "docs/guides/named-backends.md#lookups";
    /// If this lasts, look for a missing proxy.
    backend_address_changing(backends): ProxyWarning, AtRisk, own: Partly,
        text: "named backends: logins at {backends} wait until all proxies have confirmed the new address",
        next: "homing proxy list", see: "docs/guides/named-backends.md#a-new-address";
    /// The backend has reached its process limit.
    backend_not_accepting(backend, destination): Note, Yes, own: Partly, listed: Listed::Unless(Cause::BackendFull),
        text: "backend {backend} is not accepting: its sessions work, but new logins get no greeting, and new users \
               {destination}. In Dovecot, raise process_limit of the login services, or let each process serve many \
               clients",
        next: "homing backend health", see: "docs/guides/health-checks.md#a-full-backend";
    /// Connections time out, or have no route. The text says whether other proxies' checks pass.
    cannot_connect(proxy, backend, elsewhere): Note, Yes, own: Partly,
        text: "{proxy} cannot connect to backend {backend}, and rejects logins there{elsewhere}",
        next: "homing backend health", see: "docs/operate/troubleshooting.md#a-backend-is-dead";
    /// Add a backend, or give one a weight.
    no_weights(): Transient, Yes, own: No,
        text: "there is no backend with a weight",
        next: "homing backend list", see: "docs/operate/maintenance.md#adding-and-removing-a-backend";
    /// No backend of a tag accepts new users. The own answer is "partly" while another tag works.
    tag_closed(state): Transient, Yes, own: No,
        text: "{state}",
        next: "homing backend list", see: "docs/operate/maintenance.md#the-last-backend-of-a-tag";
    /// All backends of a tag that accept new users fail their checks. The own answer is "partly" while another tag
    /// works.
    tag_fails_checks(state): Transient, Yes, own: No,
        text: "{state}",
        next: "homing backend health", see: "docs/operate/troubleshooting.md#most-backends-fail-at-once";
    /// A backend that has users or gets new ones fails its last check.
    some_backends_fail_checks(state): Transient, Yes, own: Partly,
        text: "{state}",
        next: "homing backend health", see: "docs/guides/failover.md#what-homing-backend-health-shows";

    // Pairs.

    /// Repair that command. Users who wait for it make the verdict "partly" or "no".
    promote_failed(tag, error): PromotePending, AtRisk, own: Partly,
        text: "standby: tag {tag} is switching: logins wait until promote_command succeeds. It has failed, and is \
               repeated: {error}",
        next: "homing events", see: "docs/guides/pairs.md#drbd-and-zfs";
    /// The command still runs. Users who wait for it make the verdict "partly" or "no".
    promote_running(tag, proxy): PromotePending, AtRisk, own: Partly,
        text: "standby: tag {tag} is switching: logins wait until promote_command has succeeded at proxy {proxy}",
        next: "homing events", see: "docs/guides/pairs.md#drbd-and-zfs";
    /// If this lasts, look for a missing proxy or a full disk.
    tag_switching(tag, awaited): ProxyWarning, AtRisk, own: Partly,
        text: "standby: tag {tag} is switching: logins wait until {awaited}",
        next: "homing proxy list", see: "docs/guides/pairs.md#failover";
    /// The standby serves, and does so until you fail back.
    tag_failed_over(tag, date, why, advice): ProxyWarning, AtRisk,
        text: "standby: tag {tag} has failed over at {date}: {why}. {advice}, then run `homing failback {tag}`",
        next: "homing backend list", see: "docs/guides/pairs.md#failback";
    /// Homing does not serve an older copy by itself.
    standby_behind(tag): ProxyWarning, AtRisk, own: Partly,
        text: "standby: tag {tag} does not fail over: its standby was down when the primary failed, and lacks mail. \
               Repair the primary, or run `homing failover {tag} --force` to serve the older copy",
        next: "homing backend list", see: "docs/guides/pairs.md#a-standby-that-is-behind";
    /// The tag has not failed over by itself.
    failover_due(tag): ProxyWarning, AtRisk, own: Partly,
        text: "standby: the primaries of tag {tag} are down: `homing failover {tag}` lets its standby take over",
        next: "homing backend list", see: "docs/guides/pairs.md#manual-failover";
    /// The tag has only its standby.
    primary_missing(tag): ProxyWarning, AtRisk, own: Partly,
        text: "standby: tag {tag} cannot fail over: it has no primary. Add one, or remove the standby setting",
        next: "homing backend list", see: "docs/guides/pairs.md";
    /// Repair the standby before the primary fails too.
    standby_down(tag): ProxyWarning, AtRisk,
        text: "standby: tag {tag} cannot fail over: its standby is down, missing or without a weight",
        next: "homing backend list", see: "docs/guides/pairs.md";
    /// A proxy does not meet the requirements for a failover.
    failover_unsupported(tag, why): ProxyWarning, AtRisk, own: Partly,
        text: "standby: tag {tag} cannot fail over: {why}",
        next: "homing backend list", see: "docs/guides/pairs.md";
    /// The proxies disagree on which backends are standbys.
    standbys_differ(proxy): ProxyWarning, AtRisk, own: Partly,
        text: "standby: proxy {proxy} has other standby settings, so users may go to a standby: make the [[tag]] \
               tables equal",
        next: "homing proxy list", see: "docs/guides/pairs.md#migrating-to-a-pair";
    /// The proxies disagree on whether the backend is a standby.
    standby_disputed(backend, dispute): ProxyWarning, AtRisk,
        text: "standby: backend {backend} stays down: {dispute}. Give all proxies the same [[tag]] tables",
        next: "homing config show", see: "docs/guides/pairs.md#migrating-to-a-pair";

    // Proxies and their ring.

    /// The proxy has no lease, or the others reject it.
    proxy_fenced(): ProxyFenced, No,
        heading: "fencing has stopped {}",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// No proxy that answers has a lease.
    fenced_beside_silent(): ProxyFenced, No,
        heading: "fencing has stopped {}",
        text: "the silent proxies are dead, or serve beyond a partition: ask one of them",
        next: "homing proxy list", see: "docs/guides/ring.md#splits";
    /// The proxy is dead, or cut off.
    proxy_silent(): ProxySilent, AtRisk,
        heading: "nothing is heard from {}",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// The ring hears the proxy, but two queries in a row have timed out.
    proxy_unresponsive(): ProxySilent, AtRisk,
        heading: "queries get no answer from {}",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// The proxy has not joined its ring.
    ring_incomplete(): RingStalled, No,
        heading: "the ring is not complete at {}",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#the-proxies-disagree";
    /// Give all proxies the same rules.
    all_proxies_wait(): NoProxy, No,
        heading: "no proxy accepts clients, and other placement rules hold back {}",
        next: "homing config show", see: "docs/guides/user-names.md#when-proxies-differ";
    /// Run the command at a drained proxy.
    all_proxies_drained(): NoProxy, No,
        heading: "no proxy accepts clients after the drain of {}",
        next: "homing proxy resume", see: "docs/operate/maintenance.md#a-proxy";
    /// Start a proxy.
    only_witness(): NoProxy, No,
        heading: "only a witness is in service: {}",
        next: "homing proxy list", see: "docs/guides/ring.md#two-proxies-and-a-witness";
    /// For over a minute most proxies have waited for other placement rules. The few have the load of all.
    most_proxies_wait(why, command): ProxyWarning, Partly,
        heading: "more proxies wait than serve: {}",
        text: "{why}",
        next: "{command}", see: "docs/guides/user-names.md#when-proxies-differ";
    /// Remove or start them.
    stale_voters(steps): StaleVoters, AtRisk,
        heading: "voters are silent, but still count",
        text: "{steps}",
        next: "homing proxy list", see: "docs/guides/named-proxies.md#fewer-proxies-than-voters";
    /// Bring the missing or drained proxies back before any maintenance.
    last_proxy(): NoRedundancy, AtRisk,
        heading: "the loss of one more proxy would stop the tier",
        text: "only one accepts clients",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// Bring the missing proxies back before any maintenance.
    bare_majority(voters, all): NoRedundancy, AtRisk,
        heading: "the loss of one more proxy would stop the tier",
        text: "{voters} of {all} are in the ring, and fencing needs a majority",
        next: "homing proxy list", see: "docs/guides/fencing.md#three-proxies-or-more";
    /// The difference is at least 10 s.
    clocks_differ(difference, behind, proxy): ProxyWarning, AtRisk,
        text: "its clock is {difference} {behind} that of proxy {proxy}: check NTP",
        next: "chronyc tracking", see: "docs/guides/ring.md#clocks";
    /// The other proxies do not accept its name or certificate.
    proxy_excluded(): ProxyWarning, No, own: No,
        text: "a majority refuses this proxy, and it serves no clients",
        next: "homing proxy list", see: "docs/guides/named-proxies.md#a-rejected-proxy";
    /// The removal outranks the setting `proxies`. If the proxy is to stay out, stop it.
    proxy_removed(by): ProxyWarning, No, own: No,
        text: "proxy {by} has removed this proxy, which serves no clients until `homing proxy add` is run there",
        next: "homing events --commands", see: "docs/guides/fencing.md#the-way-out";
    /// Both have moved users by themselves. Check the mailboxes of users who were active at both, and add the higher
    /// address again at the lower one.
    mutual_removal(other): ProxyWarning, AtRisk, own: Partly,
        text: "this proxy and proxy {other} have removed each other, so users may have been on two backends. The \
               lower address stays: run `homing proxy add` there for the other one",
        next: "homing events --commands", see: "docs/guides/fencing.md#the-way-out";
    /// One of two proxies serves without the other. Kicks, bans and suspensions work.
    half(other): ProxyWarning, AtRisk,
        text: "it serves without proxy {other}, so moves, drains, failovers and changes of backends do not work, and \
               after a restart it would serve nobody. Start or reconnect that proxy. If it is switched off or reaches \
               no backend, run `homing proxy remove --force {other}`",
        next: "homing proxy list", see: "docs/guides/fencing.md#two-proxies";
    /// One of two proxies has said goodbye, or was added and has not started. Commands and failovers work.
    partner_stopped(other): Note, Yes,
        text: "proxy {other} has stopped: this one is a majority until it is back, but cannot restart without it",
        next: "homing proxy list", see: "docs/guides/fencing.md#two-proxies";
    /// A start needs a majority too, since saved state may be outdated.
    no_majority(remedies): ProxyWarning, No, own: No,
        text: "no majority: {remedies}",
        next: "homing proxy list", see: "docs/guides/fencing.md#the-way-out";
    /// Another proxy has refused this one, cannot be authenticated, or is too old for this ring.
    proxy_rejected(rejection): ProxyWarning, AtRisk, own: Partly,
        text: "{rejection}",
        next: "homing proxy list", see: "docs/guides/named-proxies.md#a-rejected-proxy";
    /// The proxy is no voter yet.
    no_lease_possible(why): ProxyWarning, No, own: No,
        text: "no lease is possible: {why}",
        next: "homing proxy list", see: "docs/guides/named-proxies.md#with-fencing";
    /// Everybody can log in, but a partition may put a user on two backends.
    fencing_void(proxies): ProxyWarning, AtRisk,
        text: "the promise of fencing is void: unfenced at {proxies}. Upgrade that proxy and set \
               director_fencing = true, or remove it",
        next: "homing proxy list", see: "docs/guides/fencing.md#switching-it-on";
    /// Until the last director is replaced, a partition may put a user on two backends, as it could before.
    directors_unfenced(directors): Note, Yes,
        text: "Dovecot's directors have no lease, and keep serving when they are cut off: {directors}",
        next: "homing ring status", see: "docs/guides/fencing.md";
    /// Check the routes and firewalls between the two.
    link_down(proxy): ProxyWarning, AtRisk, own: Partly,
        text: "the link to proxy {proxy} is down: the ring goes through the other proxies",
        next: "homing proxy list", see: "docs/guides/ring.md#a-lost-proxy-or-link";
    /// Look for a missing proxy.
    moves_held(moves, seconds): ProxyWarning, AtRisk, own: Partly,
        text: "{moves} held for more than {seconds} s: moved users cannot log in until all proxies confirm",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// The own answer is "no" if no other proxy is left.
    drained(others): Note, Yes, own: No,
        text: "this proxy has left the tier: it rejects clients until `homing proxy resume`{others}",
        next: "homing proxy list", see: "docs/operate/maintenance.md#a-proxy";
    /// Other proxies are drained, and reject clients until `homing proxy resume`.
    others_drained(state): Transient, Yes, own: Partly,
        text: "{state}",
        next: "homing proxy list", see: "docs/operate/maintenance.md#a-proxy";
    /// A neighbour in the ring has sent nothing for seconds, or another proxy has replaced it as neighbour.
    proxies_unheard(heard, all, proxies, are): Note, Yes, own: Partly, listed: Listed::Unless(Cause::ProxySilent),
        text: "{heard} of {all} proxies heard: {proxies} {are} silent",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// Check the proxy's CPU and memory.
    ring_thread_hangs(): Transient, Yes, own: Partly,
        text: "the proxy's ring thread does not respond: new users may wait",
        next: "homing proxy list", see: "docs/guides/ring.md#a-stalled-proxy";
    /// That is normal for some seconds after a start.
    ring_not_joined(): Transient, Yes, own: No,
        text: "the proxy is not in its ring yet: logins wait",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#a-proxy-is-missing";
    /// A change of backends has not gone round the ring.
    ring_not_synced(seconds): Transient, Yes, own: Partly,
        text: "the proxies have not agreed on the backends for {seconds} s: new users wait",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#the-proxies-disagree";
    /// The proxy serves again when it reaches a majority.
    lease_expired(present, all): Transient, Yes, own: No,
        text: "the proxy is fenced, with {present} of {all} proxies in its ring: logins are rejected",
        next: "homing proxy list", see: "docs/guides/fencing.md#three-proxies-or-more";
    /// The proxy serves until its lease expires.
    lease_expires(seconds): Transient, Yes, own: Partly,
        text: "the proxy reaches no majority: it is fenced in {seconds} s",
        next: "homing proxy list", see: "docs/guides/fencing.md#three-proxies-or-more";
    /// The wait ends when that lease has certainly expired.
    lease_awaited(proxy, users): Transient, Yes, own: Partly,
        text: "proxy {proxy} may still hold a lease: moves wait for it, with {users} users",
        next: "homing proxy list", see: "docs/guides/fencing.md#moves";

    // Certificates.

    /// Renew the file at each proxy that has the old date.
    certificate_expired(certificate, date): CertificateInvalid, No,
        heading: "a certificate of {} is invalid",
        text: "{certificate} expired on {date}",
        next: "homing proxy certificates", see: "docs/operate/troubleshooting.md#a-certificate-has-expired";
    /// Clients reject the certificate, or it cannot be loaded.
    certificate_invalid(certificate, defect): CertificateInvalid, No,
        heading: "a certificate of {} is invalid",
        text: "{certificate}: {defect}",
        next: "homing proxy certificates", see: "docs/guides/tls.md#warnings-about-certificates";
    /// Check why the renewal has not happened.
    certificate_expires(certificate, date): CertificateExpires, AtRisk,
        heading: "a certificate of {} must be renewed",
        text: "{certificate} expires on {date}",
        next: "homing proxy certificates", see: "docs/guides/tls.md#renewal";
    /// A certificate for clients has expired, is not yet valid or lacks its chain, or a CRL has expired. Other defects
    /// leave the own answer at "yes".
    certificate_warning(warning): Note, Yes, own: Partly,
        text: "{warning}",
        next: "homing check", see: "docs/guides/tls.md#warnings-about-certificates";
    /// The command lists them all.
    more_certificate_warnings(count): Note, Yes, own: Partly,
        text: "certificate warnings: {count} more",
        next: "homing check", see: "docs/guides/tls.md#warnings-about-certificates";
    /// Connections that are open go on. Run `homing reload` after the renewal.
    ring_certificate_expired(): Transient, Yes, own: Partly,
        text: "certificate of the ring: it has expired, and other proxies reject new connections: renew it",
        next: "homing proxy list", see: "docs/guides/ring.md#tls-between-proxies";

    // Names, homes and suspensions.

    /// This proxy waits, and serves no clients, since other proxies serve by other placement rules.
    rules_block_proxy(obstacle): ProxyWarning, No, own: No,
        text: "{obstacle}",
        next: "homing config show", see: "docs/guides/user-names.md#when-proxies-differ";
    /// Proxies serve by different placement rules, so a user can be on two backends.
    rules_differ(difference): ProxyWarning, AtRisk,
        text: "{difference}",
        next: "homing config show", see: "docs/guides/user-names.md#a-difference-that-exists-already";
    /// The difference has lasted for over 30 s.
    aliases_differ(proxy): ProxyWarning, AtRisk,
        text: "the aliases of username_alias_file differ from proxy {proxy}: these names fail temporarily \
               until all proxies have reloaded the same file",
        next: "homing reload", see: "docs/guides/user-names.md#aliases";
    /// Correct the new `user_map`.
    user_map_refused(why): ProxyWarning, AtRisk, own: Partly,
        text: "the old user map is in force: {why}",
        next: "homing user-map", see: "docs/guides/local-disks.md#changing-the-map";
    /// Give all proxies the same map.
    user_maps_differ(proxy): ProxyWarning, AtRisk, own: Partly,
        text: "user maps differ: {proxy} has another user_map, and users whose home has changed fail temporarily",
        next: "homing user-map", see: "docs/guides/local-disks.md#while-maps-differ";
    /// Homing cannot tell which map is the later one.
    user_map_disputed(proxy): ProxyWarning, AtRisk, own: Partly,
        text: "user maps differ: {proxy} had another user_map and has gone, so users whose home may differ fail \
               temporarily. Start it, or run `homing user-map --confirm DIGEST` with this proxy's digest if its map \
               is right",
        next: "homing user-map", see: "docs/guides/local-disks.md#a-proxy-that-stops-or-hangs";
    /// Repair the server.
    socketmap_fails(why, affected): ProxyWarning, AtRisk, own: Partly,
        text: "homes are unknown: {why}: {affected} fail temporarily",
        next: "homing user-map", see: "docs/guides/local-disks.md#a-socketmap";
    /// The socketmap has answered with a tag that no backend has.
    socketmap_unknown_tag(why, user): ProxyWarning, AtRisk, own: Partly,
        text: "homes are unknown: {why}. Users with that tag, such as {user}, fail temporarily: correct the server's \
               data",
        next: "homing user-map", see: "docs/guides/local-disks.md#a-socketmap";
    /// The map requires home records, and they are lost or from a backup.
    home_records_missing(why): ProxyWarning, No, own: No,
        text: "homes are unknown: {why}",
        next: "homing user-map", see: "docs/guides/home-records.md#requiring-the-records";
    /// If this lasts, look for a missing proxy.
    home_records_awaited(): ProxyWarning, AtRisk, own: Partly,
        text: "homes are unknown: logins wait until all proxies have the same home records",
        next: "homing proxy list", see: "docs/guides/home-records.md#requiring-the-records";
    /// The proxy serves by its own records meanwhile.
    home_records_uncompared(): Note, Yes,
        text: "home records may be outdated: this proxy has not reached all others since its start, and they may have \
               later ones. Start the missing proxies, or remove them from the ring",
        next: "homing proxy list", see: "docs/guides/home-records.md";
    /// A mailbox has its home record under a former name, and fails temporarily.
    home_renamed(mailbox): ProxyWarning, AtRisk, own: Partly,
        text: "homes are unknown: {mailbox}",
        next: "homing check", see: "docs/guides/home-records.md#new-names";
    /// A mailbox is suspended under a former name.
    suspension_renamed(mailbox): Note, Yes,
        text: "{mailbox}",
        next: "homing user suspend", see: "docs/guides/home-records.md#new-names";
    /// A proxy does not meet the requirements for suspensions and changes of homes.
    homes_unsupported(why): Note, Yes,
        text: "homes cannot change: {why}",
        next: "homing proxy list", see: "docs/guides/local-disks.md#requirements";
    /// The oldest suspensions are named.
    user_suspended(user, duration, reason): Note, Yes,
        text: "user {user} has been suspended for {duration}: {reason}",
        next: "homing user suspend", see: "docs/operate/maintenance.md#a-mailbox";
    /// The command lists them.
    users_suspended(count): Note, Yes,
        text: "{count} users are suspended in all",
        next: "homing user suspend", see: "docs/operate/maintenance.md#a-mailbox";

    // Logins at one proxy.

    /// Check the load of the old backend, and any flush script.
    logins_wait_for_move(logins, seconds): Transient, Yes, own: Partly,
        text: "{logins} waiting for more than {seconds} s: the user is being moved",
        next: "homing user failures", see: "docs/reference/flush-scripts.md";
    /// The map or the other proxies have not answered.
    logins_wait_for_home(logins, seconds): Transient, Yes, own: Partly,
        text: "{logins} waiting for more than {seconds} s: the user's home is not confirmed",
        next: "homing user failures", see: "docs/guides/local-disks.md";
    /// New users wait until all proxies agree on the backends.
    logins_wait_for_ring(logins, seconds): Transient, Yes, own: Partly,
        text: "{logins} waiting for more than {seconds} s: the ring is not synced",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#the-proxies-disagree";
    /// The logins wait for the backend's return, or for its failover.
    logins_wait_for_backend(logins, seconds): Transient, Yes, own: Partly,
        text: "{logins} waiting for more than {seconds} s: the user's backend accepts no connections",
        next: "homing backend health", see: "docs/operate/troubleshooting.md#a-backend-is-dead";
    /// No backend takes the user, or the proxies have not agreed on one.
    logins_wait_for_placement(logins, seconds): Transient, Yes, own: Partly,
        text: "{logins} waiting for more than {seconds} s: the user's backend is not decided",
        next: "homing proxy list", see: "docs/operate/troubleshooting.md#the-proxies-disagree";
    /// A login or delivery has failed in the last minute, through a fault of a proxy or backend.
    recent_failures(logins, seconds, reason): Transient, Yes, own: Partly,
        text: "{logins} failed, the last {seconds} s ago: {reason}",
        next: "homing user failures", see: "docs/operate/support-desk.md";

    // A proxy's host.

    /// The disk of `state_path` is full or read-only, or the last write has failed. It is checked every 5 s.
    state_unwritable(path, error): ProxyWarning, AtRisk,
        text: "the state cannot be saved in {path}: {error}. Suspensions cannot complete, nor failovers without \
               fencing; check that disk",
        next: "homing events", see: "docs/operate/troubleshooting.md#a-disk-is-full";
    /// A configured program cannot be run. Check its path, and the permissions of Homing's user.
    program_unusable(fault): ProxyWarning, AtRisk,
        text: "{fault}",
        next: "homing check", see: "docs/reference/settings.md";
    /// Connections to that backend fail with EADDRNOTAVAIL. The users who fail decide on a page.
    source_ports_exhausted(backend): ProxyWarning, AtRisk,
        text: "the source ports to {backend} are exhausted, or the source address is missing: widen \
               net.ipv4.ip_local_port_range, or check login_source_ips and this host's addresses",
        next: "homing user failures", see: "tuning.md#check-the-limits";
    /// No check of this proxy can vote on these backends.
    ipv6_off(backends): ProxyWarning, Partly,
        text: "IPv6 is switched off, so the users of {backends} cannot log in: switch it on, or disable and remove \
               these backends",
        next: "homing check", see: "docs/reference/configuration.md#backends";
    /// The last reload could not apply them.
    settings_pending(settings): ProxyWarning, Yes,
        text: "changed settings are not in force until an upgrade or a restart: {settings}",
        next: "homing upgrade", see: "docs/operate/upgrades.md#reload";
}
