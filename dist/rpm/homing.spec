# Packs a program that is already built; dist/package.sh gives homing_version and homing_files.
%global debug_package %{nil}
# The same paths wherever it is built.
%global _unitdir /usr/lib/systemd/system
%global _sysusersdir /usr/lib/sysusers.d
# The same bytes too: times are SOURCE_DATE_EPOCH.
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global _buildhost reproducible

Name:           homing
Version:        %{homing_version}
Release:        1
Summary:        Mail proxy that keeps each user on one backend
License:        MIT OR Apache-2.0
Suggests:       dovecot
Requires(pre):  systemd

%description
Homing is a proxy for IMAP, POP3, ManageSieve, submission and LMTP. It keeps
all simultaneous connections of one user on one backend, as shared mail storage
needs. Several proxies form a ring, with health checks, failover and drains.

It also works as the director behind the login processes of Dovecot 2.4 and
2.3, and can join the director ring of Dovecot 2.3 for a migration.

homing-loadgen measures the capacity and the recovery of a mail proxy.

%install
cd %{homing_files}
install -D -m 0755 homing %{buildroot}/usr/bin/homing
install -D -m 0755 homing-loadgen %{buildroot}/usr/bin/homing-loadgen
install -D -m 0755 homing-upgrade %{buildroot}/usr/sbin/homing-upgrade
install -D -m 0755 check-upgrade %{buildroot}/usr/libexec/homing/check-upgrade
install -d %{buildroot}/etc/homing
install -D -m 0644 homing.service %{buildroot}%{_unitdir}/homing.service
install -D -m 0644 homing.sysusers %{buildroot}%{_sysusersdir}/homing.conf
install -D -m 0644 completions/homing %{buildroot}/usr/share/bash-completion/completions/homing
install -D -m 0644 completions/_homing %{buildroot}/usr/share/zsh/site-functions/_homing
install -D -m 0644 completions/homing.fish %{buildroot}/usr/share/fish/vendor_completions.d/homing.fish
for page in man/*.1; do
    install -D -m 0644 "$page" "%{buildroot}/usr/share/man/man1/${page##*/}"
done
install -D -m 0644 homing-upgrade.8 %{buildroot}/usr/share/man/man8/homing-upgrade.8
for file in *.toml homing.cdx.json dovecot/dovecot-2.3.conf dovecot/dovecot-2.4.conf prometheus/homing-alerts.yml \
    grafana/homing.json; do
    install -D -m 0644 "$file" "%{buildroot}/usr/share/homing/${file##*/}"
done
for dir in filter.d action.d jail.d; do
    install -D -m 0644 "fail2ban/$dir/homing.conf" "%{buildroot}/etc/fail2ban/$dir/homing.conf"
done
install -D -m 0644 needrestart/homing.conf %{buildroot}/etc/needrestart/conf.d/homing.conf
docs=%{buildroot}/usr/share/doc/homing
mkdir -p "$docs"
cp -r README.md SECURITY.md CHANGELOG.md tuning.md LICENSE-MIT LICENSE-APACHE docs html loadgen "$docs"
mkdir "$docs/examples"
ln -s ../../../homing/dovecot-2.3.conf ../../../homing/dovecot-2.4.conf "$docs/examples"

%files
/usr/bin/homing
/usr/bin/homing-loadgen
/usr/sbin/homing-upgrade
/usr/libexec/homing
%dir /etc/homing
# Only a first installation makes it. rpm would replace an unchanged one at an upgrade, even with noreplace.
%ghost %config(noreplace) %attr(0644, root, root) /etc/homing/homing.toml
%config(noreplace) /etc/fail2ban/*/homing.conf
%config(noreplace) /etc/needrestart/conf.d/homing.conf
%{_unitdir}/homing.service
%{_sysusersdir}/homing.conf
/usr/share/bash-completion/completions/homing
/usr/share/zsh/site-functions/_homing
/usr/share/fish/vendor_completions.d/homing.fish
/usr/share/man/man1/*
/usr/share/man/man8/*
/usr/share/homing
%doc /usr/share/doc/homing

%pre
# For /usr/libexec/homing/check-upgrade.
case $(/usr/bin/homing --version 2> /dev/null) in
"homing 1."*) ln -f /usr/bin/homing /usr/bin/homing.old ;;
esac

# Not started before it has settings, which nobody can guess.
%post
config=/etc/homing/homing.toml
if [ "$1" = 1 ] && [ ! -e $config ] && [ ! -L $config ]; then
    install -m 0644 /usr/share/homing/homing.toml $config
fi
[ -x /usr/bin/systemd-sysusers ] && systemd-sysusers %{_sysusersdir}/homing.conf
[ -d /run/systemd/system ] && systemctl daemon-reload
/usr/libexec/homing/check-upgrade

%preun
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
    systemctl --no-reload disable --now homing.service
    # Its sockets have stayed for a next start.
    homing clean || :
fi
[ "$1" != 0 ] || rm -f /usr/bin/homing.new
# rpm removes a ghost file without a copy.
config=/etc/homing/homing.toml
if [ "$1" = 0 ] && [ -e $config ] && ! cmp -s /usr/share/homing/homing.toml $config; then
    cp -p $config $config.rpmsave
fi
exit 0

%postun
[ -d /run/systemd/system ] && systemctl daemon-reload
if [ "$1" -ge 1 ] && [ -d /run/systemd/system ]; then
    if systemctl is-active --quiet homing.service; then
        # Never a restart: it ends all sessions, and the new program may not start. The script says what to run.
        homing-upgrade homing.service || echo "homing: the new program is installed, but has not taken over" >&2
    fi
fi
exit 0
