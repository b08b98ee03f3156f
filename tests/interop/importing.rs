//! `homing config import` beside the program that knows best: Dovecot's own doveconf.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use homing::daemon::doveconf;
use homing::settings::import::{Way, import_dovecot, import_with};

use crate::interop::director::everyday::everything_reaches_one_backend;
use homing_kit::e2e::process::Proc;
use homing_kit::e2e::{
    Client, DirectorTier, DirectorTierSpec, Dovecot, HOMING, PATIENCE, Site, Supervised, User,
    Version, wait_until,
};
use homing_kit::standalone::secret_files;

/// What is written in more than one way, and what is easily misread.
const WRITINGS: [&str; 16] = [
    "director_mail_servers = 10.2.0.1\nservice director {\n  unix_listener director-userdb {\n  }\n}\n",
    "director_mail_servers = 10.2.0.1\nservice director {\n  unix_listener director-userdb {\n    #mode = 0600\n  }\n  \
     unix_listener login/director {\n    mode = 0666\n  }\n  fifo_listener login/proxy-notify {\n  }\n}\n",
    "director_mail_servers = \\\n  10.2.0.1 \\  # imap1\n  10.2.0.2\n",
    "director_mail_servers = 10.2.0.1\ndirector_mail_servers = $director_mail_servers 10.2.0.2\n",
    "director_mail_servers = 10.2.0.1\ndirector_user_expire = 20 mins \\\n\ndirector_username_hash = %Ln\n",
    "director_mail_servers = 10.2.0.1\ndirector_username_hash = \\\n# nothing\ndirector_servers = 10.1.0.1\n",
    "director_mail_servers = 10.2.0.1 # it's one\ndirector_username_hash = \"%Lu # x\"\n",
    "login_greeting = it's # here\ndirector_mail_servers = '10.2.0.1'\n",
    "\tdirector_mail_servers=10.2.0.1\t\r\n director_user_expire =\t20 mins \r\n",
    "default_internal_user = mail\ndirector_mail_servers = 10.2.0.1\nservice director {\n  user = $default_internal_user\n}\n\
     default_internal_user = dovecot\n",
    "director_mail_servers = 10.2.0.1\nservice director {\n  client_limit = 2000\n}\nservice director {\n  \
     inet_listener {\n    port = 9091\n  }\n  inet_listener {\n    port = 9090\n  }\n}\n",
    "!include conf.d/*.conf\ndirector_mail_servers = 10.2.0.1\n",
    "!include conf.d\n!include_try nothing\n!include {a,b}.inc\n",
    "!include conf.d/*\ndirector_mail_servers = 10.2.0.1\n",
    "director_mail_servers = 10.2.0.1\nservice director {\n!include service.inc\n}\ndirector_servers = 10.1.0.1\n",
    "director_mail_servers = <a.list\ndirector_username_hash = %Ln\n",
];

fn settings(toml: &str) -> toml::Table {
    toml.parse().expect("TOML")
}

#[test]
fn files_are_read_as_doveconf_reads_them() {
    let site = Site::new();
    let write = |name: &str, text: &str| fs::write(site.path().join(name), text).expect("a file");
    fs::create_dir_all(site.path().join("conf.d/folder.conf")).expect("a directory");
    write("conf.d/.hidden.conf", "director_username_hash = %Ld\n");
    write("conf.d/20.conf", "director_user_expire = 30 mins\n");
    write("conf.d/10.conf", "director_user_expire = 20 mins\n");
    write("a.inc", "director_mail_servers = 10.2.0.3\n");
    write("b.inc", "director_user_expire = 40 mins\n");
    write("service.inc", "  client_limit = 3000\n");
    write("a.list", "10.2.0.1 10.2.0.2\n");
    let file = site.path().join("dovecot.conf");
    for text in WRITINGS {
        write("dovecot.conf", text);
        let asked = import_with(&file, Way::Alone, &doveconf::print).expect(text);
        let refused = asked
            .notes
            .iter()
            .find(|note| note.text.contains("doveconf rejects"));
        assert_eq!(refused, None, "{text}");
        let read = import_dovecot(&file).expect(text);
        assert_eq!(settings(&read.toml), settings(&asked.toml), "{text}");
    }
}

