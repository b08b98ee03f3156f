//! Machines that do not allow what is needed: one sentence, and status 69 or 78. io_uring is not needed.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::Command;

use homing_kit::seccomp;

use homing_kit::standalone::homing::run;
use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Homing, Peer, Site, many_descriptors};

const ENVIRONMENT: i32 = 69;
const CONFIG: i32 = 78;

/// Runs it and returns the one sentence that it ends with.
fn refusal(site: &Site, command: Command, expected: i32) -> String {
    let (status, _, err) = run(command);
    assert_eq!(status, expected, "{err}");
    let said: Vec<&str> = err
        .lines()
        .filter(|line| line.starts_with("homing: "))
        .collect();
    assert_eq!(said.len(), 1, "{err}");
    assert!(!err.contains("panicked"), "{err}");
    assert!(
        !site.path("login-socket").exists() || expected == CONFIG,
        "{err}"
    );
    said[0].to_owned()
}

/// The site's command, behind a shell that lowers a limit.
fn limited(site: &Site, limit: &str) -> Command {
    site.write();
    let inner = site.command();
    let mut command = Command::new("sh");
    let script = format!("ulimit {limit} && exec \"$0\" \"$@\"");
    command.arg("-c").arg(script).arg(inner.get_program());
    command.args(inner.get_args());
    command
}

/// A site with metrics.
fn measured() -> Site {
    let site = Site::new();
    let path = site.path("http");
    site.append(&format!("[[listener]]\ntype = \"http\"\npath = {path:?}\n"))
}

