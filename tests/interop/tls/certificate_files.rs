//! Certificate files as people have them. OpenSSL makes them, and verifies what Homing sends.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::process::rig::stage::{Stage, lone, lone_site, open_to_all, order};
use crate::process::tls::certificates::{make, with_certificates};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::homing::{PROGRAM, run};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

/// `leaf NAME [DAYS]` makes NAME.crt and NAME.key, under an intermediate of a root.
const OPENSSL: &str = r#"set -e
request() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $1.key -subj /CN=$1 $2; }
sign() { openssl x509 -req -CA $2.crt -CAkey $2.key -days ${4:-9} -out $1.crt ${3:+-extfile $3}; }
leaf() { echo subjectAltName=DNS:$1.example > name.ext; request $1 | sign $1 middle name.ext $2; }
request root -x509 > root.crt
echo basicConstraints=CA:TRUE > ca.ext
request middle | sign middle root ca.ext
"#;

/// Shell commands that write the key and the chain of `$n` into one file.
const FORMS: [(&str, &str); 16] = [
        ("plain", "cat $n.crt middle.crt $n.key"),
        (
            "comments",
            "sed 's/^/# /' root.crt; cat $n.crt middle.crt $n.key; echo 'see -----BEGIN X-----'",
        ),
        (
            "mixed",
            "openssl x509 -in $n.crt -outform der; cat root.key $n.key; openssl x509 -in middle.crt -outform der",
        ),
        (
            "p521",
            "request $n '-pkeyopt ec_paramgen_curve:P-521' | sign $n middle name.ext; cat $n.crt middle.crt $n.key",
        ),
        (
            "pkcs1",
            "openssl genrsa -traditional -out $n.key 2048
             openssl req -new -key $n.key -subj /CN=$n | sign $n middle name.ext; cat $n.crt middle.crt $n.key",
        ),
        ("reversed", "cat $n.key middle.crt $n.crt"),
        ("twice", "cat $n.crt middle.crt $n.crt middle.crt $n.key"),
        (
            "joined",
            "for f in $n.crt middle.crt $n.key; do head -c -1 $f; done",
        ),
        ("oneline", r"cat $n.crt middle.crt $n.key | tr '\n' ' '"),
        (
            "pasted",
            r"cat $n.crt middle.crt $n.key | sed 's/^/ \xc2\xa0/; s/$/\r/'",
        ),
        ("marked", r"printf '\xef\xbb\xbf'; cat $n.crt middle.crt $n.key"),
        (
            "text",
            "openssl x509 -in $n.crt -text -trustout -addtrust serverAuth; cat middle.crt $n.key",
        ),
        (
            "sec1",
            "openssl ecparam -name prime256v1; openssl ec -in $n.key; cat $n.crt middle.crt",
        ),
        (
            "der",
            "for c in middle $n; do openssl x509 -in $c.crt -outform der; done; openssl pkey -in $n.key -outform der",
        ),
        // What the messages say to convert.
        (
            "pfx",
            "openssl pkcs12 -export -in $n.crt -inkey $n.key -certfile middle.crt -passout pass: -out $n.pfx
             openssl pkcs12 -in $n.pfx -nodes -out new.pem -passin pass:; cat new.pem",
        ),
        (
            "converted",
            "openssl crl2pkcs7 -nocrl -certfile middle.crt -certfile $n.crt -out $n.p7b
             openssl pkcs7 -in $n.p7b -print_certs -out new.pem
             openssl pkey -in $n.key -aes256 -passout pass:sesame -out $n.locked
             openssl pkey -in $n.locked -out new.key -passin pass:sesame; cat new.pem new.key",
        ),
    ];

fn make_files(dir: &Path, script: &str) {
    let mut shell = Command::new("bash");
    let shell = shell.arg("-c").arg(OPENSSL.to_owned() + script);
    let made = shell.current_dir(dir).output().expect("bash");
    assert!(made.status.success(), "{made:?}");
}

/// The common names of the chain that a client gets, which must verify.
fn chain(imap: SocketAddr, name: &str, root: &Path) -> Vec<String> {
    let words = format!("s_client -starttls imap -connect {imap} -servername {name}.example");
    let mut client = Command::new("openssl");
    let client = client.args(words.split(' ')).arg("-CAfile").arg(root);
    let said = client.stdin(Stdio::null()).output().expect("openssl");
    let said = String::from_utf8(said.stdout).unwrap();
    assert!(said.contains("Verification: OK"), "{name}: {said}");
    let subject = |line: &str| Some(line.replace(' ', "").split_once("s:CN=")?.1.to_owned());
    said.lines().filter_map(subject).collect()
}

fn check(site: &Site) -> (i32, String) {
    site.write();
    let mut command = Command::new(PROGRAM);
    command.args(["check", "--can-start", "--config"]);
    command.arg(site.config());
    let (status, out, error) = run(command);
    (status, out + &error)
}

#[test]
fn every_form_of_a_file_gives_the_same_chain() {
    let dir = tempfile::tempdir().unwrap();
    let write = |(name, form)| format!("n={name}; leaf $n; ({form}) > 'my certs'/$n.all\n");
    make_files(
        dir.path(),
        &format!("mkdir 'my certs'\n{}", FORMS.map(write).concat()),
    );
    let pattern = format!("{:?}", dir.path().join("my certs/*.all"));
    let stage = Stage::start(|site| lone(site).set("ssl_server_cert_file", &pattern));
    for (name, _) in FORMS {
        let sent = chain(stage.imap, name, &dir.path().join("root.crt"));
        assert_eq!(sent, [name, "middle"]);
    }
    let log = stage.homing.log();
    assert!(
        log.contains("my certs/comments.all (default) for comments.example expires 2"),
        "{log}"
    );
    assert!(
        log.contains("my certs/pfx.all for pfx.example expires 2"),
        "{log}"
    );
    assert!(!log.contains("WARN certificate "), "{log}");
}