/// Does in a configuration what the import says.
fn change(file: &Path, notes: &str) {
    let mut lines: Vec<String> = fs::read_to_string(file)
        .expect("a configuration")
        .lines()
        .map(str::to_owned)
        .collect();
    let start = format!("change in Dovecot: {}:", file.display());
    let mut in_place = 0;
    for note in notes.lines().filter_map(|line| line.strip_prefix(&start)) {
        let (line, what) = note.split_once(": ").expect("a line and what to do there");
        assert!(what.contains("write port = 0 there"), "{what}");
        lines[line.parse::<usize>().expect("a number") - 1] = "port = 0".to_owned();
        in_place += 1;
    }
    assert_eq!(in_place, 3, "{notes}");
    let text = lines.join("\n") + &block(notes, "director") + "\n";
    fs::write(file, text).expect("a configuration");
}

/// Imports a configuration: the settings, and the notes.
fn import(config: &Path, words: &[&str]) -> (String, String) {
    let output = Command::new(HOMING)
        .args(["config", "import"])
        .args(words)
        .arg(config)
        .output()
        .expect("homing");
    let [settings, notes] =
        [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
    assert!(output.status.success(), "{notes}");
    (settings, notes)
}

/// Writes imported settings for a director of a test, which keeps its state in the test's own directory.
pub fn write_settings(site: &Site, toml: &str) -> PathBuf {
    let kept = format!("{}/kept/", site.path().display());
    let own = toml.replace("/var/lib/homing/", &kept);
    assert_ne!(own, toml);
    let file = site.path().join("imported.toml");
    secret_files::close_all(&own);
    fs::write(&file, own).expect("settings");
    file
}

/// What the import says to write for a service of Dovecot.
fn block(notes: &str, service: &str) -> String {
    let begin = notes.find(&format!("\nservice {service} {{"));
    let block = &notes[begin.expect("a block")..];
    block[..block.find("\n}").expect("its end") + 2].to_owned()
}

#[test]
fn the_old_director_is_gone_after_the_printed_changes() {
    let site = Site::new();
    let (address, second) = (site.address(21), site.address(22));
    let mut dovecot = Dovecot::start(&site, "old", Version::V23, |dovecot| {
        let (base, log) = (dovecot.base(), dovecot.log());
        format!(
            "base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\nprotocols =\nssl = no\n\
             director_servers = {address}\ndirector_mail_servers = 10.2.0.1\nservice director {{\n  \
             process_min_avail = 1\n  inet_listener {{\n    port = 9090\n  }}\n  inet_listener {{\n    port = 9091\n  }}\n  \
             inet_listener {{\n    address = {second}\n    port = 9091\n  }}\n  inet_listener x-doveadm {{\n    port = 9092\n  }}\n  unix_listener login/director {{\n    mode = 0666\n  }}\n}}\n",
            base = base.display(),
            log = log.display(),
        )
    });
    wait_until("Dovecot's director starts", PATIENCE, || {
        !dovecot.service_pids("director").is_empty()
    });
    let listeners = [
        (address, 9090),
        (address, 9091),
        (second, 9091),
        (address, 9092),
    ];
    let listening = || listeners.map(|listener| TcpStream::connect(listener).is_ok());
    assert_eq!(listening(), [true; 4]);
    let (_, notes) = import(&dovecot.config(), &[]);
    change(&dovecot.config(), &notes);
    dovecot.restart();
    assert_eq!(listening(), [false; 4], "{notes}");
    assert_eq!(dovecot.service_pids("director"), [0u32; 0]);
    // The file stays. Nobody listens there, and Homing takes its place.
    let admin = dovecot.base().join("director-admin");
    assert!(UnixStream::connect(admin).is_err());
}

/// The first ring listener of a real director, which names it to its neighbours, is the first in the import.
#[test]
fn the_directors_own_port_is_that_of_dovecot() {
    let site = Site::new();
    let address = site.address(21);
    for (number, names) in [["director", ""], ["b", "a"]].into_iter().enumerate() {
        let dovecot = Dovecot::start(&site, &format!("ring{number}"), Version::V23, |dovecot| {
            let [first, second] = names;
            format!(
                "base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\nprotocols =\n\
                 ssl = no\ndirector_servers = {address}\ndirector_mail_servers = 10.2.0.1\nservice director {{\n  \
                 inet_listener {first} {{\n    port = 19090\n  }}\n  inet_listener {second} {{\n    port = 19092\n  }}\n}}\n",
                base = dovecot.base().display(),
                log = dovecot.log().display(),
            )
        });
        let (status, _) = dovecot.doveadm(&["director", "ring", "status"]);
        let own = |port: u16| {
            let mut lines = status
                .lines()
                .map(|line| line.split_whitespace().collect::<Vec<_>>());
            lines.any(|line| line.starts_with(&[&*address.to_string(), &*port.to_string()]))
        };
        assert_eq!([19090, 19092].map(own), [true, false], "{status}");
        let (toml, notes) = import(&dovecot.config(), &[]);
        let settings = settings(&toml);
        let listeners = settings["listener"].as_array().expect("listeners");
        let ring = listeners
            .iter()
            .filter(|it| it["type"].as_str() == Some("ring"));
        let ring: Vec<_> = ring.filter_map(|it| it["address"].as_str()).collect();
        let want = [19090, 19092].map(|port| format!("{address}:{port}"));
        assert_eq!(ring, want, "{notes}");
    }
}

/// The changes for a Dovecot beside a Homing that systemd starts: the lines behind the sentence of each, as they stand.
fn changes(notes: &str) -> String {
    let mut text = String::new();
    let mut is_change = false;
    for line in notes.lines() {
        let is_note = ["notice: ", "not carried over: ", "change in Dovecot: "]
            .iter()
            .any(|kind| line.starts_with(kind));
        if is_note {
            is_change = line.starts_with("change in Dovecot: ");
            assert!(!is_change || line.ends_with(':'), "{line}");
        } else if is_change {
            text += &format!("{line}\n");
        }
    }
    text
}

/// As docs/migrate/dovecot-director.md has it.
#[test]
fn users_stay_where_they_are_with_the_printed_settings_and_changes() {
    let users = ["ann", "ben", "cat"].map(User::proxied);
    let director = crate::interop::rig::cases::ALL_23.built_in();
    let mut tier = DirectorTier::start(&DirectorTierSpec::new(director, users.to_vec()));
    let mut client = Client::new();
    let mut homes = |tier: &DirectorTier| {
        users
            .each_ref()
            .map(|user| tier.visit(&mut client, "imap", &user.name))
    };
    let before = homes(&tier);
    let config = tier.proxy.config();
    let (toml, notes) = import(&config, &[]);
    let file = write_settings(&tier.site, &toml);
    let log = tier.site.path().join("imported.log");
    let text = fs::read_to_string(&config).expect("a configuration");
    fs::write(&config, format!("{text}{}", changes(&notes))).expect("a configuration");
    tier.proxy.restart();
    let mut homing = Supervised::start(tier.site.path(), &file, &log);
    homing.wait_ready();
    assert_eq!(homes(&tier), before, "{notes}");
    assert_eq!(tier.proxy.service_pids("director"), [0u32; 0]);
    for user in &users {
        everything_reaches_one_backend(&tier, &user.name);
    }
}

/// How each configuration of this version begins. Auth's sockets belong to `daemon`, since `dovecot` has another uid in
/// the root directory of 2.4 than Homing finds.
fn head(version: Version, dovecot: &Dovecot, address: Ipv4Addr) -> String {
    let versions = match version {
        Version::V23 => "",
        Version::V24 => "dovecot_config_version = 2.4.0\ndovecot_storage_version = 2.4.0\n",
    };
    format!(
        "{versions}base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\nssl = no\n\
         default_internal_user = daemon\n",
        base = dovecot.base().display(),
        log = dovecot.log().display(),
    )
}

/// A passdb that knows only Ann, and sends her to `backend`. It rejects a wrong password without a delay.
fn passdb_of_ann(site: &Site, version: Version, backend: Ipv4Addr) -> String {
    let users = site.path().join("users");
    let password = &site.password;
    let line = format!("ann:{{PLAIN}}{password}::::::proxy=y host={backend}\n");
    fs::write(&users, line).expect("a file");
    let users = users.display();
    let passdb = match version {
        Version::V23 => format!("passdb {{\n  driver = passwd-file\n  args = {users}\n}}"),
        Version::V24 => format!("passdb passwd-file {{\n  passwd_file_path = {users}\n}}"),
    };
    format!(
        "{passdb}\nauth_failure_delay = 0\nservice anvil {{\n  unix_listener anvil-auth-penalty {{\n    mode = 0\n  }}\n}}\n"
    )
}

/// A backend that believes its proxy, and accepts any password.
fn backend_with_nopassword(site: &Site, version: Version, address: Ipv4Addr) -> Dovecot {
    let mail = site.path().join("mail");
    fs::create_dir(&mail).expect("a directory");
    fs::set_permissions(&mail, fs::Permissions::from_mode(0o777)).expect("chmod");
    let mail = mail.display();
    let own = match version {
        Version::V23 => format!(
            "mail_location = maildir:{mail}/ann\npassdb {{\n  driver = static\n  args = nopassword=y\n}}\n"
        ),
        Version::V24 => format!(
            "mail_driver = maildir\nmail_path = {mail}/ann\npassdb static {{\n  fields {{\n    nopassword = yes\n  }}\n}}\n"
        ),
    };
    Dovecot::start(site, "backend", version, |dovecot| {
        let head = head(version, dovecot, address);
        format!(
            "{head}protocols = imap\nlogin_trusted_networks = 127.0.0.0/8\nmail_uid = nobody\nmail_gid = nogroup\n{own}"
        )
    })
}

/// Whether curl logs in as Ann, and sees her INBOX. False only if the server rejects the login.
fn logs_in(server: Ipv4Addr, password: &str) -> bool {
    const LOGIN_DENIED: i32 = 67;
    let output = Command::new("curl")
        .args(["--silent", "--verbose", "--noproxy", "*"])
        .args(["--max-time", &PATIENCE.as_secs().to_string()])
        .args(["--user", &format!("ann:{password}")])
        .arg(format!("imap://{server}/"))
        .output()
        .expect("curl");
    let dialogue = String::from_utf8_lossy(&output.stderr);
    if output.status.code() == Some(LOGIN_DENIED) {
        assert!(dialogue.contains("[AUTHENTICATIONFAILED]"), "{dialogue}");
        return false;
    }
    let folders = String::from_utf8_lossy(&output.stdout);
    assert!(folders.contains("INBOX"), "{dialogue}");
    true
}

/// IMAP goes over to Homing by the manual's steps (docs/migrate/dovecot-proxy.md). POP3 stays with Dovecot. Only
/// the proxy checks passwords.
fn one_protocol_goes_over(version: Version) {
    let site = Site::new();
    let (address, backend) = (site.address(21), site.address(1));
    let _backend = backend_with_nopassword(&site, version, backend);
    let mut dovecot = Dovecot::start(&site, "logins", version, |dovecot| {
        let head = head(version, dovecot, address);
        let passdb = passdb_of_ann(&site, version, backend);
        format!("{head}protocols = imap pop3\nlogin_trusted_networks = 127.0.0.0/8\n{passdb}")
    });
    let listening = || [143, 110].map(|port| TcpStream::connect((address, port)).is_ok());
    assert_eq!(listening(), [true; 2]);
    let right_and_wrong = |server| [&*site.password, "wrong"].map(|tried| logs_in(server, tried));
    assert_eq!(right_and_wrong(backend), [true, true]);
    assert_eq!(right_and_wrong(address), [true, false]);
    let (toml, notes) = import(&dovecot.config(), &["--proxy"]);
    let before = fs::read_to_string(dovecot.config()).expect("a configuration");
    let mut text = before.clone() + &block(&notes, "imap-login");
    if version == Version::V23 {
        text += &block(&notes, "director");
    }
    fs::write(dovecot.config(), text + "\n").expect("a configuration");
    dovecot.restart();
    assert_eq!(listening(), [false, true], "{notes}");

    let mut settings = settings(&toml);
    settings.insert("director_mail_servers".into(), backend.to_string().into());
    // As the manual allows: this passdb returns neither ssl nor starttls, which the import cannot see.
    assert!(settings.remove("ssl_client_ca_dir").is_some(), "{toml}");
    let listeners = settings["listener"].as_array_mut().expect("listeners");
    listeners.retain(|it| it["type"].as_str() != Some("pop3"));
    let file = write_settings(&site, &settings.to_string());
    let file = file.display().to_string();
    let log = site.path().join("homing.log");
    let mut homing = Proc::start(HOMING, &["run", "--config", &file], &log);
    wait_until("Homing listens", PATIENCE, || listening() == [true; 2]);
    assert_eq!(right_and_wrong(address), [true, false], "{toml}");

    // And back.
    homing.stop(homing.pid());
    assert_eq!(listening(), [false, true]);
    fs::write(dovecot.config(), before).expect("a configuration");
    dovecot.restart();
    assert_eq!(listening(), [true; 2]);
}

#[test]
fn one_protocol_goes_over_to_homing_23() {
    one_protocol_goes_over(Version::V23);
}

#[test]
fn one_protocol_goes_over_to_homing_24() {
    one_protocol_goes_over(Version::V24);
}

/// LMTP, doveadm and quota-status go over with the printed settings and changes.
fn services_go_over(version: Version) {
    let site = Site::new();
    let (address, backend) = (site.address(21), site.address(1));
    let (socket, secret) = (site.path().join("to-postfix"), site.path().join("secret"));
    fs::write(&secret, "sesame").expect("a file");
    let mut dovecot = Dovecot::start(&site, "services", version, |dovecot| {
        let head = head(version, dovecot, address);
        let passdb = passdb_of_ann(&site, version, backend);
        let password = match version {
            Version::V23 => format!("<{}", secret.display()),
            Version::V24 => "sesame".to_owned(),
        };
        format!(
            "{head}{passdb}protocols = lmtp\nlmtp_proxy = yes\nlogin_trusted_networks = 10.3.0.0/24\n\
             service auth {{\n  unix_listener auth-userdb {{\n    mode = 0600\n    user = mail\n  }}\n}}\n\
             doveadm_password = {password}\ndoveadm_port = 24246\n\
             service lmtp {{\n  inet_listener lmtp {{\n    port = 2424\n  }}\n  \
             unix_listener {socket} {{\n    mode = 0660\n    group = mail\n  }}\n}}\n\
             service doveadm {{\n  inet_listener server {{\n    port = 24245\n  }}\n}}\n\
             service policy {{\n  executable = quota-status -p postfix\n  inet_listener quota {{\n    port = 12340\n  }}\n}}\n",
            socket = socket.display(),
        )
    });
    let sockets = [socket.clone(), dovecot.base().join("lmtp")];
    let listening = || {
        let ports = [2424, 24245, 12340].map(|port| TcpStream::connect((address, port)).is_ok());
        [
            &ports[..],
            &sockets.each_ref().map(|it| UnixStream::connect(it).is_ok()),
        ]
        .concat()
    };
    assert_eq!(listening(), [true; 5]);
    let (toml, notes) = import(&dovecot.config(), &["--proxy"]);
    assert!(!toml.contains("sesame"), "{toml}");
    let mut imported = settings(&toml);
    let own = imported.insert(
        "doveadm_password_file".into(),
        secret.display().to_string().into(),
    );
    assert_eq!(
        own == imported.get("doveadm_password_file").cloned(),
        version == Version::V23
    );
    for (name, port) in [("lmtp", 2424), ("doveadm", 24246), ("quota_status", 12340)] {
        assert_eq!(
            imported[&format!("{name}_backend_port")],
            port.into(),
            "{toml}"
        );
    }
    let allow = "allow = [\"127.0.0.0/8\", \"::1\", \"10.3.0.0/24\"]";
    assert_eq!(toml.matches(allow).count(), 3, "{toml}");

    // What this Dovecot's own doveconf prints has the same listeners.
    let (printed, status) = dovecot.doveadm(&["config", "-n"]);
    assert_eq!(status, Some(0), "{printed}");
    let output = site.path().join("doveconf.txt");
    fs::write(&output, printed).expect("a file");
    let listeners = |toml: &str| {
        let all = settings(toml)["listener"]
            .as_array()
            .expect("listeners")
            .clone();
        all.iter()
            .map(toml::Value::to_string)
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(
        listeners(&import(&output, &["--proxy"]).0),
        listeners(&toml)
    );

    let text = fs::read_to_string(dovecot.config()).expect("a configuration");
    fs::write(dovecot.config(), text + &changes(&notes)).expect("a configuration");
    dovecot.restart();
    assert_eq!(listening(), [false; 5], "{notes}");
    imported.insert("director_mail_servers".into(), backend.to_string().into());
    let file = write_settings(&site, &imported.to_string());
    let words = ["run", "--config", &file.display().to_string()];
    let mut homing = Proc::start(HOMING, &words, &site.path().join("homing.log"));
    wait_until("Homing listens", PATIENCE, || {
        assert!(homing.is_running(), "{toml}");
        listening() == [true; 5]
    });
    let mut stream = UnixStream::connect(socket).expect("Homing");
    stream.set_read_timeout(Some(PATIENCE)).expect("a limit");
    let commands = "LHLO mta\r\nMAIL FROM:<>\r\nRCPT TO:<ben@example.org>\r\nQUIT\r\n";
    stream.write_all(commands.as_bytes()).expect("Homing");
    let dialogue = std::io::read_to_string(stream).expect("responses");
    assert!(dialogue.contains("Homing ready.\r\n"), "{dialogue}");
    // Only auth can say that there is no Ben, and its usual socket belongs to another user.
    assert!(dialogue.contains("\r\n550 5.1.1 "), "{dialogue}");
}

#[test]
fn lmtp_doveadm_and_quota_status_go_over_to_homing_23() {
    services_go_over(Version::V23);
}

#[test]
fn lmtp_doveadm_and_quota_status_go_over_to_homing_24() {
    services_go_over(Version::V24);
}
