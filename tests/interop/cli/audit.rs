//! `homing check --security`, with the hardened example and with one weakness at a time.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;

use homing_kit::authority::{Authority, Pem};
use homing_kit::socketmap::SocketmapServer;
use homing_kit::standalone::homing::PLAIN_RING;
use tempfile::TempDir;

use crate::interop::cli::stand::{Said, homing, text};

/// The example, with its files and with a user and addresses of this machine.
struct Hardened {
    dir: TempDir,
    text: String,
    /// The group of the user, which may read the files.
    group: u32,
}

impl Hardened {
    fn run_by(user: &str) -> Hardened {
        let group = nix::unistd::User::from_name(user)
            .unwrap()
            .unwrap()
            .gid
            .as_raw();
        let dir = tempfile::tempdir().unwrap();
        let example = homing(&["config", "example", "hardened.toml"], "").ok();
        let example = example
            .replace("/etc/homing", &text(dir.path()))
            .replace("\"homing\"", &format!("{user:?}"))
            .replace("10.1.0.2 10.1.0.3 10.1.0.4", "127.0.0.1");
        let (site, authority) = (
            Hardened {
                dir,
                text: example,
                group,
            },
            Authority::new(),
        );
        site.chmod("", 0o755);
        for name in ["mail", "ring", "http"] {
            let (cert, key) = authority.give([127, 0, 0, 1].into());
            site.write(&format!("{name}.pem"), &cert);
            site.write(&format!("{name}.key"), &key);
        }
        site.write("backend-ca.pem", &authority.pem());
        site.write("ring-ca.pem", &authority.pem());
        site.write(
            "tokens",
            &format!("ann read {}\n", "0123456789abcdef".repeat(3)),
        );
        site.write("password", "secret\n");
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn chmod(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), PermissionsExt::from_mode(mode)).unwrap();
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).unwrap();
        chown(self.path(name), None, Some(self.group)).unwrap();
        self.chmod(name, 0o640);
    }

    fn audit(&self, settings: &str) -> Said {
        fs::write(self.path("homing.toml"), settings).unwrap();
        homing(
            &["check", "--security", &text(&self.path("homing.toml"))],
            "",
        )
    }

    /// There is exactly one objection, with these words, and its remedy begins so.
    #[track_caller]
    fn assert_finds(&self, settings: &str, what: &str, fix: &str) {
        let said = self.audit(settings);
        let (out, error) = (&said.out, &said.err);
        let found = Vec::from_iter(out.lines().filter(|it| it.starts_with("security: ")));
        assert!(
            matches!(found[..], [one] if one.contains(what))
                && out.contains(&format!("\n  fix: {fix}")),
            "{what}: {out}{error}"
        );
        assert!(said.failed(78).contains("1 security finding"));
    }

    fn without(&self, key: &str) -> String {
        let lines = self.text.split_inclusive('\n');
        lines.filter(|it| !it.starts_with(key)).collect()
    }
}

#[test]
fn the_hardened_example_passes_and_each_weak_setting_is_named_with_its_remedy() {
    let site = Hardened::run_by("dovecot");
    assert!(site.audit(&site.text).ok().contains("no security findings"));
    let self_signed = site.without("ssl_server");
    site.assert_finds(&self_signed, "self-signed", "ssl_server_cert_file = ");
    for (key, value, what) in [
        ("director_ring_tls_required", "false", "without TLS"),
        ("ssl_client_require_valid_cert", "false", "are not verified"),
        ("sandbox", "false", "the sandbox is off"),
        ("mail_backend_tls", "\"none\"", "in clear text"),
        ("mail_backends_without_tls", "\"10.2.0.11\"", "clear text"),
        ("login_plain_networks", "\"10.0.0.0/8\"", "in clear text"),
        ("login_trusted_networks", "\"0.0.0.0/1\"", "any address"),
        ("mail_unlimited_networks", "\"2000::/3\"", "without a limit"),
    ] {
        let settings = format!("{key} = {value}\n{}", site.without(&format!("{key} =")));
        site.assert_finds(&settings, what, &format!("{key} = "));
    }
    let plain_ring = format!("{PLAIN_RING}{}", site.without("director_ring_tls"));
    site.assert_finds(&plain_ring, "has no TLS", "director_ring_secret_file = ");
    let nobody = Hardened::run_by("nobody");
    nobody.assert_finds(&nobody.text, "runs as nobody", "user = ");
    let plain_http = format!("http_tls_required = false\n{}", site.without("http_tls_"));
    site.assert_finds(&plain_http, "tokens in clear text", "http_tls_cert = ");
    let auth = "mail_auth = \"http://192.0.2.1/auth\"\nmail_auth_tls_required = false\n";
    site.assert_finds(
        &format!("{auth}{}", site.text),
        "auth server",
        "mail_auth = \"https://192.0.2.1/auth\"",
    );
    let tagged = site.text.replace("10.2.0.30", "10.2.0.30 10.2.0.31@old");
    let tag = "[[tag]]\nname = \"old\"\nssl_client_require_valid_cert = false\n";
    site.assert_finds(
        &(tagged + tag),
        "of the tag old are not verified",
        "ssl_client_require_valid_cert = ",
    );
}

