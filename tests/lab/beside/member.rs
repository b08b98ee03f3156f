//! A member of a ring: Homing of either version, or Dovecot's director.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::Ipv4Addr;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use crate::e2e::process::Proc;
use crate::e2e::seat::Seat;
use crate::e2e::{
    Director, DirectorKind, DirectorPlacement, DirectorSpec, PATIENCE, Site, Sockets, admin,
    wait_until,
};

/// What all members have in common.
pub struct Ring<'a> {
    pub site: &'a Site,
    pub proxies: Vec<Ipv4Addr>,
    pub backends: Vec<Ipv4Addr>,
    pub auth: PathBuf,
    /// Where every backend is checked by Homings.
    pub port: u16,
}

pub struct Member {
    pub login: PathBuf,
    pub admin: PathBuf,
    running: Running,
}

enum Running {
    Homing(Proc),
    Dovecot(Box<Director>),
}

impl Member {
    /// Starts a Homing of this program and waits until it serves.
    pub fn homing(ring: &Ring<'_>, program: &str, address: Ipv4Addr) -> Member {
        let dir = ring.site.path().join(format!("homing-{address}"));
        fs::create_dir_all(&dir).unwrap();
        let list = |all: &[Ipv4Addr]| all.iter().map(|it| format!("{it} ")).collect::<String>();
        let mut text = format!(
            "director_servers = {:?}\ndirector_mail_servers = {:?}\nbase_dir = {dir:?}\n\
             auth_login_path = {:?}\ncores = 1\nclient_limit = 200\nkick_service = \"none\"\n\
             health_slow_start = \"0\"\ndirector_ring_tls_required = false\n",
            list(&ring.proxies),
            list(&ring.backends),
            ring.auth,
        );
        let (login, admin) = (dir.join("login"), dir.join("admin"));
        for (kind, path) in [("login", &login), ("admin", &admin)] {
            writeln!(text, "[[listener]]\ntype = {kind:?}\npath = {path:?}").unwrap();
        }
        for (kind, port) in [("ring", 9090), ("health", 9092)] {
            writeln!(
                text,
                "[[listener]]\ntype = {kind:?}\naddress = \"{address}:{port}\""
            )
            .unwrap();
        }
        write!(
            text,
            "[[health_check]]\nname = \"port\"\nprotocol = \"tcp\"\nport = {}\ninterval = \"1 s\"\n\
             timeout = \"1 s\"\nrise = 1\nfall = 2\n",
            ring.port
        )
        .unwrap();
        let config = dir.join("homing.toml");
        fs::write(&config, text).unwrap();
        let log = ring.site.path().join(format!("homing-{address}.log"));
        let mut process = Proc::start(
            program,
            &["run", "--config", config.to_str().unwrap()],
            &log,
        );
        wait_until("it serves", PATIENCE, || {
            let said = fs::read_to_string(&log).unwrap_or_default();
            assert!(process.is_running(), "it ended at once:\n{said}");
            said.contains("ready: ")
        });
        Member {
            login,
            admin,
            running: Running::Homing(process),
        }
    }

    pub fn dovecot(ring: &Ring<'_>, address: Ipv4Addr) -> Member {
        let socket = |name: &str| ring.site.path().join(format!("dovecot-{name}"));
        let backends = ring.backends.iter().map(|it| format!("{it} "));
        let director = Director::start(
            ring.site,
            DirectorSpec {
                kind: DirectorKind::Dovecot23,
                placement: DirectorPlacement::Standalone,
                name: "dovecot".to_owned(),
                address,
                backends: backends.collect(),
                expire: 900,
                sockets: Sockets {
                    login: socket("login"),
                    userdb: socket("userdb"),
                    notify: socket("notify"),
                    authreply: None,
                },
                auth_login: ring.auth.clone(),
                auth_userdb: ring.auth.clone(),
                director_settings: String::new(),
                seat: Some(Seat {
                    proxies: ring.proxies.clone(),
                    port: 9090,
                    ping_idle: 30,
                    ipv6: false,
                }),
            },
        );
        Member {
            login: socket("login"),
            admin: director.admin_socket(),
            running: Running::Dovecot(Box::new(director)),
        }
    }

    /// Ends the member in the orderly way.
    pub fn stop(&mut self) {
        match &mut self.running {
            Running::Homing(process) => process.stop(process.pid()),
            Running::Dovecot(director) => director.stop(),
        }
    }

    /// What the member answers to a command.
    pub fn order(&self, line: &str) -> String {
        order(&self.admin, line)
    }

    /// Weight, tag and state of each backend.
    pub fn hosts(&self) -> BTreeMap<String, [String; 3]> {
        let rows = admin::rows(&self.admin, "HOST-LIST");
        let of = |row: Vec<String>| {
            (
                row[0].clone(),
                [row[1].clone(), row[3].clone(), row[4].clone()],
            )
        };
        rows.into_iter().map(of).collect()
    }

    /// The backend of each user hash.
    pub fn users(&self) -> BTreeMap<String, String> {
        let rows = admin::rows(&self.admin, "USER-LIST");
        rows.into_iter()
            .map(|row| (row[0].clone(), row[2].clone()))
            .collect()
    }

    /// Directors that say that a backend has failed, and what follows from it, in words.
    pub fn votes(&self, backend: Ipv4Addr) -> (String, String) {
        let rows = admin::rows(&self.admin, "HOMING-HEALTH");
        let row = rows.iter().find(|row| row[0] == backend.to_string());
        row.map_or_else(Default::default, |row| (row[5].clone(), row[9].clone()))
    }
}

fn order(socket: &Path, line: &str) -> String {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "VERSION\tdirector-doveadm\t1\t0\n{line}\n").unwrap();
    let mut lines = BufReader::new(stream).lines();
    lines.next().expect("a greeting").unwrap();
    lines.next().expect("an answer").unwrap()
}
