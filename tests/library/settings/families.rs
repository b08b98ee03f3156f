//! Names, listeners and hosts with one address family or both.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use homing::settings::network::Network;
use homing::settings::{Problem, Sockets, parse};

use crate::library::settings::support::Lab;

/// A machine whose addresses cannot be listed, and can all be bound.
struct Unlisted;

impl Network for Unlisted {
    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        Lab.addresses(host)
    }

    fn is_local(&self, _: IpAddr) -> bool {
        false
    }

    fn own_addresses_error(&self) -> Option<io::Error> {
        Some(io::Error::from_raw_os_error(libc::EAFNOSUPPORT))
    }
}

fn load(text: &str, network: &dyn Network) -> Result<String, String> {
    let joined = |all: Vec<Problem>| String::from_iter(all.iter().map(Problem::to_string));
    let loaded = parse(Path::new("t.toml"), text, network, &Sockets::FromSettings);
    loaded.map(|loaded| joined(loaded.warnings)).map_err(joined)
}

#[test]
fn a_name_with_both_families_gets_a_warning() {
    let warnings = |backends| load(&format!("backends = '{backends}'"), &Lab).unwrap();
    assert!(warnings("dual").contains("Write name:dual"));
    for harmless in ["name:dual", "two", "10.2.0.11 2001:db8::11"] {
        assert_eq!(warnings(harmless), "");
    }
}

#[test]
fn allow_gets_a_warning_for_a_family_on_which_its_port_does_not_listen() {
    let lmtp = |address, allow| {
        format!("[[listener]]\ntype = 'lmtp'\naddress = '{address}'\nallow = '{allow}'\n")
    };
    let both = "10.3.0.2 2001:db8:3::/64";
    for (listeners, advice) in [
        (lmtp("*:24", both), Some("\"[::]:24\"")),
        (lmtp("[::]:24", both), Some("\"*:24\"")),
        (lmtp("*:24", both) + &lmtp("[::]:24", both), None),
        (lmtp("127.0.0.1:24", "127.0.0.1 ::1"), None),
    ] {
        let warnings = load(&format!("backends = '10.2.0.11'\n{listeners}"), &Lab).unwrap();
        let given = warnings.split_once("address = ").map(|(_, given)| given);
        assert_eq!(given, advice, "{listeners}");
    }
}

#[test]
fn an_unreadable_list_of_addresses_is_reported_and_refuses_nothing_by_itself() {
    let alone = "backends = '10.2.0.11'\n[[listener]]\ntype = 'imap'\n";
    assert!(load(alone, &Unlisted).unwrap().contains("AF_NETLINK"));
    let member = format!("proxies = '10.1.0.2'\n{alone}[[listener]]\ntype = 'ring'\n");
    assert!(load(&member, &Unlisted).unwrap_err().contains("AF_NETLINK"));
}
