//! Configuration files as an operator writes them: what loads, and every message about what does not.

mod support {
    use std::io;
    use std::net::IpAddr;

    use homing::settings::network::Network;

    /// Knows four names; the machine has the addresses 10.1.0.2, 10.1.9.2 and all of 127/8, and all users
    /// and groups but two, and no account 4711.
    pub struct Lab;

    impl Network for Lab {
        fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
            let ips: &[&str] = match host {
                "two" | "two-more" => &["10.3.0.2", "10.3.0.1"],
                "one.example.org" => &["10.3.0.9"],
                "this-host" => &["127.0.1.1"],
                "proxy-a" => &["10.1.0.2"],
                "dual" => &["10.1.0.2", "2001:db8::2"],
                "empty" => &[],
                _ => return Err(io::Error::other("no such name")),
            };
            Ok(ips.iter().map(|ip| ip.parse().unwrap()).collect())
        }

        fn is_local(&self, ip: IpAddr) -> bool {
            ip.is_loopback()
                || ["10.1.0.2", "10.1.9.2", "2001:db8::2"].contains(&ip.to_string().as_str())
        }

        fn has_user(&self, name: &str) -> bool {
            name != "nobody-here"
        }

        fn has_account(&self, number: u32) -> bool {
            number != 4711
        }

        fn has_group(&self, name: &str) -> bool {
            name != "none-such"
        }
    }
}

mod advice;
mod causes;
mod errors;
mod families;
mod fencing;
mod good;
mod health;
mod http;
mod importing;
mod importing_access;
mod importing_logins;
mod importing_passdbs;
mod importing_sockets;
mod links;
mod mail;
mod own_address;
mod pages;
mod tags;
mod total;
