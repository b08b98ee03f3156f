# shellcheck shell=sh disable=SC2016,SC2030,SC2031,SC2034,SC2154 # run.sh reads this file, and has the functions and variables
# The pages of docs/start, block by block as they stand, on the hosts of site.sh. The first line of a block says where
# it belongs: `# on HOSTS` is run, `# FILE on HOSTS` is written, and `# add to FILE on HOSTS` is appended.
# A block of `text` is the output of the block before it.

# hosts_of WORDS: the first processes of the hosts that the pages mean.
hosts_of() {
    case $1 in
    "all proxies") echo "$proxy1 $proxy2 $proxy3" ;;
    "the first proxy" | "the admin host") echo "$proxy1" ;;
    "both backends") echo "$backend1 $backend2" ;;
    "backends with Dovecot 2.3") echo "$backend1" ;;
    "backends with Dovecot 2.4") echo "$backend2" ;;
    "the user's backend" | "the stopped backend") echo "$home" ;;
    "the MTA") echo "$mta" ;;
    "the load balancer") echo "$balancer" ;;
    "the monitoring host") echo "$monitor" ;;
    "a client") echo "$client" ;;
    *) fail "$page names an unknown host: $1" ;;
    esac
}

open_page() {
    page=docs/start/$1 blocks=0 outputs=0
}

# The blocks of the page that name their hosts.
marked_blocks() {
    awk -v wanted="${1:-0}" '
        /^```/ { inside = !inside; line = 0; next }
        inside && ++line == 1 { is_marked = /^#.* on /; count += is_marked }
        inside && is_marked && count == wanted
        END { if (!wanted) print count }' "$manual/$page"
}

close_page() {
    [ "$(marked_blocks)" = "$blocks" ] || fail "$page has more blocks than the $blocks that were taken"
    [ "$(grep -c '^```text' "$manual/$page")" = "$outputs" ] || fail "$page shows output that was not compared"
}

# next_block WORD: the next block, which must have this word, into $work/block.
next_block() {
    blocks=$((blocks + 1))
    marked_blocks "$blocks" > "$work/block"
    grep -qF -- "$1" "$work/block" || fail "block $blocks of $page has no $1"
}

# Takes the block at its hosts, side by side. Fails if it does at one. What they print is in $work/said.
apply_block() {
    head=$(head -n 1 "$work/block")
    file=$(echo "$head" | grep -o '/[^ ]*' || true)
    case $head in
    "# on "*) script="cd; $(cat "$work/block")" ;;
    "# add to "*) script="cat >> $file" ;;
    *) script="cat > $file" ;;
    esac
    machines=$(hosts_of "${head#* on }")
    runs='' failed_at=''
    : > "$work/said"
    for machine in $machines; do
        on "$machine" in_it sh -ec "$script" < "$work/block" >> "$work/said" 2>&1 &
        runs="$runs $!:$machine"
    done
    for run in $runs; do wait "${run%:*}" || failed_at=${run#*:}; done
    [ -z "$failed_at" ]
}

# take WORD...: the next blocks, which must succeed.
take() {
    for word in "$@"; do
        next_block "$word"
        apply_block || on "$failed_at" fail "block $blocks of $page: $(cat "$work/said")"
    done
}

# Output without what varies: the version, times, and which of the failed checks is named.
masked() {
    sed -E -e 's/[[:space:]]+$//' \
        -e 's/ [0-9]+\.[0-9]+\.[0-9]+( \(.*\))?$/ VERSION/' \
        -e 's/[0-9-]{10} [0-9:]{8} [-+][0-9:]{5}/TIME/' \
        -e 's/; for [0-9][^.]*\./; for SOME TIME./' \
        -e 's/sha256:.*/FINGERPRINT/' \
        -e 's/(imap-143|lmtp-24|storage):/CHECK:/'
}

# Sets the page's next output aside, in $work/shown.
next_output() {
    outputs=$((outputs + 1))
    awk -v wanted="$outputs" '/^```/ { inside = /text/ && ++count == wanted; next } inside' "$manual/$page" |
        masked > "$work/shown"
}