#[test]
fn a_self_signed_certificate_in_the_file_is_named() {
    let site = Hardened::run_by("dovecot");
    let own = rcgen::generate_simple_self_signed(["mail.example.org".to_owned()]).unwrap();
    site.write("mail.pem", &own.cert.pem());
    site.write("mail.key", &own.signing_key.pem());
    site.assert_finds(
        &site.text,
        "mail.pem is self-signed",
        "ssl_server_cert_file = ",
    );
}

#[test]
fn a_socketmap_on_another_machine_is_named() {
    let site = Hardened::run_by("dovecot");
    let server = SocketmapServer::start(&[]);
    let local = format!("user_map = {:?}\n", server.table());
    site.audit(&(local.clone() + &site.text)).ok();
    // It is no loopback address, though the connection of the check stays on this machine.
    let remote = local.replace("127.0.0.1", "0.0.0.0");
    let what = "the socketmap is asked over the network";
    site.assert_finds(&(remote + &site.text), what, "user_map = ");
}

#[test]
fn a_configuration_with_a_key_for_the_auth_server_must_not_be_readable() {
    let site = Hardened::run_by("dovecot");
    let with_auth = |query: &str, header: &str| {
        let listener = format!("type = \"imap\"\nmail_auth_headers = [{header:?}]\n");
        let rest = site.text.replacen("type = \"imap\"\n", &listener, 1);
        assert_ne!(rest, site.text, "the example has an IMAP listener");
        format!("mail_auth = \"http://127.0.0.1:8000/mail{query}\"\n{rest}")
    };
    site.audit(&with_auth("", "Auth-Port: 143")).ok();
    for settings in [
        with_auth("?k=sesame", "Auth-Port: 143"),
        with_auth("", "X-Auth-Key: sesame"),
    ] {
        site.chmod("homing.toml", 0o644);
        site.assert_finds(&settings, "homing.toml holds a secret", "chmod o= ");
        chown(site.path("homing.toml"), None, Some(site.group)).unwrap();
        site.chmod("homing.toml", 0o640);
        assert!(!site.audit(&settings).ok().contains("sesame"));
    }
}

#[test]
fn the_group_root_is_named() {
    let site = Hardened::run_by("dovecot");
    for file in fs::read_dir(site.path("")).unwrap() {
        chown(file.unwrap().path(), None, Some(0)).unwrap();
    }
    let settings = format!("group = \"root\"\n{}", site.text);
    site.assert_finds(&settings, "in the group root", "group = ");
}

#[test]
fn open_listeners_and_files_are_named_and_closed_ones_are_not() {
    let site = Hardened::run_by("dovecot");
    let (socket, password) = (site.path("admin"), site.path("password"));
    let listener =
        |kind: &str, keys: &str| format!("{}[[listener]]\ntype = \"{kind}\"\n{keys}\n", site.text);
    let local = listener("admin", "address = \"*:9091\"\nallow = \"127.0.0.1 ::1\"");
    site.assert_finds(&local, "neither a login nor TLS", "path = ");
    let lmtp = listener("lmtp", "address = \"*:2424\"\nallow = \"127.0.0.1 ::1\"");
    site.audit(&lmtp).ok();
    let remote = listener("admin", "address = \"*:9091\"\nallow = \"10.1.0.0/24\"");
    site.assert_finds(&remote, "neither a login nor TLS", "path = ");
    let everybody = listener("admin", &format!("path = {socket:?}\nmode = \"0666\""));
    site.assert_finds(&everybody, "every local user", "mode = ");
    let lmtp = listener("lmtp", "address = \"*:2424\"\nallow = \"0.0.0.0/0\"");
    site.assert_finds(&lmtp, "open to all networks", "allow = ");
    let doveadm = listener("doveadm", "address = \"*:24245\"\nallow = \"10.1.0.0/24\"");
    let doveadm = format!("doveadm_password_file = {password:?}\n{doveadm}");
    site.assert_finds(&doveadm, "doveadm password in clear text", "ssl = true");
    let doveadm = doveadm + "ssl = true\n";
    for (content, finding) in [
        ("# Managed by Puppet\n", "looks like a comment"),
        ("# Managed by Puppet\nchangemechangeme\n", "line 2 of"),
    ] {
        site.write("password", content);
        site.assert_finds(&doveadm, finding, "replace it: `openssl rand");
    }
    site.write("password", "# Managed by Puppet\nsecret\n");
    site.audit(&doveadm).ok();
    let check = format!(
        "[[health_check]]\nprotocol = \"imap\"\nuser = \"probe\"\npassword_file = {password:?}\n"
    );
    site.audit(&(site.text.clone() + &check)).ok();
    for exception in ["tls = \"no\"\n", "tls_verify = false\n"] {
        let settings = site.text.clone() + &check + exception;
        site.assert_finds(&settings, "health check", "remove tls and tls_verify");
    }

    site.chmod("backend-ca.pem", 0o666);
    site.assert_finds(&site.text, "can change", "chmod o-w ");
    site.chmod("backend-ca.pem", 0o644);
    site.chmod("mail.key", 0o644);
    let by_pattern = site
        .text
        .replace("mail.key", "mai*.key")
        .replace("mail.pem", "mai*.pem");
    site.assert_finds(&by_pattern, "mail.key holds a secret", "chmod o= ");
    // As certbot keeps old keys.
    fs::create_dir(site.path("closed")).unwrap();
    site.chmod("closed", 0o700);
    fs::rename(site.path("mail.key"), site.path("closed/mail.key")).unwrap();
    std::os::unix::fs::symlink("closed/mail.key", site.path("mail.key")).unwrap();
    site.audit(&site.text).ok();
}