#[test]
fn check_names_the_fault_of_a_file_and_its_remedy() {
    let dir = tempfile::tempdir().unwrap();
    let script =
        "leaf a; leaf old -1; cat a.crt middle.crt > chain; head -c 300 a.crt > cut; : > empty
        request a2 > csr; sign version1 root < csr
        openssl pkey -in a.key -aes256 -passout pass:sesame -out pkcs8
        openssl ec -in a.key -aes256 -passout pass:sesame -out legacy
        openssl pkcs8 -topk8 -in a.key -passout pass:sesame -outform der -out pkcs8der
        openssl pkcs12 -export -in a.crt -inkey a.key -passout pass:sesame -out pfx
        openssl crl2pkcs7 -nocrl -certfile chain -outform der -out p7b
        (cat a.crt; iconv -t UTF-16 middle.crt) > wide
        openssl genrsa -out weak 1024";
    make_files(dir.path(), script);
    let passphrase = "the key has a passphrase: remove it with `openssl pkey";
    let pfx = "pfx: it is a PFX (PKCS #12) file: convert it with `openssl pkcs12";
    let network = Network::claim();
    for (cert, key, status, words) in [
        ("chain", "a.key", 0, ": valid, "),
        ("version1.crt", "a2.key", 0, ": valid, "),
        ("chain", "old.key", 78, ": ssl_server_key_file: "),
        ("chain", "absent", 78, ": ssl_server_key_file: "),
        ("empty", "a.key", 78, ": ssl_server_cert_file: "),
        ("old.crt", "old.key", 0, "old.crt: it expired on "),
        (
            "a.crt",
            "a.key",
            0,
            "a.crt: its chain lacks the intermediate or CA \"CN=middle\"",
        ),
        ("chain", "pkcs8", 78, passphrase),
        ("chain", "legacy", 78, passphrase),
        ("chain", "pkcs8der", 78, passphrase),
        ("pfx", "pfx", 78, pfx),
        ("chain", "pfx", 78, pfx),
        ("p7b", "a.key", 78, "`openssl pkcs7 -inform der "),
        (
            "csr",
            "a2.key",
            78,
            "csr: it is a certificate request (CSR)",
        ),
        ("wide", "a.key", 78, "wide: it has a PEM block in UTF-16"),
        ("cut", "a.key", 78, "cut: a PEM block is truncated"),
        ("empty", "a.key", 78, "empty: it has no certificate"),
        (
            "chain",
            "chain",
            78,
            "no private key in PEM or DER format: set ssl_server_key_file",
        ),
        ("chain", "old.key", 78, "old.key: it is not the key of "),
        (
            "chain",
            "weak",
            78,
            "weak: this type or size of key is not supported",
        ),
    ] {
        let file = |name| format!("{:?}", dir.path().join(name));
        let site = lone_site(&network).set("ssl_server_cert_file", &file(cert));
        let (found, said) = check(&site.set("ssl_server_key_file", &file(key)));
        assert!(
            found == status && said.contains(words),
            "{cert} {key}: {found} {said}"
        );
    }
}

#[test]
fn the_default_and_a_good_certificate_survive_changes_and_upgrades() {
    let live = tempfile::tempdir().unwrap();
    let first = make(live.path(), "m.example");
    let network = Network::claim();
    let site = lone(with_certificates(lone_site(&network), live.path()));
    open_to_all(&site);
    let state = format!("{:?}", site.path("state"));
    let mut line = Line::start(site.set("state_path", &state));
    let imap = SocketAddr::from((network.address(1), 1143));
    let seen = |name: &str| Client::connect(imap).0.start_tls(name).1;

    let earlier_in_alphabet = make(live.path(), "a.example");
    wait_until("the new file", || seen("a.example") == earlier_in_alphabet);
    assert!(seen("other.example") == first);
    line.upgrade();
    assert!(seen("other.example") == first, "after the upgrade");

    make_files(
        live.path(),
        "leaf m -1; cp m.key m.example/privkey.pem; cat m.crt middle.crt > m.example/fullchain.pem",
    );
    let kept = "m.example/fullchain.pem: clients get the earlier one until 4096-01-01";
    let is_expired = |it: &str| it.contains(kept) && it.contains("unusable: it expired on ");
    wait_until("the warning", || is_expired(&line.log()));
    wait_until("the status warns", || {
        is_expired(&order(&line.site, &["status"]).1)
    });
    assert!(seen("m.example") == first);
    let why = line.upgrade_in_vain();
    assert!(why.contains("would lose the good certificate"), "{why}");

    fs::remove_dir_all(live.path().join("m.example")).unwrap();
    wait_until("the next default", || {
        seen("other.example") == earlier_in_alphabet
    });
    let back = make(live.path(), "m.example");
    wait_until("the first default", || seen("other.example") == back);
}

#[test]
fn an_expired_certificate_is_in_the_log_and_the_status() {
    let dir = tempfile::tempdir().unwrap();
    make_files(
        dir.path(),
        "leaf old -1; cat old.crt middle.crt old.key > all",
    );
    let file = dir.path().join("all");
    let stage = Stage::start(|site| lone(site).set("ssl_server_cert_file", &format!("{file:?}")));
    let warning = format!("certificate {}: it expired on ", file.display());
    stage.homing.wait_said(&format!("WARN {warning}"));
    wait_until(&warning, || {
        let (_, status) = order(&stage.homing.site, &["status"]);
        status.contains(file.to_str().unwrap()) && status.matches(" expired on ").count() == 1
    });
    let json = stage.http("/api/v1/status");
    assert!(json.contains(&format!("Partly: {warning}")), "{json}");
}