# Whether the last block has printed that. The difference is in $work/difference.
is_as_shown() {
    masked < "$work/said" | diff -u "$work/shown" - > "$work/difference"
}

fail_by_difference() {
    on "$proxy1" fail "block $blocks of $page does not print what the page shows: $(cat "$work/difference")"
}

# The last block must have printed the page's next output.
compare_output() {
    next_output
    is_as_shown || fail_by_difference
}

# Runs the last block at the first proxy, on a terminal: a pipe would get the tables for scripts.
run_at_terminal() {
    on "$proxy1" in_it script -qec "cd; stty cols 100 rows 40; $(cat "$work/block")" /dev/null
}

prints_as_shown() {
    run_at_terminal < /dev/null > "$work/said" 2>&1 || echo "exit status $?" >> "$work/said"
    is_as_shown
}

# take_until_as_shown WORD: the next block, which changes nothing, until it prints the page's next output.
take_until_as_shown() {
    next_block "$1"
    next_output
    end=$(($(date +%s) + PATIENCE))
    until prints_as_shown; do
        [ "$(date +%s)" -lt "$end" ] || fail_by_difference
        sleep 0.2
    done
}

# The production example links to the settings for Postfix, which are the first in the guide on delivery.
add_delivery_settings() {
    must grep -qF '](../guides/delivery.md)' "$manual/$page"
    {
        echo '# add to main.cf'
        page guides/delivery.md -e '1,/^```postfix/d' -e '/^```/,$d'
    } >> "/proc/$mta/root/etc/postfix/main.cf"
}

# add_checks FIRST HOST...: the page links to the two tables of the storage check. Appends them, from number FIRST on.
add_checks() {
    first=$1
    shift
    must grep -qF '](../guides/health-checks.md#the-storage-check)' "$manual/$page"
    for machine in "$@"; do
        block guides/health-checks.md "The storage check" toml |
            awk -v first="$first" '/^\[\[/ { table++ } table >= first' >> "/proc/$machine/root/etc/homing/homing.toml"
    done
}

# opens_dashboard HOST TOKEN [OPTION OF CURL...]: the page's address has the dashboard, and the token gets its verdict.
opens_dashboard() {
    machine=$1 token=$2
    shift 2
    url=$(grep -oE 'https?://[0-9.:]+/' "$manual/$page")
    on "$machine" in_it curl -fsS -m 60 "$@" "$url" | grep 'Can everybody log in' > /dev/null &&
        on "$machine" in_it curl -fsS -m 60 "$@" -o /dev/null -H "Authorization: Bearer $token" "${url}api/v1/verdict"
}

# take_at_terminal WORD: the next block, at the first proxy. It asks for ann's password, and must pass its logins.
take_at_terminal() {
    next_block "$1"
    : > "$work/said"
    # shellcheck disable=SC2094 # The keyboard waits for what the screen shows.
    {
        wait_for "prompt" grep -q '^Password for' "$work/said"
        echo secret
    } | run_at_terminal >> "$work/said" 2>&1 ||
        on "$proxy1" fail "block $blocks of $page: $(cat "$work/said")"
    must grep -q 'login tests passed' "$work/said"
}

