//! What surrounds a login at the mail proxy.

use homing_mail::dovecot::Client;
use homing_mail::origin::{Hello, Origin};

const GREETING: &[u8] = b"VERSION\t1\t2\nMECH\tPLAIN\tplaintext\nMECH\tXOAUTH2\tplaintext\n\
MECH\tSCRAM-SHA-256\nMECH\tAPOP\tprivate\nSPID\t9\nCUID\t60\nDONE\n";

/// A client of Dovecot's auth that has read what auth offers.
pub fn auth() -> Client {
    let mut client = Client::new(7);
    client.receive(GREETING).expect("auth has greeted");
    client.out().clear();
    client
}

/// Where a client comes from. `ttl`: how many proxies may still follow.
pub fn origin(ttl: u8) -> Origin {
    let [client, local] = [([192, 0, 2, 7], 51322).into(), ([192, 0, 2, 1], 143).into()];
    Origin {
        client,
        local,
        socket: [client, local],
        proxy_header: None,
        session: "SID".into(),
        ttl,
        tls: false,
        is_private: true,
        suite: None,
        certificate: Default::default(),
        name: None,
        hello: Hello::default(),
        forward: Vec::new(),
    }
}
