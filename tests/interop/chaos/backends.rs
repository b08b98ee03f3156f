//! Twenty IMAP servers that know no mail. Each proxy reaches them in its own network namespace: its way there is
//! never cut, and what it says of their health is true.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::interop::chaos::network::{Network, PROXIES};
use crate::interop::chaos::tier::{BACKENDS, backend};
use homing_kit::wrong_password;

pub const PORT: u16 = 143;

/// Which of them are dead, by their numbers from 1 on.
pub struct Backends(Arc<Vec<AtomicBool>>);

impl Backends {
    pub fn start(network: &Network) -> Backends {
        let dead = Arc::new((0..=BACKENDS).map(|_| AtomicBool::new(false)).collect());
        for proxy in 0..PROXIES {
            network.on(proxy, || listen(&dead));
        }
        Backends(dead)
    }

    /// A dead one hangs up at once, on everybody.
    pub fn die(&self, number: u8, is_dead: bool) {
        self.0[usize::from(number)].store(is_dead, Ordering::SeqCst);
    }
}

fn listen(dead: &Arc<Vec<AtomicBool>>) {
    // All addresses of a network that the loopback interface has are this machine's.
    let network = format!("{}/24", backend(1));
    let done = Command::new("ip")
        .args(["addr", "add", &network, "dev", "lo"])
        .status();
    assert!(done.expect("ip of iproute2").success(), "{network}");
    for number in 1..=BACKENDS {
        let address: Ipv4Addr = backend(number);
        let listener = TcpListener::bind((address, PORT)).expect("an address of a backend");
        let dead = Arc::clone(dead);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if !dead[usize::from(number)].load(Ordering::SeqCst) {
                    thread::spawn(move || serve(&stream));
                }
            }
        });
    }
}

/// Until the client hangs up; errors are just that.
fn serve(mut stream: &TcpStream) {
    let _ = stream.write_all(b"* OK ready\r\n");
    for line in BufReader::new(stream).lines() {
        let Ok(line) = line else { return };
        let tag = line.split(' ').next().unwrap_or_default();
        let answer =
            wrong_password::imap_rejection(&line).unwrap_or_else(|| format!("{tag} OK done\r\n"));
        let _ = stream.write_all(answer.as_bytes());
    }
}
