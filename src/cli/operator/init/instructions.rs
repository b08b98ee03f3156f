//! The commands that install a site, and what only the operator can add. Each command is one indented line.

use std::net::IpAddr;

use super::answers::Accounts;
use super::dovecot_files::INSTALLED;
use super::layout::Layout;
use super::new_files::homing_group;
use super::proxy_files::{DOVEADM_PASSWORD, TOKENS};
use super::site::{DASHBOARD_PORT, DOVEADM_PORT, LMTP_PORT, Site, joined};
use crate::SERVICE_CONFIG;
use crate::shell::word;
use homing_daemon::start::faults::CREATE_ACCOUNT;
use homing_os::privileges::is_root;

pub(super) fn text(site: &Site, layout: &Layout) -> String {
    let mut steps = vec![install_backends(site, layout), start_proxies(site, layout)];
    steps.extend(site.has_deliveries().then(|| install_postfix(site, layout)));
    steps.push(check(site, layout));
    let numbered = (1..)
        .zip(steps)
        .map(|(number, step)| format!("{number}. {step}\n"));
    let left = left(site).into_iter().map(|item| format!("* {item}\n"));
    format!(
        "\nThe files are in {}. No host has been changed. To install them:\n\n{}\n{}\n\nWhat is left:\n\n{}",
        word(layout.folder.as_deref().unwrap_or(layout.proxy_folder())),
        String::from_iter(numbered),
        dashboard(site, layout),
        String::from_iter(left)
    )
}

/// Runs `command`, which has `$host`, for one host after the other. It stops at a failure, so a fault reaches one host.
fn for_each(hosts: &[IpAddr], command: &str) -> String {
    match hosts {
        [host] => format!("\n    {}", command.replace("$host", &host.to_string())),
        _ => format!(
            "\n    for host in {}; do {command} || break; done",
            joined(hosts, " ")
        ),
    }
}

fn install_backends(site: &Site, layout: &Layout) -> String {
    let needs = if site.has_deliveries() {
        " Debian needs dovecot-lmtpd."
    } else {
        ""
    };
    let command = format!(
        "tar -c -C {} . | ssh root@$host 'umask 077; tar -xO ./dovecot-$(dovecot --version | cut -c 1-3).conf \
         > {INSTALLED} && doveconf -n > /dev/null && systemctl restart dovecot'",
        word(&layout.backend_folder)
    );
    format!(
        "Give each backend the file for its version. The restart ends its sessions.{needs}{}",
        for_each(&site.backends, &command)
    )
}

fn start_proxies(site: &Site, layout: &Layout) -> String {
    if layout.folder.is_some() {
        // A proxy is ready only when it has met a majority, so no start may be awaited.
        let command = format!(
            "tar -c --owner=root:0 --group=homing:0 -C {} . | ssh root@$host 'tar -x --no-overwrite-dir -C {} \
             && homing check && systemctl enable --now --no-block homing'",
            word(layout.proxy_folder()),
            word(layout.installed_folder())
        );
        let hosts = for_each(&site.proxies, &command);
        return format!(
            "Install Homing's package at each proxy. Then give it its files, and start it:{hosts}"
        );
    }
    let account = if is_root() && homing_group().is_none() {
        let secrets = [DOVEADM_PASSWORD, TOKENS].map(|it| word(&layout.proxy_folder().join(it)));
        format!(
            " First {CREATE_ACCOUNT}, and run `chgrp homing {}`.",
            secrets.join(" ")
        )
    } else {
        String::new()
    };
    let start = match other_config(layout) {
        Some(option) => format!("homing run{option}"),
        None => "homing check && systemctl enable --now homing".to_owned(),
    };
    format!("Start the proxy.{account}\n    {start}")
}

/// The option for a configuration file that is not the service's.
fn other_config(layout: &Layout) -> Option<String> {
    let file = layout.installed_config();
    (file.as_os_str() != SERVICE_CONFIG).then(|| format!(" --config {}", word(file)))
}

fn install_postfix(site: &Site, layout: &Layout) -> String {
    let command = format!(
        "ssh root@$host 'xargs -d \"\\n\" postconf -e && systemctl restart postfix' < {}",
        word(&layout.postfix_file)
    );
    format!(
        "Let Postfix deliver the mail of its virtual_mailbox_domains through the proxies:{}",
        for_each(&site.mtas, &command)
    )
}

fn check(site: &Site, layout: &Layout) -> String {
    let remote = layout
        .folder
        .as_ref()
        .map(|_| format!("ssh -t root@{} ", site.proxies[0]));
    format!(
        "Test each backend. USER is an account without sessions:\n    {}homing check{} --login USER --all-backends",
        remote.unwrap_or_default(),
        other_config(layout).unwrap_or_default()
    )
}

fn dashboard(site: &Site, layout: &Layout) -> String {
    let address = format!("127.0.0.1:{DASHBOARD_PORT}");
    format!(
        "The dashboard is at http://{address}/ after `ssh -L {DASHBOARD_PORT}:{address} {}`. Its token is in {}.",
        site.proxies[0],
        word(&layout.proxy_folder().join(TOKENS))
    )
}

fn left(site: &Site) -> Vec<String> {
    let mut items = Vec::new();
    if site.accounts == Accounts::Unknown {
        items.push(
            "Names without a domain are refused until you say what they mean: docs/guides/user-names.md".to_owned(),
        );
    }
    if site.proxies.len() == 2 {
        items.push(
            "Nothing fails over while one of two proxies is down. Add a third, or a witness: docs/guides/ring.md"
                .to_owned(),
        );
    }
    items.extend([
        "Clients get a self-signed certificate until you set ssl_server_cert_file: docs/guides/tls.md".to_owned(),
        "The users of a dead host wait for an operator until you set a fence command: docs/guides/nfs.md".to_owned(),
        format!(
            "A client that connects to a backend opens its mailbox on a second one. Add this to /etc/nftables.conf \
             of each backend. It cuts off all direct clients:\n{}",
            firewall(site)
        ),
    ]);
    items
}

fn firewall(site: &Site) -> String {
    let of_clients = site
        .protocols
        .iter()
        .flat_map(|it| [Some(it.port()), it.tls_port()]);
    let others = [
        site.has_deliveries().then_some(LMTP_PORT),
        Some(DOVEADM_PORT),
    ];
    let mut ports = Vec::from_iter(of_clients.chain(others).flatten());
    ports.sort_unstable();
    let family = if site.proxies[0].is_ipv4() {
        "ip"
    } else {
        "ip6"
    };
    let lines = [
        "table inet homing {".to_owned(),
        "  chain input {".to_owned(),
        "    type filter hook input priority filter".to_owned(),
        "    iif lo accept".to_owned(),
        format!(
            "    {family} saddr {{ {} }} accept",
            joined(&site.proxies, ", ")
        ),
        format!("    tcp dport {{ {} }} drop", joined(ports, ", ")),
        "  }".to_owned(),
        "}".to_owned(),
    ];
    joined(lines.map(|line| format!("  {line}")), "\n")
}
