//! What a ring under test is made of, and what its Homings are told in addition to the usual settings.

use std::fs::{self, File, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::{FileExt as _, PermissionsExt};
use std::process::Command;

use homing_kit::authority::{self, Authority};
use homing_kit::e2e::Site;
use homing_kit::e2e::seat::{Seat, over_ipv6};

/// What the flush script notes.
pub const FLUSHED: &str = "flushed";

/// A host name among the backends. Homings look it up every second.
pub const NAME: &str = "mail.homing.test";

/// An address that [`NAME`] may have.
pub fn named(number: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, number)
}

/// The description of a ring to start.
#[derive(Clone, Copy, Debug)]
pub struct RingSpec {
    /// A letter for each member: Dovecot or Homing.
    pub members: &'static str,
    /// `director_user_expire` in seconds.
    pub expire: u32,
    /// `director_ping_idle_timeout` in seconds.
    pub ping_idle: u32,
    /// Addresses ([`named`]) that [`NAME`] has, a further backend of all members; none: it is not there.
    pub named: &'static [u8],
    /// Homings have certificates, and take neighbours without.
    pub tls: bool,
    /// Numbers of the backends that have [`super::backends::TAG`].
    pub tagged: &'static [u8],
    /// The members are at IPv6 addresses, which are added to this machine's loopback interface: only in a
    /// network namespace of the test's own.
    pub ipv6: bool,
    /// Homings run a flush script, which notes who has run it ([`super::Ring::flushed`]).
    pub flush: bool,
    /// Homings keep their state on disk ([`super::Ring::wait_saved`]).
    pub state: bool,
    /// Homings have no fencing, so one serves without the others, as Dovecot's director does.
    pub unfenced: bool,
}

impl RingSpec {
    /// The usual settings.
    pub fn of(members: &'static str) -> Self {
        Self {
            members,
            expire: 900,
            ping_idle: 30,
            named: &[],
            tls: false,
            tagged: &[],
            ipv6: false,
            flush: false,
            state: false,
            unfenced: false,
        }
    }
}

/// What Homings have in addition to the usual settings.
pub fn settings_of(spec: &RingSpec, site: &Site, seat: &Seat) -> String {
    let mut settings = String::new();
    if !spec.named.is_empty() {
        settings += "resolve_interval = \"1 s\"\n";
    }
    if spec.unfenced {
        settings += "director_fencing = false\n";
    }
    if spec.tls {
        let authority = Authority::new();
        let given = authority.give_all(&seat.proxies);
        let paths = authority::write(site.path(), &given, &authority.pem());
        for (name, path) in ["cert", "key", "ca"].into_iter().zip(&paths) {
            // Homings run as another user.
            fs::set_permissions(path, Permissions::from_mode(0o644)).expect("chmod");
            settings += &format!("director_ring_tls_{name} = {path:?}\n");
        }
    }
    if spec.flush {
        let script = site.path().join("flush.sh");
        let noted = site.path().join(FLUSHED);
        let text = format!("#!/bin/sh\necho \"$PPID $*\" >> {}\n", noted.display());
        fs::write(&script, text).expect("a script");
        fs::write(&noted, "").expect("a file");
        for (path, mode) in [(&script, 0o755), (&noted, 0o666)] {
            fs::set_permissions(path, Permissions::from_mode(mode)).expect("chmod");
        }
        settings += &format!("director_flush_command = {script:?}\n");
    }
    settings
}

/// Adds a proxy's IPv6 address.
pub fn add_address(address: Ipv4Addr) {
    let address = format!("{}/128", over_ipv6(address));
    let mut command = Command::new("ip");
    // Without nodad the kernel gives it out only when it finds time to look for duplicates.
    command.args(["-6", "address", "add", &address, "dev", "lo", "nodad"]);
    let status = command.status().expect("ip of iproute2");
    assert!(status.success(), "{command:?}");
}

/// What members of the site see as /etc/hosts. It is mounted there, so it must stay the same file; and members read it all
/// the time, so it is never empty: one write replaces the whole text, which always has the same length.
pub fn write_hosts(site: &Site, addresses: &[u8]) {
    let lines = addresses
        .iter()
        .map(|number| format!("{} {NAME}\n", named(*number)));
    let text = format!("127.0.0.1 localhost\n{}", lines.collect::<String>());
    let text = format!("{text:\n<200}");
    let hosts = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(site.path().join("hosts"))
        .expect("a file of hosts");
    hosts.write_all_at(text.as_bytes(), 0).expect("written");
}
