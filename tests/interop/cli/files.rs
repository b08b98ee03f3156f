//! Files that people write: every reader takes them as editors save them, or names the cause.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use homing_kit::authority::Pem;

use crate::interop::cli::stand::{homing, text};
use homing_kit::e2e::Site;
use homing_kit::e2e::dovecot::HOMING;

/// Runs a program of this build; its exit status, and what it said.
fn run(program: &str, words: &[&str]) -> (Option<i32>, String) {
    let path = Path::new(HOMING).with_file_name(program);
    let output = Command::new(&path).args(words).output();
    let output = output.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let said = [output.stdout, output.stderr].concat();
    (
        output.status.code(),
        String::from_utf8_lossy(&said).into_owned(),
    )
}

/// A text as different editors save it.
fn saved(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    let units = || marked.encode_utf16();
    [
        text.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        units().flat_map(u16::to_le_bytes).collect(),
        units().flat_map(u16::to_be_bytes).collect(),
    ]
}

#[test]
fn all_readers_take_files_as_editors_save_them() {
    let site = Site::new();
    let at = |name: &str| text(&site.path().join(name));
    let (settings, tokens, dump, result) =
        (at("homing.toml"), at("tokens"), at("dump"), at("a.json"));
    let [nobody, http, backends_ca, checks_ca] = ["nobody", "http", "ca", "check-ca"].map(at);
    let good = format!(
        "director_mail_servers = \"127.0.0.1\"\nuser = \"dovecot\"\nhttp_tokens = \"{tokens}\"\n\
         ssl_client_ca_file = \"{backends_ca}\"\n\
         [[listener]]\ntype = \"http\"\npath = \"{http}\"\n\
         [[listener]]\ntype = \"imap\"\naddress = \"127.3.77.1:1143\"\n\
         [[health_check]]\nprotocol = \"imap\"\ntls = \"starttls\"\ntls_ca = \"{checks_ca}\"\n"
    );
    let authority = rcgen::generate_simple_self_signed(["ca".to_owned()]).expect("a certificate");
    let authority = authority.cert.pem();
    fs::write(&backends_ca, &authority).expect("an authority");
    fs::write(&checks_ca, &authority).expect("an authority");
    let token = format!("ann admin {}\n", "0123456789abcdef".repeat(3));
    let backends = "format = 1\nbackends = []\nremoved = []\n";
    let figures = r#"{"passed": true, "began": 1, "per_second": 9, "plan": {}, "machine": {}, "distribution": [],
        "latency": {"mean": 1, "p50": 1, "p90": 1, "p99": 2, "max": 3, "count": 4}, "intervals": []}"#;
    fs::write(&settings, &good).expect("settings");
    fs::write(&tokens, &token).expect("tokens");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("chmod");
    let dovecot = nix::unistd::User::from_name("dovecot").expect("users");
    let dovecot = dovecot.expect("Dovecot's user").uid.as_raw();
    chown(&tokens, Some(dovecot), None).expect("chown");

    let check = ["check", settings.as_str()];
    // Only what was read is sent to the proxy, and there is none.
    let restore = ["restore", &dump, "-a", &nobody];
    let compare = ["compare", &result, &result];
    for (file, content, program, words, status, says) in [
        (&settings, good.as_str(), "homing", &check[..], 0, ": valid"),
        (&tokens, &token, "homing", &check, 0, ": valid"),
        (&backends_ca, &authority, "homing", &check, 0, ": valid"),
        (&checks_ca, &authority, "homing", &check, 0, ": valid"),
        (
            &dump,
            backends,
            "homing",
            &restore,
            75,
            "does the proxy run?",
        ),
        (
            &result,
            figures,
            "loadgen",
            &compare,
            0,
            "logins per second",
        ),
    ] {
        let is_pem = content == authority;
        let [plain, marked, little, big] = saved(content);
        // Without its mark, and with half a character at the end.
        let mut rejected = vec![
            (little[2..].to_vec(), "UTF-16"),
            (big[..big.len() - 1].to_vec(), "UTF-16"),
        ];
        let mut accepted = vec![plain, marked];
        if is_pem || file == &tokens {
            rejected.extend([(little, "UTF-16"), (big, "UTF-16")]);
        } else {
            accepted.extend([little, big]);
        }
        let returns = format!("\n{content}").replace('\n', "\r").into_bytes();
        if is_pem {
            accepted.push(returns);
        } else {
            rejected.push((returns, "line 1 ends with CR alone"));
        }
        for bytes in accepted {
            fs::write(file, &bytes).expect("a file");
            let (ended, said) = run(program, words);
            assert!(
                ended == Some(status) && said.contains(says),
                "{file}: {said}"
            );
        }
        for (bytes, cause) in rejected {
            fs::write(file, &bytes).expect("a file");
            let (ended, said) = run(program, words);
            assert!(
                ended != Some(status) && said.contains(cause),
                "{file}: {said}"
            );
        }
        fs::write(file, content).expect("a file");
    }
}

#[test]
fn the_list_of_examples_has_two_columns() {
    let (status, said) = run("homing", &["config", "example"]);
    assert_eq!(status, Some(0), "{said}");
    let lines: Vec<_> = said.lines().collect();
    let name = |line: &&str| line.find(' ').expect("a description");
    let width = lines.iter().map(name).max().expect("a list") + 2;
    for line in lines {
        let (before, after) = line.split_at(width);
        assert!(before.ends_with("  ") && !after.starts_with(' '), "{said}");
        let (status, text) = run("homing", &["config", "example", before.trim_end()]);
        assert!(status == Some(0) && !text.is_empty(), "{before}");
    }
}

#[test]
fn check_reports_damaged_records_as_a_start_does() {
    let dir = tempfile::tempdir().unwrap();
    let (config, state) = (dir.path().join("homing.toml"), dir.path().join("state"));
    let admin = dir.path().join("admin");
    let settings = format!(
        "director_mail_servers = \"10.2.0.11\"\nstate_path = {state:?}\n\
         [[listener]]\ntype = \"admin\"\npath = {admin:?}\n"
    );
    fs::write(&config, settings).unwrap();
    let whole = include_bytes!("../../golden/state/records-1");
    let check = |records: &[u8]| {
        fs::write(dir.path().join("state.records"), records).unwrap();
        homing(&["check", &text(&config)], "")
    };
    check(whole).ok();
    let said = check(&whole[..whole.len() - 5]).failed(78);
    assert!(
        said.contains("state.records: ") && said.contains("Restore it"),
        "{said}"
    );
}
