//! One named proxy: when its name is looked up, and which of its addresses is dialled.

use std::net::IpAddr;
use std::time::Duration;

use homing_core::Mono;
use homing_os::resolver::LookupError;
use homing_wire::dns_name::DnsName;

/// The shortest time between two lookups of one name. A proxy is not dialled more often either.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a lookup without an address, unless a connection fails or the start waits for it.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// What DNS has said of one proxy.
#[derive(Debug)]
pub(super) struct Record {
    name: DnsName,
    is_own: bool,
    /// The address that is dialled. It outlasts empty answers: a wrong address admits nobody, and a right one keeps the
    /// ring together while DNS is down.
    address: Option<IpAddr>,
    /// The addresses of the last answer that had any.
    all: Vec<IpAddr>,
    asked_at: Option<Mono>,
    is_running: bool,
    /// The last lookup has given no address.
    is_missing: bool,
    /// A lookup was asked for since the last one began.
    is_wanted: bool,
    /// A connection to `address` has failed, so the next one of the name gets its turn.
    has_failed: bool,
}

impl Record {
    /// `address`: where the process before has found it.
    pub fn new(name: DnsName, is_own: bool, address: Option<IpAddr>) -> Record {
        Record {
            name,
            is_own,
            address,
            all: Vec::from_iter(address),
            asked_at: None,
            is_running: false,
            is_missing: false,
            is_wanted: false,
            has_failed: false,
        }
    }

    pub fn name(&self) -> &DnsName {
        &self.name
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    pub fn asked_at(&self) -> Option<Mono> {
        self.asked_at
    }

    pub fn is_in_dns(&self) -> bool {
        self.address.is_some() && !self.is_missing
    }

    /// Whether its first lookup is still to come, and there is no saved address.
    pub fn is_unknown(&self) -> bool {
        self.address.is_none() && !self.is_missing
    }

    pub fn want_lookup(&mut self) {
        self.is_wanted = true;
    }

    pub fn connection_failed(&mut self, address: IpAddr) {
        self.is_wanted = true;
        self.has_failed |= self.address == Some(address);
    }

    /// `interval` is `resolve_interval`, and zero for never.
    pub fn is_due(&self, now: Mono, interval: Duration) -> bool {
        let Some(asked_at) = self.asked_at else {
            return true;
        };
        let pause = if self.is_wanted || self.is_own && self.address.is_none() {
            Some(SHORTEST_PAUSE)
        } else if self.is_missing {
            Some(RETRY_PAUSE)
        } else {
            Some(interval).filter(|interval| !interval.is_zero())
        };
        !self.is_running && pause.is_some_and(|pause| now >= asked_at + pause)
    }

    pub fn begin_lookup(&mut self, now: Mono) {
        self.asked_at = Some(now);
        self.is_running = true;
        self.is_wanted = false;
    }

    /// Takes the result of a lookup, with the preferred address first. Each change is logged once.
    pub fn answered(&mut self, addresses: Result<Vec<IpAddr>, LookupError>) {
        self.is_running = false;
        let addresses = match addresses {
            Ok(addresses) if !addresses.is_empty() => addresses,
            Ok(_) => return self.note_missing(&"the name does not exist, or has no address"),
            Err(error) => return self.note_missing(&error),
        };
        let mut known = addresses.iter();
        let present = known.position(|address| Some(*address) == self.address);
        let step = usize::from(std::mem::take(&mut self.has_failed));
        let chosen = present.map_or(0, |at| (at + step) % addresses.len());
        self.address = Some(addresses[chosen]);
        if std::mem::take(&mut self.is_missing) || addresses != self.all {
            let list = Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(", ");
            tracing::info!("proxy {} is at {list}", self.name);
        }
        self.all = addresses;
    }

    fn note_missing(&mut self, cause: &dyn std::fmt::Display) {
        if std::mem::replace(&mut self.is_missing, true) {
            return;
        }
        let name = &self.name;
        match self.address {
            Some(last) => {
                tracing::warn!("proxy {name} has no address in DNS, keeping {last}: {cause}")
            }
            None if self.is_own => {
                tracing::warn!("waiting for this proxy's name {name} in DNS: {cause}")
            }
            None => tracing::warn!("proxy {name} has no address in DNS yet: {cause}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_mins(1);

    fn address(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    fn record() -> Record {
        Record::new("a.example.org".parse().unwrap(), false, None)
    }

    #[test]
    fn each_address_gets_its_turn_and_only_its_own_failure_counts() {
        let mut record = record();
        let mut after_failure_at = |last| {
            record.connection_failed(address(last));
            record.answered(Ok(vec![address(1), address(2)]));
            record.address().unwrap()
        };
        let chosen = [9, 1, 1, 2].map(&mut after_failure_at);
        assert_eq!(chosen, [1, 2, 2, 1].map(address));
    }

    #[test]
    fn a_name_is_looked_up_at_intervals_and_after_a_failure_but_once_a_second_at_most() {
        let mut record = record();
        record.begin_lookup(Mono(0));
        assert!(!record.is_due(Mono(0) + MINUTE, MINUTE));
        record.answered(Ok(vec![address(1)]));
        assert!(!record.is_due(Mono(0) + RETRY_PAUSE, MINUTE));
        assert!(record.is_due(Mono(0) + MINUTE, MINUTE));
        assert!(!record.is_due(Mono(0) + MINUTE, Duration::ZERO));
        record.connection_failed(address(1));
        assert!(!record.is_due(Mono(1), Duration::ZERO));
        assert!(record.is_due(Mono(0) + SHORTEST_PAUSE, Duration::ZERO));
    }
}
