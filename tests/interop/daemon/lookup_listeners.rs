//! Listeners of Dovecot's processes that an upgrade adds or removes, and a keeper that is ahead of the old process.

use std::fs;
use std::os::unix::net::UnixStream;
use std::process::Command;

use crate::process::upgrade::lookups::failed::interop::put;
use homing_kit::standalone::homing::PROGRAM;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::peer::host;
use homing_kit::standalone::{EchoAuth, Peer, Site, wait_until};

/// In the place of the next program: has the keeper make one listener, says `@WORD@` to it, and dies.
const DIES: &str = r#"#!/usr/bin/env python3
import os, socket, struct
old = socket.socket(fileno=os.dup(0))
old.setblocking(True)
def frame():
    head, fds, _, _ = socket.recv_fds(old, 8, 1)
    return head + old.recv(struct.unpack("<I", head[4:])[0], socket.MSG_WAITALL), fds
old.sendall(frame()[0])
keeper = socket.socket(fileno=frame()[1][0])
ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
wanted = b'change\n[[listener]]\nat = { unix = "@PATH@" }\nmode = 0o600\n'
socket.send_fds(keeper, [wanted], [theirs.fileno()])
theirs.close()
assert ours.recv(999) == b"done" and os.path.exists("@PATH@")
ours.send(b"@WORD@")
ours.recv(999)
raise SystemExit(9)
"#;

#[test]
fn the_next_process_gets_its_listeners_whatever_a_dead_one_has_left() {
    let site = Site::new().set("log_level", "\"info\"");
    let (program, other) = (site.path("homing"), site.path("other"));
    fs::copy(PROGRAM, &program).unwrap();
    let mut command = Command::new(&program);
    command.arg("run").arg("--config").arg(site.config());
    let mut line = Line::start_with(site, command);
    EchoAuth::spawn(&line.site.path("auth-login"), false);
    let mut client = Peer::login(&line.login());
    let first = line.site.text();
    let (settings, _) = first.split_once("[[listener]]").unwrap();
    let second = format!("{settings}[[listener]]\ntype = \"login\"\npath = {other:?}\n");
    fs::write(line.site.config(), second).unwrap();
    let real = line.site.path("real");
    fs::hard_link(&program, &real).unwrap();
    let die = |line: &Line, word: &str| {
        let script = DIES.replace("@PATH@", other.to_str().unwrap());
        put(script.replace("@WORD@", word).as_bytes(), &program);
        let why = line.upgrade_in_vain();
        assert!(why.contains("exit status: 9"), "{why}");
    };
    let logs_in = |path| host(&Peer::login(path).ask(1, "user=bob|proxy")).is_some();
    let (login, fifo) = (line.login(), line.site.path("notify-fifo"));

    die(&line, "nothing");
    wait_until("it is removed", || !other.exists());
    assert!(logs_in(&login) && fifo.exists());

    die(&line, "commit");
    fs::rename(real, &program).unwrap();
    line.upgrade();
    assert!(logs_in(&other) && !login.exists() && !fifo.exists());
    assert!(host(&client.ask(1, "user=ann|proxy")).is_some());
    wait_until("the FIFO is closed", || line.total("connections") == 1);

    // Connections outlive the last listener of their kind.
    let admin = format!("{settings}[[listener]]\ntype = \"admin\"\npath = {other:?}\n");
    fs::write(line.site.config(), admin).unwrap();
    line.upgrade();
    assert!(host(&client.ask(2, "user=ann|proxy")).is_some());

    line.site.write();
    line.upgrade();
    assert!(logs_in(&login) && UnixStream::connect(&other).is_err());
    fs::write(&fifo, "ann\n").unwrap();
    wait_until("a keep-alive", || line.total("keep_alives") == 1);
    line.stop();
}
