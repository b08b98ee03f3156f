//! An instance of Debian's Postfix, with its own configuration and queue.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;

use nix::unistd::User;

use super::clock::{PATIENCE, wait_until};
use super::process::Proc;
use super::site::Site;

/// All services of `master.cf` that do not listen.
const SERVICES: &str = "
cleanup unix n - n - 0 cleanup
qmgr unix n - n 1 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
flush unix n - n 1000? 0 flush
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
lmtp unix - - n - - lmtp
relay unix - - n - - smtp
error unix - - n - - error
retry unix - - n - - error
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
postlog unix-dgram n - n - 1 postlogd
";

/// A running Postfix, which is killed when this is dropped.
pub struct PostfixInstance {
    log: PathBuf,
    _master: Proc,
}

impl PostfixInstance {
    /// Starts Postfix with these further lines of `main.cf`. It looks up no names. Each of `servers` is an address of
    /// smtpd, with its options.
    pub fn start(site: &Site, name: &str, settings: &str, servers: &[(SocketAddr, &str)]) -> Self {
        let directory = |part: &str| {
            let path = site.path().join(name).join(part);
            fs::create_dir_all(&path).expect("a directory");
            path
        };
        let (conf, spool, data) = (directory("conf"), directory("spool"), directory("data"));
        let owner = User::from_name("postfix").expect("users are known");
        let owner = owner.expect("tests/setup.sh installs Postfix").uid;
        nix::unistd::chown(&data, Some(owner), None).expect("root may");
        let log = site.path().join(format!("{name}.log"));
        let main = format!(
            "compatibility_level = 3.6
queue_directory = {}
data_directory = {}
maillog_file = {}
maillog_file_prefixes = /tmp
myhostname = postfix.example.org
mydestination =
alias_maps =
alias_database =
inet_interfaces = loopback-only
inet_protocols = ipv4
disable_dns_lookups = yes
{settings}",
            spool.display(),
            data.display(),
            log.display(),
        );
        fs::write(conf.join("main.cf"), main).expect("its settings");
        let smtpd =
            |(at, options): &(SocketAddr, &str)| format!("{at} inet n - n - - smtpd {options}\n");
        let services = servers.iter().map(smtpd).collect::<Vec<_>>().concat() + SERVICES;
        fs::write(conf.join("master.cf"), services).expect("its services");
        let mut words = "--mount --pid --mount-proc --fork --kill-child sh -c"
            .split(' ')
            .collect::<Vec<_>>();
        let conf = conf.display().to_string();
        // The shell stays process 1. Postfix changes its user, which would cancel the signal of --kill-child.
        words.extend(["postfix -c \"$0\" start-fg; exit", conf.as_str()]);
        let output = site.path().join(format!("{name}.out.log"));
        let mut master = Proc::start("unshare", &words, &output);
        let (last, _) = servers.last().expect("a server");
        wait_until("Postfix listens", PATIENCE, || {
            assert!(master.is_running(), "Postfix has ended at once");
            TcpStream::connect(last).is_ok()
        });
        Self {
            log,
            _master: master,
        }
    }

    /// Postfix's log so far.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}
