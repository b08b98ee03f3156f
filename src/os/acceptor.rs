//! How many connections there may be, and where those wait that came too early.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::os::fd::OwnedFd;

use super::driver::Driver;

/// Most connections at once.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The limit on connections from all addresses together.
    pub all: usize,
    /// The limit on connections from one address, so that nobody takes all of them.
    pub of_peer: usize,
}

impl Limits {
    /// Whether one more may come from an address, beside those that are open.
    ///
    /// # Errors
    /// Why not.
    pub fn admit(&self, ip: IpAddr, open: impl Iterator<Item = IpAddr>) -> Result<(), String> {
        let (mut all, mut own) = (0, 0);
        for peer in open {
            all += 1;
            own += usize::from(peer == ip);
        }
        match (own < self.of_peer, all < self.all) {
            (false, _) => Err(format!("it has {own} already")),
            (true, false) => Err("too many are open".to_owned()),
            (true, true) => Ok(()),
        }
    }
}

/// Whether accepting has failed because the listener is shut down. An upgrade does that to a listener that it removes, a
/// moment before the old process lets go of it.
pub fn is_shut(error: &std::io::Error) -> bool {
    error.kind() == std::io::ErrorKind::InvalidInput
}

/// Connections that the kernel has accepted while there was no room. They wait as others do in the backlog.
#[derive(Debug)]
pub struct Early<T> {
    conns: VecDeque<(OwnedFd, T)>,
    full: bool,
}

impl<T> Default for Early<T> {
    fn default() -> Early<T> {
        Early {
            conns: VecDeque::new(),
            full: false,
        }
    }
}

impl<T> Early<T> {
    /// Nothing is accepted, since there is no room.
    pub fn is_full(&self) -> bool {
        self.full
    }

    /// There is no room for this one. No more are accepted.
    pub fn keep(&mut self, conn: (OwnedFd, T), io: &mut dyn Driver) {
        self.conns.push_back(conn);
        self.full = true;
        io.accept(false);
    }

    /// The one that has waited longest, if there is room. Where nobody waits any more, others are accepted again.
    pub fn next(&mut self, has_room: bool, io: &mut dyn Driver) -> Option<(OwnedFd, T)> {
        let next = has_room.then(|| self.conns.pop_front()).flatten();
        if next.is_none() {
            self.full = !has_room;
            io.accept(has_room);
        }
        next
    }

    /// All that wait, whether there is room or not.
    pub fn take_all(&mut self) -> VecDeque<(OwnedFd, T)> {
        std::mem::take(&mut self.conns)
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;

    use super::*;
    use crate::driver::by_epoll;
    use crate::wake::Wake;

    #[test]
    fn nobody_takes_the_places_of_all() {
        let limits = Limits { all: 5, of_peer: 2 };
        let ips: Vec<IpAddr> = (1..=4).map(|last| [10, 0, 0, last].into()).collect();
        let admit = |ip: usize, open: &[usize]| {
            let open = open.iter().map(|at| ips[*at]);
            limits.admit(ips[ip], open)
        };
        assert_eq!(admit(0, &[0, 1, 1]), Ok(()));
        assert_eq!(admit(1, &[0, 1, 1]), Err("it has 2 already".to_owned()));
        let full = admit(3, &[0, 0, 1, 1, 2]);
        assert_eq!(full, Err("too many are open".to_owned()));
    }

    #[test]
    fn those_who_came_too_early_are_served_first_and_in_order() {
        let wake = Wake::new().unwrap();
        let mut io = by_epoll(wake.as_fd()).unwrap();
        let mut early = Early::default();
        for number in 0..3 {
            let fd = wake.as_fd().try_clone_to_owned().unwrap();
            early.keep((fd, number), &mut *io);
        }
        assert!(early.next(false, &mut *io).is_none() && early.is_full());
        for number in 0..3 {
            let next = early.next(true, &mut *io);
            assert_eq!(next.map(|it| it.1), Some(number));
            assert!(early.is_full(), "others wait longer");
        }
        assert!(early.next(true, &mut *io).is_none() && !early.is_full());
    }
}
