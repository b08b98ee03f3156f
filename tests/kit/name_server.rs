//! A real DNS server, dnsmasq, for the zone `test`. It forwards nothing, so no lookup leaves the machine.

use std::fmt::Write;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::clock::{PATIENCE, wait_until};
use crate::standalone::homing::end_with_us;

/// What a [`NameServer`] answers. Every other name does not exist.
#[derive(Clone, Debug, Default)]
pub struct Zone(String);

impl Zone {
    /// Adds an A or AAAA record.
    pub fn address(mut self, name: &str, address: impl Into<IpAddr>) -> Zone {
        writeln!(self.0, "host-record={name},{}", address.into()).unwrap();
        self
    }

    /// Gives every name below a domain this address.
    pub fn wildcard(mut self, domain: &str, address: impl Into<IpAddr>) -> Zone {
        writeln!(self.0, "address=/{domain}/{}", address.into()).unwrap();
        self
    }

    /// Makes each query for this name fail, unless the zone has a record of its type.
    pub fn failing(mut self, name: &str) -> Zone {
        // It is to ask the usual servers, and there are none.
        writeln!(self.0, "server=/{name}/#").unwrap();
        self
    }

    /// Adds an SRV record.
    pub fn service(mut self, name: &str, target: &str, port: u16) -> Zone {
        writeln!(self.0, "srv-host={name},{target},{port}").unwrap();
        self
    }
}

/// A name server that listens on port 53 of one address, until it is dropped. Two of them can give two proxies
/// different answers.
pub struct NameServer {
    address: Ipv4Addr,
    dir: TempDir,
    process: Option<Child>,
}

impl NameServer {
    pub fn start(address: Ipv4Addr, zone: &Zone) -> NameServer {
        let mut server = NameServer {
            address,
            dir: TempDir::new().unwrap(),
            process: None,
        };
        let resolver = format!("nameserver {address}\noptions timeout:1 attempts:1\n");
        fs::write(server.resolver_file(), resolver).unwrap();
        server.set_sources("files dns");
        server.serve(zone);
        server
    }

    /// Gives programs this `hosts` line in nsswitch.conf.
    pub fn set_sources(&self, sources: &str) {
        let text = format!("passwd: files\ngroup: files\nhosts: {sources}\n");
        fs::write(self.sources_file(), text).unwrap();
    }

    fn sources_file(&self) -> PathBuf {
        self.dir.path().join("nsswitch.conf")
    }

    /// Gives programs these search domains, which they try first, as in a pod.
    pub fn search(&self, domains: &str) {
        let text = fs::read_to_string(self.resolver_file()).unwrap();
        let text = format!("{text}search {domains}\noptions ndots:5\n");
        fs::write(self.resolver_file(), text).unwrap();
    }

    /// Replaces all records. The server restarts for that, so a lookup at this moment fails.
    pub fn serve(&mut self, zone: &Zone) {
        self.stop();
        let file = self.dir.path().join("dnsmasq.conf");
        let address = self.address;
        let settings = format!(
            "no-resolv\nno-hosts\nlocal=/#/\nbind-interfaces\nlisten-address={address}\n{}",
            zone.0
        );
        fs::write(&file, settings).unwrap();
        let mut command = Command::new("/usr/sbin/dnsmasq");
        // With --no-daemon it keeps its user, and with that the signal at our end.
        command.args(["--no-daemon", &format!("--conf-file={}", file.display())]);
        end_with_us(command.stderr(Stdio::null()));
        self.process = Some(command.spawn().expect("dnsmasq: run tests/setup.sh"));
        wait_until("dnsmasq to listen", PATIENCE, || {
            TcpStream::connect((address, 53)).is_ok()
        });
    }

    /// Lookups fail until the next [`NameServer::serve`].
    pub fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// Returns `command` with this server as its only one. Its program, arguments and environment are kept.
    pub fn resolving(&self, command: &Command) -> Command {
        let script = "mount --bind \"$0\" /etc/resolv.conf && mount --bind \"$1\" /etc/nsswitch.conf \
                      && shift && exec \"$@\"";
        let mut wrapped = Command::new("unshare");
        wrapped.args(["--mount", "sh", "-c", script]);
        wrapped.arg(self.resolver_file()).arg(self.sources_file());
        wrapped.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => wrapped.env(name, value),
                None => wrapped.env_remove(name),
            };
        }
        wrapped
    }

    /// A resolv.conf that names this server.
    pub fn resolver_file(&self) -> PathBuf {
        self.dir.path().join("resolv.conf")
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.stop();
    }
}
