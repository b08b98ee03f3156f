//! Connections to a dead peer end. Those to a slow one do not.

use std::fs;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::thread::{self, sleep};
use std::time::Duration;

use socket2::{SockRef, Socket};

use super::backends::{FETCH_LINE, State};
use super::client::Client;
use super::judge::Login;
use super::rig::{BACKENDS, Rig, Spec, imap, next_backend};
use crate::interop::chaos::network::address;
use homing_kit::e2e::{PATIENCE, now, wait_until};

/// More than all buffers between a client and its backend hold.
pub const LARGE: usize = 16 << 20;

#[test]
fn a_proxy_that_has_lost_a_backend_ends_its_sessions_and_refuses_logins_until_the_cut_heals() {
    let rig = Rig::start(Spec::RING);
    let lost = BACKENDS[0];
    let (mut busy, login) = rig.log_in_at(2, lost, "busy");
    let (mut idle, _) = rig.log_in_at(2, lost, "idle");
    let (mut elsewhere, _) = rig.log_in_at(2, next_backend(lost), "elsewhere");
    // Without the others' good votes the backend might be full, and a probe would wake the idle session.
    let passes = format!("backend {} passes check", imap(lost).ip());
    wait_until("the others' checks", PATIENCE, || {
        (0..2).all(|proxy| rig.log(proxy).contains(&passes))
    });
    rig.cut(2, &[lost]);
    let cut = now();
    busy.send_append(100).unwrap();
    rig.within("the end of the session", Duration::from_secs(60), || {
        busy.expect_end(2 * PATIENCE)
    });
    assert!(
        cut.elapsed() > Duration::from_secs(30),
        "a short black hole must end no session"
    );
    let log_in = |proxy| Client::connect(imap(proxy)).unwrap().log_in(&login.user);
    // It takes what is left of `mail_backend_wait`.
    log_in(2).unwrap_err();
    let refusal = rig.within("a refusal", Duration::from_secs(3), || {
        log_in(2).unwrap_err()
    });
    assert!(
        refusal.to_string().starts_with("a NO [UNAVAILABLE]"),
        "{refusal}"
    );
    assert_eq!(rig.log_in(0, &login.user).1.backend, lost);
    elsewhere.ask("NOOP").unwrap();
    rig.heal();
    wait_until("logins work again", PATIENCE, || log_in(2).is_ok());
    idle.ask("NOOP").unwrap();
    assert_eq!(rig.wait_closed(&login), [""; 0]);
}

#[test]
fn many_dead_backends_do_not_delay_the_probe_of_a_lost_one() {
    let rig = Rig::start(Spec::LONE);
    let (mut busy, login) = rig.log_in(0, "ann");
    // The test's network has no such hosts. Asking all for their capabilities takes a minute.
    for host in 100..180 {
        rig.command(0, &format!("add {}", address(host)));
    }
    rig.cut(0, &[login.backend]);
    busy.send_append(100).unwrap();
    let line = format!(
        "cannot connect to {} (connection timed out)",
        imap(login.backend)
    );
    rig.within("the probe", Duration::from_secs(25), || {
        wait_until(&line, 2 * PATIENCE, || rig.log(0).contains(&line));
    });
}

/// Stalls a backend. One session has a command in the backend's kernel, and one more data than the kernel takes.
pub fn lose_nothing_in_a_stall(spec: Spec, time: Duration) {
    let rig = Rig::start(spec);
    let slow = BACKENDS[0];
    let (mut small, login) = rig.log_in_at(0, slow, "small");
    let (mut large, _) = rig.log_in_at(0, slow, "large");
    rig.backend(slow).set(State::Stalled);
    small.send("NOOP").unwrap();
    large
        .stream()
        .set_write_timeout(Some(time + PATIENCE))
        .unwrap();
    let upload = thread::spawn(move || large.send_append(LARGE).and_then(|()| large.answer()));
    sleep(time);
    assert!(!upload.is_finished(), "{:?}", upload.join());
    let mut late = rig.begin_login(0, &login.user, slow);
    rig.backend(slow).set(State::Serving);
    small.answer().unwrap();
    late.answer().unwrap();
    assert_eq!(upload.join().unwrap().unwrap(), LARGE.to_string());
}