#[test]
fn whatever_a_setting_names_must_not_be_open_to_changes() {
    let (site, authority) = (Hardened::run_by("dovecot"), Authority::new());
    for dir in ["cas", "bin", "sockets", "real", "var"] {
        fs::create_dir(site.path(dir)).unwrap();
        site.chmod(dir, 0o755);
    }
    let user = nix::unistd::User::from_name("dovecot").unwrap().unwrap();
    chown(site.path("var"), Some(user.uid.as_raw()), None).unwrap();
    for name in ["clients.pem", "tag.pem", "cas/one.pem", "real/check.pem"] {
        site.write(name, &authority.pem());
    }
    std::os::unix::fs::symlink("real/check.pem", site.path("check.pem")).unwrap();
    let (cert, key) = authority.give([127, 0, 0, 1].into());
    site.write("proxy.pem", &cert);
    site.write("proxy.key", &key);
    site.write("clients.crl", &authority.crl(2, 2100));
    site.write("aliases", "");
    site.write("bin/flush", "#!/bin/sh\n");
    site.chmod("bin/flush", 0o755);
    let settings = format!(
        "ssl_server_ca_file = '@/clients.pem'\nssl_server_crl_file = '@/clients.crl'\nssl_client_ca_dir = '@/cas'\n\
         username_alias_file = '@/aliases'\ndirector_flush_command = '@/bin/flush'\n\
         mail_auth = 'unix:@/sockets/auth:/mail'\nstate_path = '@/var/state'\n{}\
         [[tag]]\nname = 'old'\nssl_client_ca_file = '@/tag.pem'\n\
         ssl_client_cert_file = '@/proxy.pem'\nssl_client_key_file = '@/proxy.key'\n\
         [[health_check]]\nname = 'tls'\nprotocol = 'imap'\ntls = 'starttls'\ntls_ca = '@/check.pem'\n",
        site.text.replace("10.2.0.30", "10.2.0.30 10.2.0.31@old")
    );
    let settings = settings.replace("@/", &text(&site.path("")));
    site.audit(&settings).ok();
    let names = "homing.toml mail.pem ring.pem ring-ca.pem http.pem clients.pem clients.crl backend-ca.pem cas \
                 cas/one.pem tag.pem proxy.pem check.pem real aliases bin bin/flush sockets var";
    for name in names.split(' ') {
        let (path, before) = (site.path(name), fs::metadata(site.path(name)).unwrap());
        site.chmod(name, before.permissions().mode() | 0o002);
        let fix = format!("chmod o-w '{}'", path.display());
        site.assert_finds(&settings, "every local user can change", &fix);
        site.chmod(name, before.permissions().mode());
    }
    // The sticky bit keeps others from replacing a file, but not from adding a CA.
    site.chmod("bin", 0o1777);
    site.audit(&settings).ok();
    site.chmod("sockets", 0o1777);
    site.assert_finds(&settings, "can create a socket", "move the socket ");
    site.chmod("sockets", 0o755);
    site.chmod("cas", 0o1777);
    site.assert_finds(&settings, "every local user can change", "chmod o-w ");
}
