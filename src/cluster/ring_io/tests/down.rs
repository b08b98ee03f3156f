//! What a proxy that is down costs in the log.

use std::io::Seek as _;

use super::*;
use homing_core::ring::Event;

#[test]
fn a_proxy_that_is_down_costs_one_line_and_not_one_for_each_try() {
    let mut log = tempfile::tempfile().unwrap();
    let writer = Arc::new(log.try_clone().unwrap());
    let subscriber = tracing_subscriber::fmt().with_writer(writer).finish();
    tracing::subscriber::with_default(subscriber, || {
        let mut rig = Rig::new();
        let (_reserved, port) = dead_socket::at_free_port(OWN.parse().unwrap());
        let ip = OWN.parse().unwrap();
        let nowhere = MemberId::new(ip, port);
        for number in 1..=3 {
            rig.output(Output::Dial(
                ConnId(number),
                nowhere,
                nowhere.default_locator(),
            ));
            rig.until_recorded(&Recorded::DialFailed(ConnId(number)));
            rig.output(Output::Event(Event::Unreachable(nowhere)));
        }
    });
    log.rewind().unwrap();
    let mut text = String::new();
    log.read_to_string(&mut text).unwrap();
    assert_eq!(text.lines().count(), 1, "{text}");
    assert!(
        text.contains(": cannot connect: Connection refused"),
        "{text}"
    );
}
