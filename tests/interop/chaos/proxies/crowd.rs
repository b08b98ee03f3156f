//! Users with a client at each proxy. A client sends commands, logs out now and then, and always connects again.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use super::client::Client;
use super::rig::imap;
use crate::interop::chaos::faults::Dice;
use homing_kit::e2e::{PATIENCE, wait_until};

/// Enough to have several on each backend, and few enough for a machine that runs other tests too.
pub const USERS: usize = 24;
/// Commands of an average session.
const SESSION_LENGTH: usize = 60;

/// The clients end soon after it is dropped.
pub struct Crowd {
    /// Each client's user, proxy, and number of answered commands.
    clients: Vec<(String, usize, Arc<AtomicU64>)>,
}

pub fn user(number: usize) -> String {
    format!("user{number}")
}

impl Crowd {
    /// Returns when all clients work.
    pub fn start(proxies: &[usize], seed: u64) -> Crowd {
        let mut clients = Vec::new();
        for number in 0..USERS {
            for &proxy in proxies {
                let answered = Arc::new(AtomicU64::new(0));
                clients.push((user(number), proxy, Arc::clone(&answered)));
                let mut dice = Dice::new(seed ^ (clients.len() as u64) << 32);
                thread::spawn(move || {
                    while Arc::strong_count(&answered) > 1 {
                        // Faults end sessions and logins in many ways. The judge and `wait_served` say what is wrong.
                        let _ = work(&user(number), imap(proxy), &answered, &mut dice);
                        sleep(dice.seconds(0, 1));
                    }
                });
            }
        }
        let crowd = Crowd { clients };
        crowd.wait_served(proxies);
        crowd
    }

    /// Waits until each client of these proxies has got the answer to a command that it sends from now on.
    #[track_caller]
    pub fn wait_served(&self, proxies: &[usize]) {
        let clients = self.clients.iter().filter(|it| proxies.contains(&it.1));
        let before: Vec<_> = clients
            .map(|it| (it, it.2.load(Ordering::SeqCst)))
            .collect();
        for ((user, proxy, answered), before) in before {
            let what = format!("{user} is served at proxy {proxy}");
            wait_until(&what, 2 * PATIENCE, || {
                answered.load(Ordering::SeqCst) > before + 1
            });
        }
    }
}

/// Runs one session.
fn work(
    user: &str,
    proxy: SocketAddr,
    answered: &Arc<AtomicU64>,
    dice: &mut Dice,
) -> io::Result<()> {
    let mut client = Client::connect(proxy)?;
    client.log_in(user)?;
    for _ in 0..=dice.below(2 * SESSION_LENGTH) {
        match dice.below(3) {
            0 => client.send_append(1 + dice.below(3000))?,
            1 => client.send("FETCH 2")?,
            _ => client.send("NOOP")?,
        }
        client.answer()?;
        answered.fetch_add(1, Ordering::SeqCst);
        if Arc::strong_count(answered) == 1 {
            break;
        }
        sleep(Duration::from_millis(200) + dice.seconds(0, 1));
    }
    client.ask("LOGOUT").map(drop)
}
