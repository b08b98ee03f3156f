//! Proxies that ask a name server of their own, and Dovecots behind them.

use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use homing_kit::HOMING;
use homing_kit::clock::{PATIENCE, wait_until};
use homing_kit::e2e::{self, Dovecot, Version, make_mail_dir};
use homing_kit::http_client::{Answer, At, Request};
use homing_kit::name_server::{NameServer, Zone};
use homing_kit::standalone::Site;
use homing_kit::standalone::homing::run;
use homing_kit::standalone::line::Line;
use serde_json::Value;

/// The name of the SRV records.
pub const SERVICE: &str = "_imap._tcp.dovecot.test";
/// The port of IMAP, at proxies and backends.
pub const IMAP: u16 = 10143;
/// The port of LMTP, at proxies and backends.
pub const LMTP: u16 = 10024;
pub const DOVEADM: u16 = 24245;
/// How the id of every name begins.
const ID_START: &str = "100::";

/// The name of a backend.
pub fn backend(number: u16) -> String {
    format!("imap-{number}.dovecot.test")
}

/// The directory, the addresses and the name server of one test.
pub struct World {
    pub dns: NameServer,
    pub site: e2e::Site,
}

impl World {
    /// No name exists yet.
    pub fn new() -> World {
        let site = e2e::Site::new();
        let dns = NameServer::start(site.address(53), &Zone::default());
        World { dns, site }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.site.path().join(name)
    }

    /// From now on the SRV set has these backends: the number of each, and the last part of its address.
    pub fn serve(&mut self, backends: &[(u16, u8)]) {
        let mut zone = Zone::default();
        for &(number, host) in backends {
            let name = backend(number);
            zone = zone.address(&name, self.site.address(host));
            zone = zone.service(SERVICE, &name, IMAP);
        }
        self.dns.serve(&zone);
    }

    /// The settings of the proxy at the address `host`. Its state outlives it.
    pub fn settings(&self, host: u8, backends: &str) -> Site {
        let site = Site::new();
        fs::set_permissions(site.path(""), Permissions::from_mode(0o755)).unwrap();
        let state = self.path(&format!("state-{host}/state"));
        let listener = |kind| {
            format!(
                "[[listener]]\ntype = '{kind}'\npath = {:?}\n",
                site.path(kind)
            )
        };
        let listeners = listener("admin") + &listener("http");
        site.append(&listeners)
            .set("director_mail_servers", &format!("'{backends}'"))
            .set("state_path", &format!("{state:?}"))
            .set("log_level", "'debug'")
            .set("cores", "1")
    }

    /// The settings for one of the two proxies of a ring, at 21 and 22.
    pub fn ring_settings(&self, host: u8, backends: &str) -> Site {
        let [own, first, second] = [host, 21, 22].map(|host| self.site.address(host));
        self.settings(host, backends)
            .set("director_servers", &format!("'{first} {second}'"))
            .append(&format!(
                "[[listener]]\ntype = 'ring'\naddress = '{own}:9090'\n"
            ))
    }

    /// Makes the proxy at `host` serve IMAP, and nothing of Dovecot's.
    pub fn with_imap(&self, settings: Site, host: u8) -> Site {
        let own = self.site.address(host);
        settings
            .alone()
            .set("user", "'nobody'")
            .set("imap_backend_port", &IMAP.to_string())
            .append(&format!(
                "[[listener]]\ntype = 'imap'\naddress = '{own}:{IMAP}'\n"
            ))
    }

    /// Makes the proxy at `host` serve IMAP, LMTP and doveadm. The password of doveadm is `secret`.
    pub fn with_all_protocols(&self, settings: Site, host: u8) -> Site {
        let own = self.site.address(host);
        let listener = |kind, port| {
            format!(
                "[[listener]]\ntype = '{kind}'\naddress = '{own}:{port}'\nallow = ['127.0.0.0/8']\n"
            )
        };
        let password = self.path("doveadm-password");
        fs::write(&password, "secret\n").unwrap();
        self.with_imap(settings, host)
            .append(&(listener("lmtp", LMTP) + &listener("doveadm", DOVEADM)))
            .set("lmtp_backend_port", &LMTP.to_string())
            .set("doveadm_password_file", &format!("{password:?}"))
    }

    /// Starts a proxy, and does not wait for its ring.
    pub fn start(&self, settings: Site) -> Proxy {
        let command = self.dns.resolving(&settings.command());
        let proxy = Proxy(Line::begin(settings, command));
        proxy.wait_log("ready: ");
        proxy
    }

