//! Host names of the server lists, looked up side by side: a name server that is silent takes ten seconds for
//! each.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Builder;
use std::time::Duration;

use crossbeam::channel::{after, unbounded};
use parking_lot::Mutex;

use super::network::{Network, is_temporary};
use homing_wire::dns_name::DnsName;

/// Names that are asked for at a time.
const AT_A_TIME: usize = 64;
/// After this time no further name is asked for. The resolver gives up a name after some ten seconds by itself.
const PATIENCE: Duration = Duration::from_secs(20);

type Found = io::Result<Vec<IpAddr>>;

/// A network of which some names have been asked. While DNS fails, a name has its last addresses.
pub(crate) struct CachedNetwork<'n> {
    network: &'n dyn Network,
    answers: BTreeMap<String, Found>,
    /// The names that have got their last addresses, each with its error.
    substituted: Mutex<BTreeMap<String, String>>,
}

impl<'n> CachedNetwork<'n> {
    /// Asks for all of them. Takes half a minute at most, as long as the network gives up a name in ten seconds.
    pub(crate) fn new(network: &'n dyn Network, names: BTreeSet<&str>) -> CachedNetwork<'n> {
        CachedNetwork::within(PATIENCE, network, names)
    }

    fn within(
        patience: Duration,
        network: &'n dyn Network,
        names: BTreeSet<&str>,
    ) -> CachedNetwork<'n> {
        let given_up = AtomicBool::new(false);
        let (waiting, next) = unbounded();
        let (found, results) = unbounded();
        let threads = names.len().min(AT_A_TIME);
        for name in names {
            // Both ends are here.
            let _ = waiting.send(name);
        }
        drop(waiting);
        let mut answers = BTreeMap::new();
        std::thread::scope(|scope| {
            let begin = |_: &usize| {
                let (next, found, given_up) = (next.clone(), found.clone(), &given_up);
                let ask = move || {
                    for name in next {
                        let answer = match given_up.load(Ordering::Relaxed) {
                            true => Err(io::Error::other(
                                "not asked: the name servers take too long",
                            )),
                            false => network.addresses(name),
                        };
                        let _ = found.send((name, answer));
                    }
                };
                Builder::new().spawn_scoped(scope, ask).is_ok()
            };
            if (0..threads).take_while(begin).count() == 0 {
                for name in next.try_iter() {
                    let answer = Err(io::Error::other("not asked: cannot create a thread"));
                    let _ = found.send((name, answer));
                }
            }
            drop(found);
            let alarm = after(patience);
            loop {
                crossbeam::select! {
                    recv(results) -> result => match result {
                        Ok((name, answer)) => { answers.insert(name.to_owned(), answer); }
                        Err(_) => break,
                    },
                    recv(alarm) -> _ => given_up.store(true, Ordering::Relaxed),
                }
            }
        });
        CachedNetwork {
            network,
            answers,
            substituted: Mutex::default(),
        }
    }

    /// The names for which the last addresses have stood in, each with its error.
    pub(crate) fn substituted(&self) -> BTreeMap<String, String> {
        self.substituted.lock().clone()
    }
}

impl Network for CachedNetwork<'_> {
    fn addresses(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let answer = match self.answers.get(host) {
            Some(Ok(ips)) => Ok(ips.clone()),
            Some(Err(error)) => Err(io::Error::new(error.kind(), error.to_string())),
            None => self.network.addresses(host),
        };
        let error = match answer {
            Err(error) if is_temporary(&error) => error,
            answer => return answer,
        };
        let last = self.network.last_addresses(host);
        if last.is_empty() {
            return Err(error);
        }
        let mut substituted = self.substituted.lock();
        substituted.insert(host.to_owned(), error.to_string());
        Ok(last)
    }

    fn admit_name(&self, name: &DnsName) {
        self.network.admit_name(name);
    }

    fn is_local(&self, ip: IpAddr) -> bool {
        self.network.is_local(ip)
    }

    fn own_networks(&self) -> Vec<ipnet::IpNet> {
        self.network.own_networks()
    }

    fn own_addresses_error(&self) -> Option<io::Error> {
        self.network.own_addresses_error()
    }

    fn lacks_family(&self, ip: IpAddr) -> bool {
        self.network.lacks_family(ip)
    }

    fn host_name(&self) -> Option<String> {
        self.network.host_name()
    }

    fn real_path(&self, path: &Path) -> PathBuf {
        self.network.real_path(path)
    }

    fn has_user(&self, name: &str) -> bool {
        self.network.has_user(name)
    }

    fn has_account(&self, number: u32) -> bool {
        self.network.has_account(number)
    }

    fn has_group(&self, name: &str) -> bool {
        self.network.has_group(name)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    /// Answers when this many ask at a time.
    struct Together(Barrier);

    impl Network for Together {
        fn addresses(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            self.0.wait();
            Err(io::Error::other("silence"))
        }

        fn is_local(&self, _: IpAddr) -> bool {
            false
        }
    }

    #[test]
    fn names_are_asked_for_side_by_side() {
        let network = Together(Barrier::new(40));
        let names: Vec<String> = (0..40).map(|n| format!("mx{n}")).collect();
        let asked = CachedNetwork::new(&network, names.iter().map(String::as_str).collect());
        let error = asked.addresses("mx7").unwrap_err();
        assert_eq!(error.to_string(), "silence");
    }

    /// Is as slow as it is asked to be.
    struct Slow(Duration);

    impl Network for Slow {
        fn addresses(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            std::thread::sleep(self.0);
            Ok(Vec::new())
        }

        fn is_local(&self, _: IpAddr) -> bool {
            false
        }
    }

    #[test]
    fn slow_name_servers_are_not_asked_for_ever() {
        let names: Vec<String> = (0..10_000).map(|n| format!("mx{n}")).collect();
        let names = names.iter().map(String::as_str).collect();
        let slow = Slow(Duration::from_millis(50));
        let asked = CachedNetwork::within(Duration::from_millis(1), &slow, names);
        let told = |answer: &&Found| {
            let error = answer.as_ref().err();
            error.is_some_and(|error| error.to_string().contains("not asked"))
        };
        assert_eq!(asked.answers.len(), 10_000);
        assert!(asked.answers.values().filter(told).count() > 1000);
    }
}
