//! The site of docs/start/three-proxies.md loses its storage. Paths and the listeners' addresses differ from the
//! pages, since all hosts are one machine. The storage check runs twice as often: `make test-ordinary-days` has its pace.

use std::fs;
use std::thread;
use std::time::Duration;

use homing_kit::e2e::{Dovecot, PATIENCE, Site, Version, wait_until};
use homing_kit::manual::{self, block, dovecot_block};
use homing_kit::standalone::Homing;
use homing_kit::standalone::homing::run;

use super::{machine, monitoring};

const BACKENDS: [&str; 2] = ["10.2.0.11", "10.2.0.12"];
const USERS: &str = "ann@example.org:{PLAIN}secret:8:8::/srv/mail/ann\n\
                     health@example.org:{PLAIN}long-random-password:8:8::/nonexistent\n";
const REPORT_ONLY: &str = "failover = false\n";

/// Puts a directory of the site in the place of a backend's /srv/mail.
fn mount(site: &Site, backend: &str, directory: &str) {
    let root = site.path().display();
    machine::shell(&format!("ln -sfn {directory} {root}/mount-{backend}"));
}

const FOR_PROXIES: &str = "login_trusted_networks = 10.1.0.0/24\nservice lmtp {\n inet_listener lmtp {\n port = 24\n }\n}\n";

/// A Dovecot of the packages' test, with what the pages add.
fn start_backend(site: &Site, address: &str, version: Version, original: &str) -> Dovecot {
    let root = site.path().display();
    let etc = format!("{root}/etc-{address}");
    let localise = |text: &str| {
        text.replace("/etc/dovecot", &etc)
            .replace("!include_try ", &format!("!include_try {etc}/"))
            .replace("/srv/mail", &format!("{root}/mount-{address}"))
            .replace("vmail", "mail")
    };
    mount(site, address, "storage");
    let account = block("docs/start/production.md", "bash", "health-user");
    machine::shell(&localise(&format!(
        "mkdir -p /etc/dovecot/conf.d; cd /etc/dovecot
         openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=backend \
             -keyout snakeoil.key -out snakeoil.pem
         hostname() {{ echo {address}; }}
         systemctl() {{ :; }}
         {account}"
    )));
    let userdb = dovecot_block("docs/start/production.md", version, "userdb");
    for (name, text) in [
        ("users", USERS),
        ("local.conf", FOR_PROXIES),
        ("conf.d/00-health.conf", &userdb),
    ] {
        fs::write(format!("{etc}/{name}"), localise(text)).expect("a file");
    }
    Dovecot::start(site, address, version, |dovecot| {
        format!(
            "{}listen = {address}\nbase_dir = {base}\nstate_dir = {base}/state\nlog_path = {}\n",
            localise(&manual::read(&format!("tests/lab/packages/{original}"))),
            dovecot.log().display(),
            base = dovecot.base().display(),
        )
    })
}

/// The start page's file without doveadm, and with the tables of the storage check.
fn start_proxy(host: u8) -> Homing {
    let settings = block("docs/start/three-proxies.md", "toml", "proxies =")
        .replace("\ndoveadm_", "\n# doveadm_")
        .replace("*:24", &format!("10.1.0.{host}:24"))
        .replace(
            "\"imap\"",
            &format!("\"imap\"\naddress = \"10.1.0.{host}:143\""),
        )
        .replace("127.0.0.1:", &format!("127.0.0.{host}:"));
    let ring = [("ring", 9090), ("health", 9092)].map(|(kind, port)| {
        format!("[[listener]]\ntype = \"{kind}\"\naddress = \"10.1.0.{host}:{port}\"\n")
    });
    let checks =
        block("docs/guides/health-checks.md", "toml", "password_file").replace("20 s", "10 s");
    machine::start_homing(&[&settings, &ring.concat(), &checks])
}

fn opens_inbox() -> bool {
    let script = "curl -sk --noproxy '*' --ssl-reqd -u ann@example.org:secret imap://10.1.0.3/ -X 'EXAMINE INBOX'";
    String::from_utf8_lossy(&machine::try_shell(script).stdout).contains("UIDVALIDITY")
}

/// Waits for this exit status of `homing status --check`, with `text`. A user keeps logging in meanwhile.
#[track_caller]
fn wait_for_status(proxy: &Homing, expected: i32, text: &str) {
    let mut last = String::new();
    wait_until(
        &format!("the status {expected} with {text:?}"),
        2 * PATIENCE,
        || {
            thread::sleep(Duration::from_secs(1));
            opens_inbox();
            let (status, said, _) = run(proxy.site.admin_command(&["status", "--check"]));
            if said != last {
                print!("{said}");
                last = said;
            }
            status == expected && last.contains(text)
        },
    );
}

/// The page must outlast further logins, which Dovecot still accepts.
fn wait_for_page(proxy: &Homing) {
    wait_for_status(proxy, 2, "storage");
    for _ in 0..8 {
        thread::sleep(Duration::from_secs(1));
        assert!(!opens_inbox());
        let (status, said, _) = run(proxy.site.admin_command(&["status", "--check"]));
        assert_eq!(status, 2, "{said}");
    }
}