    /// Starts a Dovecot at the address `host`. Its answer to ID is `name`. `more` ends its configuration.
    pub fn dovecot(&self, name: &str, host: u8, more: &str) -> Dovecot {
        let mail = self.path("mail");
        make_mail_dir(&mail);
        let address = self.site.address(host);
        Dovecot::start(&self.site, name, Version::V23, |dovecot| {
            let [base, log, mail] =
                [dovecot.base(), dovecot.log(), mail].map(|path| path.display().to_string());
            format!(
                "base_dir = {base}\nstate_dir = {base}/state\nlog_path = {log}\nlisten = {address}\nprotocols = imap\n\
                 ssl = no\nfirst_valid_uid = 1\nlogin_trusted_networks = 127.0.0.0/8\nimap_id_send = name {name}\n\
                 mail_location = maildir:{mail}/%u\npassdb {{\n driver = static\n args = password=secret\n}}\n\
                 userdb {{\n driver = static\n args = uid=nobody gid=nogroup home={mail}/%u allow_all_users=yes\n}}\n\
                 service imap-login {{\n inet_listener imap {{\n port = {IMAP}\n }}\n \
                 inet_listener imaps {{\n port = 0\n }}\n}}\n{more}"
            )
        })
    }

    /// Runs a program that asks the name server. Returns its exit status and all its output, which must have no id.
    pub fn run(&self, command: &Command) -> (i32, String) {
        let (status, output, errors) = run(self.dns.resolving(command));
        (status, without_ids(output + &errors))
    }

    /// Runs a command of `homing` at a proxy. Blanks separate its words.
    pub fn try_command(&self, proxy: &Proxy, words: &str) -> (i32, String) {
        self.run(&proxy.command(words.split(' ')))
    }

    /// Runs a command of `homing` at a proxy. It must succeed.
    #[track_caller]
    pub fn command(&self, proxy: &Proxy, words: &str) -> String {
        let (status, output) = self.try_command(proxy, words);
        assert_eq!(status, 0, "homing {words}: {output}");
        output
    }
}

/// A running proxy. No id may be in its log.
pub struct Proxy(pub Line);

impl Proxy {
    pub fn command<'a>(&self, words: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = Command::new(HOMING);
        command.args(words).arg("-a").arg(self.0.site.path("admin"));
        command
    }

    /// Sends a request. Its answer must have no id.
    #[track_caller]
    pub fn http(&self, request: &Request) -> Answer {
        let answer = request.send(&At::Unix(self.0.site.path("http")));
        without_ids(answer.body.clone());
        answer
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Answer {
        self.http(&Request::new("GET", path)).expect(200)
    }

    /// The documents of all backends, by name.
    pub fn backends(&self) -> Vec<Value> {
        let list = self.get("/api/v1/backends?limit=1000").json();
        let mut backends = list["items"].as_array().unwrap().clone();
        backends.sort_by_key(|backend| backend["address"].to_string());
        backends
    }

    /// A field of each of [`Proxy::backends`], with blanks between them. A missing one is `-`.
    pub fn column(&self, field: &str) -> String {
        let cell = |backend: &Value| match &backend[field] {
            Value::Null => "-".to_owned(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        Vec::from_iter(self.backends().iter().map(cell)).join(" ")
    }

    #[track_caller]
    pub fn wait_column(&self, field: &str, expected: &str) {
        let what = format!("{field} to be {expected}");
        slowly(&what, || self.column(field) == expected);
    }

    /// Waits until the list has exactly the backends of these numbers.
    #[track_caller]
    pub fn wait_backends(&self, numbers: &[u16]) {
        let mut names = Vec::from_iter(numbers.iter().copied().map(backend));
        names.sort();
        self.wait_column("address", &names.join(" "));
    }

    #[track_caller]
    pub fn wait_log(&self, text: &str) {
        wait_until(text, PATIENCE, || self.0.log().contains(text));
    }

    pub fn stop(self) {
        without_ids(self.0.stop());
    }
}

/// Waits for something that takes a request to see. A proxy limits the rate of those.
#[track_caller]
pub fn slowly(what: &str, mut is_so: impl FnMut() -> bool) {
    wait_until(what, PATIENCE, || {
        std::thread::sleep(std::time::Duration::from_millis(150));
        is_so()
    });
}

#[track_caller]
pub fn without_ids(text: String) -> String {
    let found = text.lines().find(|line| line.contains(ID_START));
    assert_eq!(found, None, "an operator sees an id");
    text
}

/// Writes a shell script.
pub fn script(path: &Path, text: &str) {
    fs::write(path, format!("#!/bin/sh\n{text}\n")).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
}

/// A client of a protocol of lines.
pub struct Client(BufReader<TcpStream>);

impl Client {
    /// Connects, and reads the greeting.
    pub fn connect(address: Ipv4Addr, port: u16) -> Client {
        let stream = TcpStream::connect((address, port)).expect("the proxy");
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut client = Client(BufReader::new(stream));
        client.line_with("");
        client
    }

    /// Sends a command. Returns the next line that begins with `start`.
    pub fn ask(&mut self, command: &str, start: &str) -> String {
        let line = format!("{command}\r\n");
        self.0.get_mut().write_all(line.as_bytes()).unwrap();
        self.line_with(start)
    }

    /// The tagged answer to an IMAP login.
    pub fn log_in(&mut self, user: &str) -> String {
        self.ask(&format!("a LOGIN {user} secret"), "a ")
    }

    fn line_with(&mut self, start: &str) -> String {
        let mut lines = (&mut self.0).lines().map(Result::unwrap);
        let found = lines.find(|line| line.starts_with(start));
        without_ids(found.unwrap_or_else(|| panic!("no line that begins with {start:?}")))
    }
}