#[test]
fn a_backend_that_is_only_slow_loses_no_session() {
    lose_nothing_in_a_stall(Spec::LONE, Duration::from_secs(65));
}

/// Fetches without reading, until the proxy leaves the backend's data in its socket. Returns the number of lines.
fn fill_buffers(rig: &Rig, client: &mut Client, login: &Login) -> usize {
    SockRef::from(client.stream())
        .set_recv_buffer_size(64 << 10)
        .unwrap();
    let is_unread = || rig.queues(0, login).expect("a session").unread > 0;
    for count in 1..LARGE / FETCH_LINE / 16 {
        client.send("FETCH 16").unwrap();
        wait_until("the backend answers", PATIENCE, || {
            rig.seen(login).commands.len() == count
        });
        let stays_unread = |_| {
            sleep(Duration::from_millis(100));
            is_unread()
        };
        if is_unread() && (0..10).all(stays_unread) {
            return count * 17;
        }
    }
    panic!("the proxy reads without a limit");
}

#[test]
fn a_backends_close_is_seen_while_its_client_takes_nothing() {
    let rig = Rig::start(Spec::LONE);
    let (mut closed, login) = rig.log_in_at(0, BACKENDS[0], "closed");
    let lines = fill_buffers(&rig, &mut closed, &login);
    let (mut crashed, login) = rig.log_in_at(0, BACKENDS[1], "crashed");
    fill_buffers(&rig, &mut crashed, &login);
    wait_until("both are listed", PATIENCE, || {
        rig.list(0, "user sessions --local").len() == 2
    });
    closed.send("LOGOUT").unwrap();
    rig.backend(BACKENDS[1]).set(State::Dead);
    wait_until("the sessions end", PATIENCE, || {
        rig.list(0, "user sessions --local").is_empty()
    });
    let rest: Vec<String> = (0..lines + 3).map_while(|_| closed.line().ok()).collect();
    assert_eq!(rest[lines..], ["* BYE", "a OK done"]);
}

/// `TCP_USER_TIMEOUT` of the socket that a process has with this local or remote address.
pub fn user_timeout(pid: u32, end: SocketAddr) -> Option<Duration> {
    let own = |fd: libc::c_long| {
        // SAFETY: both calls below return a new descriptor, or -1.
        (fd >= 0).then(|| unsafe { OwnedFd::from_raw_fd(fd as i32) })
    };
    // SAFETY: it takes only integers.
    let process = own(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) }).expect("a pidfd");
    let copy = |entry: fs::DirEntry| {
        let fd: i32 = entry.file_name().to_str()?.parse().ok()?;
        // SAFETY: it takes only integers.
        own(unsafe { libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), fd, 0) })
    };
    let has_end = |socket: &Socket| {
        let ends = [socket.local_addr(), socket.peer_addr()];
        ends.iter().flatten().any(|it| it.as_socket() == Some(end))
    };
    let entries = fs::read_dir(format!("/proc/{pid}/fd"))
        .expect("a process")
        .flatten();
    let socket = entries.filter_map(copy).map(Socket::from).find(has_end);
    socket.expect("the socket").tcp_user_timeout().expect("TCP")
}

#[test]
fn both_sockets_of_a_session_give_up_unacknowledged_data_after_seven_minutes() {
    let rig = Rig::start(Spec::LONE);
    let (client, login) = rig.log_in(0, "ann");
    for end in [client.stream().local_addr().unwrap(), login.via] {
        wait_until(&format!("{end} has the limit"), PATIENCE, || {
            user_timeout(rig.pid(0), end) == Some(Duration::from_mins(7))
        });
    }
}