# take_init [ANSWER]: the next block, at a terminal of the first proxy. ANSWER is for the question about domains.
take_init() {
    for backend in 10.2.0.11 10.2.0.12; do wait_for "backend $backend" connects "$proxy1" "$backend:143"; done
    next_block "config init"
    : > "$work/said"
    # shellcheck disable=SC2094 # The keyboard waits for what the screen shows.
    {
        [ $# = 0 ] || wait_for "question" grep -q 'have a domain' "$work/said"
        [ $# = 0 ] || echo "$1"
    } | run_at_terminal >> "$work/said" 2>&1 ||
        on "$proxy1" fail "block $blocks of $page: $(cat "$work/said")"
    tr -d '\r' < "$work/said" > "$work/printed"
}

# Runs the commands that `config init` has printed, but for the login test. The hosts have no sshd, so `ssh` enters one.
run_printed_commands() (
    # shellcheck disable=SC2329 # The commands call it.
    ssh() {
        machine=$(echo "$cable " | sed "s/.* \([0-9]*\) ${1#root@} .*/\1/")
        on "$machine" in_it sh -c "$2"
    }
    for program in tar homing systemctl; do
        eval "$program() { on $proxy1 in_it sh -c 'cd; exec \"\$@\"' sh $program \"\$@\"; }"
    done
    cd "/proc/$proxy1/root/root" || exit
    sed -n '/^What is left/q; /--login USER/d; s/^    //p' "$work/printed" | sed 's/|| break/|| exit/' > "$work/commands"
    must test -s "$work/commands"
    while IFS= read -r command <&3; do
        (eval "$command") > "$work/said" 2>&1 || on "$proxy1" fail "$command: $(cat "$work/said")"
    done 3< "$work/commands"
)

# The backends have no nft. A proxy has, and the rule must then cut off the clients that the proxy has.
firewall_cuts_off_clients() {
    sed -n '/^  table inet/,$p' "$work/printed" | on "$proxy3" must in_it nft -f -
    must_not connects "$client" 10.1.0.4:143
    must connects "$proxy1" 10.1.0.4:143
    on "$proxy3" must in_it nft delete table inet homing
}

objects_only_to_the_certificate() {
    must_not on "$proxy1" in_it homing check --security > "$work/said" 2>&1
    must grep -q 'self-signed certificate' "$work/said"
    [ "$(grep -c 'fix:' "$work/said")" = 1 ] || fail "check --security: $(cat "$work/said")"
}

# shows PATTERN: the last block succeeds, and prints that.
shows() {
    apply_block && grep -q -- "$1" "$work/said"
}

# reads_mail ADDRESS: ann gets her first mail through this proxy.
reads_mail() {
    on "$client" in_it curl -sk -m 60 -u ann@example.org:secret "imaps://$1/INBOX;UID=1" | grep -q 'first mail'
}

# The backends that have logged a login of ann, with the client's own address.
backends_with_logins() {
    for machine in $backend1 $backend2; do
        ! on "$machine" has_logged dovecot "user=<ann@example.org>.* rip=$CLIENT," || echo "$machine"
    done
}

has_one_backend() {
    [ "$(backends_with_logins | wc -l)" = 1 ]
}

# Whether the first proxy has both backends up, and the last probe of each check has passed. A probe that meets a restart
# of Dovecot shows as a warning until the next one.
passes_all_checks() {
    on "$proxy1" in_it homing status 2> /dev/null |
        awk '/fails? (its|their) checks/ { fails = 1 } $1 ~ /^10\.2\./ && / up / { up++ } END { exit fails || up != 2 }'
}

# passes_storage_check PROXY...: each backend has passed it at one of them. A first probe may take 20 s to begin.
passes_storage_check() {
    for machine in "$@"; do
        on "$machine" in_it homing backend health
    done | awk '/storage[[:space:]]+up/ && !seen[$1]++ { passed++ } END { exit passed != 2 }'
}

install_page() {
    open_page install.md
    take "apt install"
    commit=$(git -C "$here" rev-parse HEAD 2> /dev/null | cut -c 1-8)
    [ "${HOMING_PROFILE:-}" != debug ] || commit=debug
    must grep -q "^homing [0-9.]* (${commit:-unknown})$" "$work/said"
    must on "$proxy1" exists /usr/share/doc/homing/html/docs/start/install.html
    close_page
}

# The file of the package is a proxy as it is, for root and Homing's user alone.
shipped_file_starts() {
    must in_it systemctl start homing
    must in_it setpriv --reuid homing --regid homing --clear-groups homing user sessions --local > /dev/null
    must_not in_it setpriv --reuid nobody --regid nogroup --clear-groups homing user sessions --local 2> /dev/null
    must in_it homing-upgrade
    must in_it homing user sessions --local > /dev/null
    must in_it systemctl stop homing
    must_not exists /run/homing/admin
    rm -f "$inside"/var/lib/homing/*
}

# Debian's untouched Dovecots, with system users.
one_proxy_page() {
    for machine in $backend1 $backend2; do on "$machine" as_stock_backend; done
    add_accounts ann
    open_page one-proxy.md
    take_init no
    must grep -q 'serve imap, pop3, managesieve' "$work/printed"
    run_printed_commands
    take curl
    must grep -q INBOX "$work/said"
    take "user show"
    must grep -q 'backend 10\.2\.0\.1[12]' "$work/said"
    wait_for "checks that pass" passes_all_checks
    take_until_as_shown "homing status"
    take_at_terminal --all-backends
    objects_only_to_the_certificate
    # The hosts have no sshd. The browser's requests begin where the tunnel ends.
    next_block "ssh -L 8080:127.0.0.1:8080"
    must opens_dashboard "$proxy1" "$(sed -n 's/^dashboard read //p' "/proc/$proxy1/root/etc/homing/tokens")"
    close_page
}

# The same Dovecots with IMAP alone, and with system users whose names have a domain.
three_proxies_page() {
    for machine in $backend1 $backend2; do
        on "$machine" must in_it sh -ec 'cd /usr/share/dovecot/protocols.d
            rm pop3d.protocol managesieved.protocol
            rm /etc/dovecot/conf.d/99-homing.conf /etc/dovecot/conf.d/20-managesieve.conf
            systemctl restart dovecot'
    done
    add_accounts ann@example.org
    open_page three-proxies.md
    take_init
    compare_output
    run_printed_commands
    next_block proxies
    for machine in $proxy1 $proxy2 $proxy3; do
        sed 1d "$work/block" | must diff -u - "/proc/$machine/root/etc/homing/homing.toml"
    done
    wait_for "three proxies that serve" all_serve
    take sendmail
    next_block curl
    wait_for "the first mail" shows 'first mail'
    must reads_mail 10.1.0.3
    must has_one_backend
    home=$(backends_with_logins)
    if [ "$home" = "$backend1" ]; then address=10.2.0.11; else address=10.2.0.12; fi
    on "$home" wait_logged dovecot "lmtp(ann@example.org).* saved mail"
    wait_for "checks that pass" passes_all_checks
    take_at_terminal --all-backends
    compare_output
    objects_only_to_the_certificate
    firewall_cuts_off_clients

    take "stop dovecot"
    wait_for "failover" on "$proxy1" in_it sh -c "homing backend health | grep -q '$address .*down by health'"
    wait_for "login after the failover" reads_mail 10.1.0.4
    take_until_as_shown "homing status"
    take "start dovecot"
    must on "$proxy1" in_it homing backend health "$address" --wait --timeout "$PATIENCE" > "$work/said"
    wait_for "return of the backend" passes_all_checks
    close_page
    holds_many_sessions 10.1.0.3 10.2.0.11 10.2.0.12
    holds_many_sessions 10.1.0.3 10.2.0.12 10.2.0.11
}

# Each page begins with hosts that have the package and nothing else.
forget_site() {
    stops=
    for machine in $proxy1 $proxy2 $proxy3; do
        on "$machine" in_it sh -c 'systemctl disable --now homing 2> /dev/null
            rm -rf /var/lib/homing/* /etc/homing/*
            install -m 644 /usr/share/homing/homing.toml /etc/homing/' &
        stops="$stops $!"
    done
    for stop in $stops; do must wait "$stop"; done
    sed -i '/^virtual_\|^lmtp_/d' "/proc/$mta/root/etc/postfix/main.cf"
}

# The page's table of files, from the admin host.
copy_files() {
    sed -n 's/^| `\([^`]*\)` | \([^|]*\) | `\(\/[^`]*\)` |$/\1:\2:\3/p' "$manual/$page" > "$work/copies"
    while IFS=: read -r names to path; do
        machines=$(hosts_of "$to")
        for machine in $machines; do
            for name in $(echo "$names" | sed "s/ADDRESS/$(address_of "$machine")/"); do
                must cp -p "/proc/$proxy1/root/root/$name" "/proc/$machine/root$path"
            done
        done
    done < "$work/copies"
}

all_serve() {
    [ "$(on "$proxy1" in_it homing proxy list | grep -c ' serving ')" = 3 ]
}

scrapes_three_proxies() {
    on "$monitor" in_it curl -s 'http://127.0.0.1:9090/api/v1/query?query=sum(homing_mail_accepts)' | grep -q '"3"\]'
}

# connects PID ADDRESS:PORT
connects() {
    nsenter -t "$1" -n python3 -c 'import socket, sys; socket.create_connection(sys.argv[1].split(":"), 1)' "$2" 2> /dev/null
}

# The steps of the production example, up to its checks.
build_production() {
    on "$backend1" as_backend 2.3
    on "$backend2" as_backend 2.4
    open_page production.md
    take "proxy certificates"
    copy_files
    take "ssl = required" ssl_cert ssl_server_cert_file "restart dovecot"
    take "userdb {" "userdb health" health-user health-password proxies
    add_checks 2 "$proxy1" "$proxy2" "$proxy3"
    start_production
}

# Its steps from the firewall on.
start_production() {
    take "table inet" "check --security" "listen imap" "restart haproxy"
    cp "/proc/$proxy1/root/usr/share/homing/homing-alerts.yml" "/proc/$monitor/root/etc/prometheus/"
    wait_for "three proxies that serve" all_serve
    add_delivery_settings
    take lmtp_tls sendmail scrape_configs "restart prometheus"
}

# holds_many_sessions ADDRESS BACKEND OTHER: clients connect to ADDRESS, and new users go to BACKEND alone.
holds_many_sessions() {
    entrance=$1
    shift
    names=$(seq -f "at-$1-%g@example.org" 30)
    # shellcheck disable=SC2086 # a list of words
    add_accounts $names
    must on "$proxy1" in_it homing backend weight "$2" 0 > "$work/said"
    # shellcheck disable=SC2086 # a list of words
    nsenter -t "$client" -n python3 -B "$here/../days/many.py" "$entrance" $names > "$work/said" 2>&1 ||
        on "$proxy1" fail "$1 does not hold 300 sessions: $(tail -n 3 "$work/said")"
    must on "$proxy1" in_it homing backend weight "$2" 100 > "$work/said"
}

production_page() {
    build_production
    next_block curl
    wait_for "the mail through HAProxy" shows 'SEARCH 1'
    take "homing status"
    take_at_terminal "check --login"
    must opens_dashboard "$monitor" "$(cat "/proc/$proxy1/root/root/token")" --cacert /etc/prometheus/homing-ca.pem
    close_page

    # Each hop has TLS, and the firewall drops a client that bypasses the load balancer.
    must on "$proxy1" has_logged homing "lmtp: .*Sent message: 250.*, TLS,"
    for machine in $proxy1 $proxy2 $proxy3; do
        on "$machine" in_it homing ring status --json | grep -q '"tls": *true' || fail "the ring has no TLS"
    done
    for machine in $backend1 $backend2; do
        on "$machine" in_it journalctl -b -o cat -u dovecot | grep "user=<ann@example.org>.* rip=$CLIENT," | tail -n 1
    done > "$work/logins"
    must grep -q ', TLS' "$work/logins"
    must connects "$balancer" 10.1.0.2:993
    must_not connects "$client" 10.1.0.2:993
    wait_for "metrics of three proxies" scrapes_three_proxies
    wait_for "the storage check" passes_storage_check "$proxy1" "$proxy2" "$proxy3"
}

# No mail, password or user name of any page has crossed the network in clear text, but from the MTA.
wire_is_private() {
    must python3 -B "$here/wire.py" "$work/wire" 10.3.0.2 "first mail" secret long-random-password \
        ann@example.org health@example.org > "$work/ports"
    for port in 24 143 993 9090 9092 24245; do
        must grep -qw "$port" "$work/ports"
    done
}

# In a process of its own.
test_start() {
    release=start work=
    trap halt EXIT
    trap 'exit 130' TERM HUP
    since=$(date +%s)
    boot_site
    install_page
    on "$proxy2" shipped_file_starts
    one_proxy_page
    forget_site
    three_proxies_page
    forget_site
    production_page
    wire_is_private
    halt
    say "docs/start in $(($(date +%s) - since)) s"
}
