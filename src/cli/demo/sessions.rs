//! The IMAP sessions that stay open through the tour, and the checks of where they are.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use super::backends::Backends;
use super::check::{check, eventually};
use super::client::ImapClient;
use super::error::DemoError;

struct Session {
    client: ImapClient,
    /// The session's backend, as the backend itself has said after the login.
    backend: IpAddr,
}

impl Session {
    fn open(proxy: SocketAddr, user: &str) -> Result<Session, DemoError> {
        let mut client = ImapClient::log_in(proxy, user)?;
        let backend = client.ask_backend()?;
        Ok(Session { client, backend })
    }
}

/// The sessions of all users, as their clients see them.
#[derive(Default)]
pub(super) struct Sessions(Vec<Session>);

impl Sessions {
    /// Logs a user in at a proxy, and keeps the session.
    pub(super) fn open(&mut self, proxy: SocketAddr, user: &str) -> Result<(), DemoError> {
        self.0.push(Session::open(proxy, user)?);
        Ok(())
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// The clients, in the order of their first logins.
    pub(super) fn clients(&mut self) -> impl Iterator<Item = &mut ImapClient> {
        self.0.iter_mut().map(|session| &mut session.client)
    }

    /// How many users have a session on a backend.
    pub(super) fn users_on(&self, backend: IpAddr) -> usize {
        BTreeSet::from_iter(self.names_on(backend)).len()
    }

    /// The user of each session on a backend, sorted.
    fn names_on(&self, backend: IpAddr) -> Vec<&str> {
        let there = self.0.iter().filter(|session| session.backend == backend);
        let mut names = Vec::from_iter(there.map(|session| session.client.user()));
        names.sort_unstable();
        names
    }

    /// The backend of a user's sessions. Fails if any user is on two.
    pub(super) fn backend_of(&self, user: &str) -> Result<IpAddr, DemoError> {
        let backend = self.places()?.get(user).copied();
        backend.ok_or_else(|| DemoError::Check(format!("{user} has no session")))
    }

    fn places(&self) -> Result<BTreeMap<&str, IpAddr>, DemoError> {
        let mut places = BTreeMap::new();
        for Session { client, backend } in &self.0 {
            let user = client.user();
            let first = *places.entry(user).or_insert(*backend);
            check(first == *backend, || {
                format!("{user} is on two backends, {first} and {backend}")
            })?;
        }
        Ok(places)
    }

    /// Waits for the end of each session on a backend, and logs in again as a mail client does: at the same proxy, until
    /// that succeeds. Fails if a login leads to that backend again.
    pub(super) fn leave(&mut self, backend: IpAddr) -> Result<(), DemoError> {
        let there = self.0.iter_mut();
        for session in there.filter(|session| session.backend == backend) {
            session.client.wait_for_close()?;
            *session = eventually(|| Session::open(session.client.proxy(), session.client.user()))?;
            check(session.backend != backend, || {
                format!("{} is on backend {backend} again", session.client.user())
            })?;
        }
        Ok(())
    }

    /// Fails unless each session still reaches its backend, each user has one backend, and the backends have just these
    /// sessions.
    pub(super) fn verify(&mut self, backends: &Backends) -> Result<(), DemoError> {
        for Session { client, backend } in &mut self.0 {
            let now = client.ask_backend()?;
            check(now == *backend, || {
                format!(
                    "a session of {} has gone from {backend} to {now}",
                    client.user()
                )
            })?;
        }
        self.places()?;
        for backend in backends.iter() {
            let expected = self.names_on(backend.ip());
            // A backend sees the end of a session a moment after its client.
            eventually(|| backend.check_sessions(&expected))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two backends that clients reach without a proxy, and their IMAP addresses.
    fn backends() -> (Backends, [SocketAddr; 2]) {
        let ips = [61, 62].map(|host| IpAddr::from([127, 0, 0, host]));
        let backends = Backends::start(&ips).unwrap();
        let addresses = ips.map(|ip| SocketAddr::new(ip, backends.imap_port()));
        (backends, addresses)
    }

    #[test]
    fn a_user_on_two_backends_fails_the_check() {
        let (backends, [first, second]) = backends();
        let mut sessions = Sessions::default();
        sessions.open(first, "ann").unwrap();
        sessions.open(second, "ben").unwrap();
        sessions.verify(&backends).unwrap();
        sessions.open(second, "ann").unwrap();
        assert_eq!(
            sessions.verify(&backends).unwrap_err().to_string(),
            "ann is on two backends, 127.0.0.61 and 127.0.0.62"
        );
    }

    #[test]
    fn a_session_that_has_ended_fails_the_check() {
        let (backends, [first, _]) = backends();
        let mut sessions = Sessions::default();
        sessions.open(first, "ann").unwrap();
        backends.at(first.ip()).unwrap().crash();
        assert_eq!(
            sessions.verify(&backends).unwrap_err().to_string(),
            format!("the client of ann at {first}: the connection was closed")
        );
    }
}