fn metrics(site: &Site) -> String {
    let mut stream = UnixStream::connect(site.path("http")).unwrap();
    let request = "GET /metrics HTTP/1.1\r\nHost: homing\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

/// Asserts that Homing serves, and its log says why by epoll. The site is [`measured`].
fn serves_by_epoll(site: Site, command: Command, why: &str) {
    EchoAuth::spawn(&site.path("auth-login"), false);
    let homing = Homing::start(site, command);
    let mut client = Peer::login(&homing.login());
    for id in 1..50 {
        let reply = client.ask(id, &format!("user=user{id}|proxy"));
        assert!(host(&reply).is_some(), "{reply}");
    }
    // Control waits for a signal in its own way.
    assert_eq!(homing.users(), 49);
    let text = metrics(&homing.site);
    assert!(text.contains("\nhoming_io_uring 0.0\n"), "{text}");
    let log = homing.stop();
    let said: Vec<&str> = log.lines().filter(|it| it.contains("by epoll")).collect();
    assert!(said.len() == 1 && said[0].contains(why), "{log}");
}

#[test]
fn little_locked_memory_is_enough() {
    let site = measured();
    let command = limited(&site, "-l 64");
    serves_by_epoll(site, command, "only 64 KiB of memory may be locked");
}

#[test]
fn too_few_descriptors() {
    many_descriptors();
    let site = Site::new();
    let said = refusal(&site, limited(&site, "-n 600"), ENVIRONMENT);
    assert!(
        said.contains("client_limit = 500 needs 1512 descriptors and 600"),
        "{said}"
    );
    assert!(said.contains("client_limit = 44"), "{said}");
    // What it says fits.
    let homing = Site::new().set("client_limit", "44");
    let command = limited(&homing, "-n 600");
    Homing::start(homing, command).stop();
}

#[test]
fn a_ring_port_that_somebody_else_has() {
    let taken = std::net::TcpListener::bind("127.0.98.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let site = Site::new()
        .set("director_servers", &format!("\"{address}\""))
        .append(&format!(
            "[[listener]]\ntype = \"ring\"\naddress = \"{address}\"\n"
        ));
    site.write();
    let said = refusal(&site, site.command(), ENVIRONMENT);
    let named = format!("cannot listen on {address}: Address already in use");
    assert!(said.contains(&named), "{said}");
    assert!(said.contains("stop what listens there"), "{said}");
}

#[test]
fn a_path_that_no_socket_address_can_hold() {
    let site = Site::new();
    let long = format!("/tmp/{}", "x".repeat(110));
    for (text, name) in [
        (
            site.text()
                .replace(&site.path("login-socket").display().to_string(), &long),
            "path",
        ),
        (
            site.text()
                .replace(&site.path("auth-login").display().to_string(), &long),
            "auth_login_path",
        ),
    ] {
        std::fs::write(site.config(), text).unwrap();
        let (status, _, err) = run(site.command());
        assert_eq!(status, CONFIG, "{name}: {err}");
        assert!(err.contains("107") && err.contains(name), "{name}: {err}");
    }
}

#[test]
fn a_path_that_another_proxy_answers_on() {
    let first = Site::new().start();
    let second = Site::new();
    let text = first.site.text();
    std::fs::write(second.config(), text).unwrap();
    let said = refusal(&second, second.command(), ENVIRONMENT);
    assert!(said.contains("login-socket"), "{said}");
    // The first one is not harmed.
    let mut peer = Peer::connect(&first.site.path("authreply-socket"));
    assert_eq!(peer.line(), "VERSION\tdirector-authreply-server\t1\t0");
    first.stop();
}

/// Makes all calls of io_uring fail with `errno` in the process to be started, as containers' default profiles do.
fn without_io_uring(command: &mut Command, errno: i32) {
    let calls = [
        libc::SYS_io_uring_setup,
        libc::SYS_io_uring_enter,
        libc::SYS_io_uring_register,
    ];
    seccomp::forbid(command, &calls, seccomp::errno(errno));
}

#[test]
fn io_uring_is_forbidden_or_missing() {
    for (errno, why) in [
        (libc::EPERM, "io_uring is"),
        (libc::EACCES, "forbidden by a seccomp filter"),
        (libc::ENOSYS, "this kernel has no io_uring"),
        (libc::ENOMEM, "no locked memory is left for io_uring"),
    ] {
        let site = measured();
        site.write();
        let mut command = site.command();
        without_io_uring(&mut command, errno);
        serves_by_epoll(site, command, why);
    }
}

#[test]
fn io_uring_can_be_forbidden_and_demanded_by_a_setting() {
    let site = measured().set("io_driver", "\"epoll\"");
    site.write();
    let command = site.command();
    serves_by_epoll(site, command, "io_driver = \"epoll\"");

    let site = Site::new().set("io_driver", "\"io_uring\"");
    site.write();
    let mut command = site.command();
    without_io_uring(&mut command, libc::EPERM);
    let said = refusal(&site, command, ENVIRONMENT);
    assert!(
        said.contains("io_driver = \"io_uring\", and io_uring is"),
        "{said}"
    );
}

#[cfg(feature = "interop")]
mod interop {
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::process::CommandExt;

    use super::*;

    #[test]
    fn a_directory_where_nothing_may_be_made() {
        assert!(nix::unistd::geteuid().is_root(), "this test needs root");
        let site = Site::new();
        site.write();
        std::fs::set_permissions(site.path(""), PermissionsExt::from_mode(0o755)).unwrap();
        let mut command = site.command();
        command.uid(65534).gid(65534);
        let (status, _, err) = run(command);
        assert!([ENVIRONMENT, CONFIG].contains(&status), "{status} {err}");
        let sentences = err.lines().filter(|line| line.starts_with("homing: "));
        let said: Vec<&str> = sentences.collect();
        assert_eq!(said.len(), 1, "{err}");
        assert!(said[0].contains("login-socket"), "{err}");
    }

    /// As in a container that knows nothing of the host's accounts.
    #[test]
    fn a_user_that_is_only_a_number_needs_no_account() {
        assert!(nix::unistd::geteuid().is_root(), "this test needs root");
        let site = Site::new()
            .set("user", "\"54321\"")
            .set("group", "\"54322\"");
        let homing = site.start();
        let status = std::fs::read_to_string(format!("/proc/{}/status", homing.pid())).unwrap();
        let ids = |field: &str| -> Vec<&str> {
            let line = status.lines().find_map(|line| line.strip_prefix(field));
            line.unwrap().split_whitespace().collect()
        };
        assert_eq!(ids("Uid:"), ["54321"; 4]);
        assert_eq!(ids("Gid:"), ["54322"; 4]);
        assert_eq!(ids("Groups:"), ["54322"]);
        homing.stop();
    }
}