/// Returns when all storage checks pass, and a user has logged in.
fn start_hosts(site: &Site) -> ([Dovecot; 2], [Homing; 3]) {
    machine::shell(
        "for host in 2 3 4; do ip address add 10.1.0.$host/32 dev lo; done
         ip route add local 10.2.0.0/24 dev lo src 10.1.0.2",
    );
    let root = site.path().display();
    machine::shell(&format!(
        "install -d -o mail {root}/storage; install -d {root}/empty"
    ));
    let backends = [
        start_backend(site, BACKENDS[0], Version::V23, "site-2.3.conf"),
        start_backend(site, BACKENDS[1], Version::V24, "site-2.4.conf"),
    ];
    machine::install("/etc/homing/tokens", &monitoring::tokens());
    machine::install("/etc/homing/health-password", "long-random-password\n");
    machine::install("/etc/homing/ring-secret", &"0123456789abcdef".repeat(4));
    let proxies = [2, 3, 4].map(start_proxy);
    for backend in BACKENDS {
        proxies[0].wait_said(&format!("backend {backend} passes check storage"));
        assert!(
            site.path()
                .join(format!("storage/health-{backend}"))
                .is_dir()
        );
    }
    wait_for_status(&proxies[0], 0, "Yes");
    wait_until("ann's INBOX", PATIENCE, opens_inbox);
    (backends, proxies)
}

#[test]
fn a_lost_mount_pages_until_the_operator_moves_its_users() {
    if !machine::enter() {
        return;
    }
    let site = Site::new();
    let (backends, proxies) = start_hosts(&site);
    let has_served_ann = |backend: &Dovecot| backend.log_text().contains("user=<ann@");
    wait_until("ann in a log", PATIENCE, || {
        backends.iter().any(has_served_ann)
    });
    let own = usize::from(has_served_ann(&backends[1]));

    mount(&site, BACKENDS[own], "empty");
    assert!(!opens_inbox());
    wait_for_page(&proxies[0]);
    machine::command(&proxies[0], &format!("backend disable {}", BACKENDS[own]));
    wait_until("ann's INBOX at the other backend", PATIENCE, opens_inbox);

    mount(&site, BACKENDS[own], "storage");
    machine::command(&proxies[0], &format!("backend enable {}", BACKENDS[own]));
    wait_for_status(&proxies[0], 0, "Yes");
}

#[test]
fn storage_that_is_lost_everywhere_at_once_pages() {
    if !machine::enter() {
        return;
    }
    let site = Site::new();
    let (_backends, proxies) = start_hosts(&site);
    for backend in BACKENDS {
        mount(&site, backend, "empty");
    }
    assert!(!opens_inbox());
    wait_for_page(&proxies[0]);
}

fn edit_and_reload(proxies: &[Homing], edit: impl Fn(String) -> String) {
    for proxy in proxies {
        let file = proxy.site.config();
        fs::write(&file, edit(fs::read_to_string(&file).unwrap())).unwrap();
        machine::command(proxy, "reload");
    }
}

/// The steps of docs/guides/health-checks.md. One backend keeps the old password longer, as with an auth cache.
#[test]
fn a_new_password_fences_no_backend_and_lost_storage_does_once_the_check_is_armed() {
    if !machine::enter() {
        return;
    }
    let site = Site::new();
    let (_backends, proxies) = start_hosts(&site);
    machine::install("/etc/homing/fenced", "");
    machine::install(
        "/etc/homing/fence",
        "#!/bin/sh\necho $1 >> /etc/homing/fenced\n",
    );
    machine::shell("chmod 755 /etc/homing/fence");
    edit_and_reload(&proxies, |text| {
        format!("health_fence_command = '/etc/homing/fence'\n{text}")
    });
    let set_password = |backend: &str| {
        let users = USERS.replace("long-random", "new");
        let users = users.replace(
            "/srv/mail",
            &format!("{}/mount-{backend}", site.path().display()),
        );
        fs::write(site.path().join(format!("etc-{backend}/users")), users).unwrap();
    };
    let [prompt, late] = BACKENDS;

    set_password(prompt);
    machine::install("/etc/homing/health-password", "new-password\n");
    edit_and_reload(&proxies, |text| text);
    let failure = format!("backend {late} fails check storage");
    for proxy in &proxies {
        proxy.wait_said(&failure);
    }
    assert!(opens_inbox());

    set_password(late);
    let has_recovered = |proxy: &Homing| {
        let log = proxy.log();
        log.rfind(&format!("backend {late} passes check storage")) > log.rfind(&failure)
    };
    wait_until("the check passes", PATIENCE, || {
        proxies.iter().all(has_recovered)
    });
    edit_and_reload(&proxies, |text| text.replace(REPORT_ONLY, ""));

    mount(&site, prompt, "empty");
    wait_for_status(&proxies[0], 1, &format!("{prompt} out of service"));
    assert_eq!(machine::shell("sort -u /etc/homing/fenced").trim(), prompt);
    wait_until("ann's INBOX", PATIENCE, opens_inbox);

    mount(&site, late, "empty");
    assert!(!opens_inbox());
    wait_for_page(&proxies[0]);
}
