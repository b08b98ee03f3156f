//! What Dovecot's auth offers clients, asked now and then by the thread that asks backends too.

use std::io::{self, Write};
use std::mem::{replace, take};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use homing_mail::dovecot::Client;
use homing_mail::sasl::Mechanism;

use crate::auth::password_check::PasswordCheck;
use crate::listen::listeners::Listeners;
use crate::thread::auth_checks::number;
use homing_core::Mono;
use homing_os::clock;
use homing_os::io::{UnixAddress, read_until};

/// Auth is asked again after this time: it costs a moment, and Dovecot may have been reloaded.
const RECHECK_INTERVAL: u64 = 10 * Mono::SECOND;

/// When auth was asked for its mechanisms.
#[derive(Default)]
pub(crate) struct Offers {
    /// Whose offers are known.
    asked: Option<UnixAddress>,
    next: Mono,
}

impl Offers {
    /// Asks auth if it is time for that, and has clients offered what it says within `timeout`.
    pub fn look(&mut self, listeners: &Listeners, timeout: Duration) {
        let PasswordCheck::Dovecot(address) = listeners.password_check() else {
            self.asked = None;
            return;
        };
        let now = clock::mono();
        let known = self.asked.as_ref().map(UnixAddress::path);
        if known == Some(address.path()) && now < self.next {
            return;
        }
        let answer = ask(&address, timeout);
        // Dovecot may start a moment after Homing.
        self.next = now.after(if answer.is_ok() { RECHECK_INTERVAL } else { 0 });
        self.asked = Some(address);
        match answer {
            Ok(passed) => {
                if listeners.change(|config| replace(&mut config.passed, passed.clone()) != passed)
                {
                    let names: Vec<&str> = passed.iter().map(|it| it.name()).collect();
                    let names = names.join(" ");
                    tracing::info!("Dovecot's auth offers: {names}");
                }
            }
            // Logins that fail say that it is bad.
            Err(why) => tracing::debug!("Dovecot's auth does not list its capabilities: {why}"),
        }
    }
}

fn ask(address: &UnixAddress, timeout: Duration) -> io::Result<Vec<Mechanism>> {
    let deadline = clock::mono().after(clock::nanos(timeout));
    let mut socket = UnixStream::from(address.connect()?);
    socket.set_nonblocking(false)?;
    socket.set_write_timeout(Some(timeout))?;
    let mut client = Client::new(number());
    socket.write_all(&take(client.out()))?;
    read_until(&socket, deadline, |bytes| {
        if bytes.is_empty() {
            return Err(io::Error::other("it has closed the connection"));
        }
        client.receive(bytes).map_err(io::Error::other)?;
        Ok(client.is_ready().then(|| client.mechanisms()))
    })
}
