//! Finds the proxy that runs from a configuration file with a typo, among all proxies of this machine.

use std::cell::LazyCell;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use super::client::Client;
use super::place::Place;
use super::source::of_address;
use crate::operator::display::output::safe;
use crate::operator::failure::Failure;
use homing_api::process::ShowProcess;
use homing_settings::{self as settings, ListenAddress};

/// Connects to an address that the file still states. A daemon that is too old to name its file is accepted.
pub(super) fn connect_to_stated(place: Place, file: &Path) -> Result<Client, Failure> {
    let mut client = Client::connect(place)?;
    match config_file(&mut client)? {
        Some(other) if !is_same_file(&other, file) => Err(Failure::temporary(format!(
            "the proxy at {} runs from {}; -a names the admin socket",
            client.place(),
            safe(&other)
        ))),
        _ => Ok(client),
    }
}

/// Connects to an address that the file may have meant, if the proxy there confirms the file. `tried` has failed.
pub(super) fn connect_to_guessed(file: &Path, tried: &[Place]) -> Option<Client> {
    let text = settings::read(file).ok()?;
    let ports = LazyCell::new(tcp_listeners);
    let guesses = settings::guess_admin_addresses(&text, &|address| match address {
        ListenAddress::Tcp(address) => ports.contains(&kernel_text(*address)),
        ListenAddress::Unix(path) | ListenAddress::Fifo(path) => is_trusted_socket(path),
    });
    let places = guesses.iter().map(of_address);
    places
        .filter(|place| !tried.contains(place))
        .find_map(|place| {
            let mut client = Client::connect(place).ok()?;
            is_same_file(&config_file(&mut client).ok()??, file).then_some(client)
        })
}

/// The file that the daemon runs from. `None`: Dovecot's director.
fn config_file(client: &mut Client) -> Result<Option<String>, Failure> {
    if !client.features()?.is_homing {
        return Ok(None);
    }
    let process = client.call(ShowProcess {})?.ok();
    Ok(process.and_then(|process| process.config_file))
}

fn is_same_file(reported: &str, file: &Path) -> bool {
    file.canonicalize()
        .is_ok_and(|file| fs::canonicalize(reported).ok() == Some(file))
}

/// Whether there is a socket, and no stranger can have put it there, as anybody can below /tmp.
fn is_trusted_socket(path: &Path) -> bool {
    let is_public = |directory: &Path| {
        fs::metadata(directory).is_ok_and(|metadata| metadata.mode() & 0o002 != 0)
    };
    fs::metadata(path).is_ok_and(|socket| {
        let is_own = [0, nix::unistd::geteuid().as_raw()].contains(&socket.uid());
        socket.file_type().is_socket() && (is_own || !path.ancestors().skip(1).any(is_public))
    })
}

/// The addresses on which this machine listens, as in [`kernel_text`]. No guess goes to another machine.
fn tcp_listeners() -> Vec<String> {
    const LISTEN: &str = "0A";
    let listening = |row: String| {
        let mut fields = row.split_whitespace();
        let address = fields.nth(1)?;
        (fields.nth(1)? == LISTEN).then(|| address.to_owned())
    };
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].map(fs::File::open);
    let mut listeners = Vec::new();
    for table in tables.into_iter().flatten() {
        // The listeners come first, and a busy proxy has a million rows behind them.
        let rows = BufReader::new(table).lines().map_while(Result::ok);
        listeners.extend(rows.skip(1).map_while(listening));
    }
    listeners
}

/// An address as /proc/net/tcp has it.
fn kernel_text(address: SocketAddr) -> String {
    let octets = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = octets.as_chunks::<4>().0.iter();
    let ip = String::from_iter(words.map(|word| format!("{:08X}", u32::from_ne_bytes(*word))));
    format!("{ip}:{:04X}", address.port())
}
