//! After its login a client has none of the proxy's rights, and stays the same user.

use crate::process::rig::services::{MANAGESIEVE, POP3, SUBMISSION, Served};
use crate::process::rig::stage::Stage;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

#[test]
fn forbidden_commands_end_the_session_and_reach_no_backend() {
    for (spoken, name) in [
        (SUBMISSION, "XCLIENT"),
        (SUBMISSION, "XFORWARD"),
        (POP3, "XCLIENT"),
        (MANAGESIEVE, "XCLIENT"),
        (MANAGESIEVE, "UNAUTHENTICATE"),
    ] {
        let served = Served::start(spoken);
        let login = spoken.login("ann", "secret");
        let command = format!("{} ADDR=192.0.2.99\r\n", name.to_lowercase());
        // How much of the command comes in one packet with the login.
        for early in [0, 3, command.len()] {
            let (mut client, _) = spoken.connect(served.front);
            let (first, second) = command.split_at(early);
            client.send_raw(format!("{login}\r\n{first}").as_bytes());
            assert!(client.line().starts_with(spoken.ok));
            client.send_raw(second.as_bytes());
            let last = client.line();
            assert!(last.contains(&format!("{name} is not allowed")), "{last}");
            assert!(client.is_cut_off(), "{name} at {early}");
        }
        let line = format!("Disconnected by proxy: {name} is not allowed after login");
        wait_until(&line, || served.homing.log().matches(&line).count() == 3);
        assert!(!served.has_read(&name.to_lowercase()));
    }
}

#[test]
fn unauthenticate_ends_an_imap_session_with_tls_too() {
    let stage = Stage::start(|site| site);
    for has_tls in [false, true] {
        let (mut client, _) = Client::connect(stage.imap);
        if has_tls {
            client = client.start_tls("mail.example").0;
        }
        assert!(client.ask("a LOGIN ann secret").starts_with("a OK"));
        let last = client.say("b UNAUTHENTICATE\r\nc LOGIN ben secret");
        assert_eq!(last, "* BYE UNAUTHENTICATE is not allowed after login");
        assert!(client.is_cut_off());
    }
    assert!(
        !stage
            .backends
            .iter()
            .any(|it| it.has_read("b UN") || it.has_read("ben"))
    );
}
