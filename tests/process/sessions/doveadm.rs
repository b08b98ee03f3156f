//! doveadm's commands for the proxy's own sessions.

use std::net::TcpStream;

use homing_kit::base64::base64;
use std::io::Write as _;

use crate::process::rig::stage::{Ground, open_to_all};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;

#[test]
fn proxy_list_has_every_session_and_proxy_kick_ends_those_of_a_user() {
    let ground = Ground::new(1, |at, address| Backend::start(address, OFFER, at));
    let (site, address) = (ground.site, (ground.network.address(1), 24245));
    open_to_all(&site);
    let file = site.path("password");
    std::fs::write(&file, "secret\n").unwrap();
    let listener = format!(
        "[[listener]]\ntype = \"doveadm\"\naddress = \"{}:{}\"\nallow = [\"127.0.0.0/8\"]\n",
        address.0, address.1
    );
    let site = site.set("doveadm_password_file", &format!("{file:?}"));
    let _proxy = site.append(&listener).start();
    // More than one page.
    let log_in = |number| Client::log_in(ground.imap, &format!("user{number}"));
    let mut clients: Vec<Client> = (0..300).map(log_in).collect();

    let mut socket = TcpStream::connect(address).unwrap();
    let plain = base64(b"\0doveadm\0secret");
    write!(socket, "VERSION\tdoveadm-server\t1\t0\nPLAIN\t{plain}\n").unwrap();
    let (mut script, _) = Client::over(socket);
    assert_eq!(script.line(), "+");
    let mut ask = |command: &str| {
        script.send_raw(format!("\t\t{command}\n").as_bytes());
        let values = script.line();
        assert_eq!(script.line(), "+");
        Vec::from_iter(values.split_terminator('\t').map(str::to_owned))
    };
    let values = ask("proxy list");
    assert_eq!(values.len(), 5 * 300);
    let row = values.chunks(5).find(|row| row[0] == "user7").unwrap();
    let backend = ground.network.address(11).to_string();
    assert_eq!([&row[1], &row[3], &row[4]], ["imap", &backend, "10143"]);
    assert_eq!(ask("proxy kick\tnobody\tuser7"), ["1"]);
    assert!(clients[7].is_cut_off());
    assert_eq!(clients[8].ask("b NOOP"), "b OK done NOOP");
}
